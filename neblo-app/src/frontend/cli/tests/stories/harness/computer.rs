//! The machine of the kit on which a data directory lies. The commands start their nodes there, and not as processes.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use libp2p::Multiaddr;
use neblo_platform::socket::Listener;
use neblo_testing::Machine;
use tokio::task::{JoinHandle, spawn_local};
use tokio_util::sync::CancellationToken;

use crate::{
    config::{Config, Overrides},
    frontend::{api, output::Output},
    node::{DataDir, Node},
    problem::Problem,
    randomness::Randomness,
    tasks,
};

thread_local! {
    /// The computers of the kit on this thread, by their data directories.
    static COMPUTERS: RefCell<BTreeMap<PathBuf, Rc<Computer>>> = const { RefCell::new(BTreeMap::new()) };
}

pub(crate) struct Computer {
    pub(super) machine: Machine,
    data_dir: PathBuf,
    /// The options of each start.
    options: Overrides,
    node: RefCell<Option<JoinHandle<()>>>,
}

impl Computer {
    /// Puts a data directory on a machine. It leaves its former one.
    pub(super) fn install(data_dir: PathBuf, machine: Machine, options: Overrides) {
        let options = Overrides { listen: vec!["/ip4/127.0.0.1/tcp/0".parse().unwrap()], ..options };
        let computer = Self { machine, data_dir: data_dir.clone(), options, node: RefCell::default() };
        COMPUTERS.with_borrow_mut(|computers| computers.insert(data_dir, computer.into()));
    }

    /// Drops all machines, while their kit still runs.
    pub(super) fn remove_all() {
        COMPUTERS.take();
    }

    /// Returns `None` outside a story.
    pub(crate) fn find(data_dir: &Path) -> Option<Rc<Self>> {
        COMPUTERS.with_borrow(|computers| computers.get(data_dir).cloned())
    }

    pub(crate) fn draw_randomness(&self) -> Randomness {
        Randomness::from_machine(&self.machine)
    }

    /// Starts the node, which serves its API as `neblo up` does. The task returns the addresses through which others can join.
    pub(crate) fn start_node(self: Rc<Self>) -> JoinHandle<Result<Vec<Multiaddr>, Problem>> {
        spawn_local(async move {
            let settings = Config::load(&self.data_dir, self.options.clone())?;
            let data = DataDir::open_with_clock(&self.data_dir, self.machine.clock().clone())?;
            let data = data.with_randomness(self.draw_randomness());
            let node = Node::start_attached(data, settings, |host| self.machine.attach(host)).await?;
            node.data().detect_copy();
            let socket = api::bind(&self.data_dir)?;
            let addresses = node.net().addresses();
            self.node.replace(Some(tasks::spawn(serve_until_stopped(node, socket))));
            Ok(addresses)
        })
    }

    pub(super) fn kill_node(&self) {
        self.node.take().expect("the node runs").abort();
    }
}

async fn serve_until_stopped(mut node: Node, socket: Listener) {
    let (service, stop) = (node.service().clone(), CancellationToken::new());
    tasks::spawn(api::server::serve(socket, service.clone(), stop.clone().cancelled_owned()));
    let serving = stop.drop_guard();
    node.join(Output::discard());
    service.wait_for_stop_request().await;
    drop(serving);
    node.leave().await;
}
