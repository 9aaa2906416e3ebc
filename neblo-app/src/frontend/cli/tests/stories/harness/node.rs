//! A whole node on a machine of the kit, which serves its API as `neblo up` does.

use std::fs;
use std::path::{Path, PathBuf};

use libp2p::Multiaddr;
use neblo_host::JoinCode;
use neblo_platform::socket::{Listener, Stream};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::{Finished, Running, STEP_LIMIT, kit::on_kit, wait_closely};
use crate::{
    config::{CONFIG_FILE, Config, Overrides},
    frontend::{api, output::Output},
    node::{self, DataDir, membership},
    randomness::Randomness,
    storage::store::is_locked,
    tasks,
};

pub(crate) struct Node {
    pub(crate) data_dir: PathBuf,
    /// The addresses through which others can join.
    pub(crate) addresses: Vec<Multiaddr>,
    /// The number of its machine in the world.
    machine: usize,
    /// The options of each start.
    options: Overrides,
    task: Option<JoinHandle<()>>,
}

impl Node {
    /// Creates a machine and a data directory with this config file. The node is off.
    pub(super) fn create(data_dir: &Path, config: &str, options: Overrides) -> Self {
        fs::create_dir(data_dir).unwrap();
        fs::write(data_dir.join(CONFIG_FILE), config).unwrap();
        let machine = on_kit(async |world| {
            world.machines.push(world.net.add_machine());
            world.machines.len() - 1
        });
        let options = Overrides { listen: vec!["/ip4/127.0.0.1/tcp/0".parse().unwrap()], ..options };
        Self { data_dir: data_dir.to_owned(), addresses: Vec::new(), machine, options, task: None }
    }

    /// Founds a circle, and starts its first node. It makes the first code, as `neblo new` does.
    pub(crate) fn found(data_dir: &Path, config: &str) -> Self {
        let mut node = Self::create(data_dir, config, Overrides::default());
        membership::found_circle(data_dir, "our-photos", &node.draw_randomness()).unwrap();
        node.start();
        node.run(&["invite"]).expect(0);
        node
    }

    /// Starts the node of a friend, with a new code from this one.
    pub(crate) fn invite(&self, data_dir: &Path, config: &str) -> Self {
        let invitation = self.run(&["invite", "--json"]).expect(0).json().remove(0);
        let code: JoinCode = invitation["code"].as_str().unwrap().parse().unwrap();
        let mut friend = Self::create(data_dir, config, Overrides::default());
        let randomness = friend.draw_randomness();
        let host = membership::prepare_to_accept(data_dir, &code.network.name, code.network.secret, &randomness);
        drop(host.unwrap().accept(&code).unwrap());
        friend.start();
        friend
    }

    fn draw_randomness(&self) -> Randomness {
        let machine = self.machine;
        on_kit(async move |world| Randomness::from_machine(&world.machines[machine]))
    }

    /// Starts the node, which must be off.
    pub(crate) fn start(&mut self) {
        let settings = Config::load(&self.data_dir, self.options.clone()).unwrap();
        let (data_dir, machine, randomness) = (self.data_dir.clone(), self.machine, self.draw_randomness());
        let (addresses, task) = on_kit(async move |world| {
            let machine = &world.machines[machine];
            let data = DataDir::open_with_clock(&data_dir, machine.clock().clone()).unwrap();
            let data = data.with_randomness(randomness);
            let node = node::Node::start_attached(data, settings, |host| machine.attach(host)).await.unwrap();
            node.data().detect_copy();
            let socket = api::bind(&data_dir).unwrap();
            (node.net().addresses(), tasks::spawn(serve_until_stopped(node, socket)))
        });
        self.addresses = addresses;
        self.task = Some(task);
    }

    /// Runs `neblo stop`, and returns what it has printed.
    #[track_caller]
    pub(crate) fn stop(&mut self) -> String {
        self.run(&["stop"]).expect(0).stdout
    }

    /// Ends the node without a word to anybody, like a crash.
    #[track_caller]
    pub(crate) fn kill(&mut self) {
        self.task.take().expect("the node runs").abort();
        wait_closely(STEP_LIMIT, "the node frees its data directory", || !is_locked(&self.data_dir));
    }

    /// Cuts all links of its machine. To the others, it seems asleep.
    pub(crate) fn isolate(&self) {
        let machine = self.machine;
        on_kit(async move |world| world.net.isolate(&world.machines[machine]));
    }

    pub(crate) fn reconnect(&self) {
        let machine = self.machine;
        on_kit(async move |world| world.net.reconnect(&world.machines[machine]));
    }

    /// Runs a command against the node.
    pub(crate) fn run(&self, args: &[&str]) -> Finished {
        Running::start(self, args).finish()
    }

    /// Publishes a file or folder, and returns its link. `more` are further arguments.
    #[track_caller]
    pub(crate) fn publish(&self, path: &Path, more: &[&str]) -> String {
        let args = [&["publish", path.to_str().unwrap(), "--allow-weak", "--json"], more].concat();
        self.run(&args).expect(0).json().remove(0)["link"].as_str().unwrap().to_owned()
    }

    /// Output of `status --json`.
    #[track_caller]
    pub(crate) fn status(&self) -> Value {
        self.run(&["status", "--json"]).expect(0).json().remove(0)
    }

    /// Sends a request of HTTP to its socket, and returns all that comes back.
    pub(crate) fn exchange(&self, request: String) -> String {
        let path = api::socket_path(&self.data_dir);
        on_kit(async move |_| {
            let mut socket = Stream::connect(path).await.unwrap();
            socket.write_all(request.as_bytes()).await.unwrap();
            let mut answer = String::new();
            socket.read_to_string(&mut answer).await.unwrap();
            answer
        })
    }
}

async fn serve_until_stopped(mut node: node::Node, socket: Listener) {
    let (service, stop) = (node.service().clone(), CancellationToken::new());
    tasks::spawn(api::server::serve(socket, service.clone(), stop.clone().cancelled_owned()));
    let serving = stop.drop_guard();
    node.join(Output::discard());
    service.wait_for_stop_request().await;
    drop(serving);
    node.leave().await;
}
