//! Members: the hosts of a circle.

use std::fmt;
use std::ops::Deref;
use std::rc::Rc;

use futures::FutureExt;
use futures::future::LocalBoxFuture;
use neblo_behaviour::Handle;
use neblo_host::circle::{InviteOptions, Network};
use neblo_host::{Builder, Error, Host};

use crate::{machine::Machine, testnet::Testnet};

/// The name and title of each circle.
const NAME: &str = "testnet";

/// Starts a host from its builder.
type Start<T> = Rc<dyn Fn(Builder) -> LocalBoxFuture<'static, Result<(Host, T), Error>>>;

/// A host in a circle, with what your program has started beside it. Dropping it kills it.
///
/// It also has the methods of its [`Machine`].
pub struct Member<T = ()> {
    machine: Machine,
    start: Start<T>,
    host: Host,
    own: T,
}

/// # Circles
impl Testnet {
    /// Starts a circle, and waits until all have joined. The first member founds it, and gives each of the others a code.
    pub async fn start_circle(&self, count: usize) -> Vec<Member> {
        self.start_circle_with(count, async |builder| Ok((builder.start().await?, ()))).await
    }

    /// Starts a circle of hosts with settings or behaviours of your own, and waits until all have joined.
    ///
    /// At each start, `start` gets a builder that has the circle already. It returns the host and a value of yours, as
    /// [`Builder::start_with`] does.
    pub async fn start_circle_with<T>(
        &self,
        count: usize,
        start: impl AsyncFn(Builder) -> Result<(Host, T), Error> + 'static,
    ) -> Vec<Member<T>> {
        let start = Rc::new(start);
        let start: Start<T> = Rc::new(move |builder| {
            let start = start.clone();
            async move { start(builder).await }.boxed_local()
        });
        let mut members = Vec::new();
        for _ in 0..count {
            members.push(match members.first() {
                None => self.found_circle(start.clone()).await,
                Some(founder) => self.invite_member(founder).await,
            });
        }
        self.wait_until_joined(&members.iter().map(Member::handle).collect::<Vec<_>>()).await;
        members
    }

    /// Starts another member in the way of `inviter`, and joins with a code from that one.
    pub async fn add_member<T>(&self, inviter: &Member<T>) -> Member<T> {
        let member = self.invite_member(inviter).await;
        self.wait_until_joined(&[member.handle()]).await;
        member
    }

    async fn found_circle<T>(&self, start: Start<T>) -> Member<T> {
        let (machine, mut network) = (self.add_machine(), Network::new(NAME));
        network.join_cost = machine.config().join_cost();
        network.subgroup_size = u8::try_from(machine.config().subgroup_size()).unwrap_or(u8::MAX);
        let builder = machine.host_builder().found_as(network, NAME).expect("a new machine can found a circle");
        let (host, own) = start_and_join(&start, builder).await;
        Member { machine, start, host, own }
    }

    async fn invite_member<T>(&self, inviter: &Member<T>) -> Member<T> {
        let (machine, start) = (self.add_machine(), inviter.start.clone());
        let invitation = inviter.host.invite(InviteOptions::default());
        let builder = invitation.and_then(|invitation| machine.host_builder().accept(&invitation.code));
        let builder = builder.unwrap_or_else(|error| panic!("a member cannot invite: {error}"));
        let (host, own) = start_and_join(&start, builder).await;
        Member { machine, start, host, own }
    }
}

async fn start_and_join<T>(start: &Start<T>, builder: Builder) -> (Host, T) {
    let (host, own) = start(builder).await.unwrap_or_else(|error| panic!("a host cannot start: {error}"));
    neblo_host::internal::join_despite_refusal(&host, || ())
        .await
        .unwrap_or_else(|error| panic!("a host cannot join: {error}"));
    (host, own)
}

impl<T> Member<T> {
    /// Returns the host of its current start.
    pub fn host(&self) -> &Host {
        &self.host
    }

    /// Returns that host's handle. After the host has ended, all calls fail as `Closed`.
    pub fn handle(&self) -> &Handle {
        self.host.handle()
    }

    /// Returns the value that you have started beside that host, such as your behaviour.
    pub fn own(&self) -> &T {
        &self.own
    }

    /// Returns that value to change it, or to read its events.
    pub fn own_mut(&mut self) -> &mut T {
        &mut self.own
    }

    /// Leaves the network in order, and ends the host. It stays a member of the circle.
    pub async fn stop(&self) {
        self.host.leave().await;
    }

    /// Ends the host at once, like a crash. Its peers see its connections close. To hide that too, [`isolate`](Testnet::isolate) it first.
    pub fn kill(&self) {
        self.host.kill();
    }

    /// Starts the host again from what it has saved, and waits until it is on a ring. If it still runs, it is killed first.
    pub async fn restart(&mut self) {
        self.kill();
        self.host.wait_until_stopped().await;
        (self.host, self.own) = start_and_join(&self.start, self.machine.host_builder()).await;
    }
}

impl<T> Deref for Member<T> {
    type Target = Machine;

    fn deref(&self) -> &Machine {
        &self.machine
    }
}

impl<T> Drop for Member<T> {
    fn drop(&mut self) {
        self.kill();
    }
}

impl<T> fmt::Debug for Member<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Member").field("address", &self.address()).finish_non_exhaustive()
    }
}
