//! A whole node on a machine of the kit, as its story sees it.

use std::fs;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use libp2p::Multiaddr;
use neblo_platform::socket::Stream;
use neblo_testing::Testnet;
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{Computer, Finished, Running, STEP_LIMIT, kit::on_kit, wait_closely};
use crate::{
    config::{CONFIG_FILE, Overrides},
    frontend::api,
    storage::store::is_locked,
};

pub(crate) struct Node {
    pub(crate) data_dir: PathBuf,
}

impl Node {
    /// Creates a machine and a data directory with this config file. The node is off.
    pub(crate) fn create(data_dir: &Path, config: &str) -> Self {
        Self::create_with(data_dir, config, Overrides::default())
    }

    /// The same with options for each start.
    pub(super) fn create_with(data_dir: &Path, config: &str, options: Overrides) -> Self {
        fs::create_dir(data_dir).unwrap();
        fs::write(data_dir.join(CONFIG_FILE), config).unwrap();
        let node = Self { data_dir: data_dir.to_owned() };
        node.move_to_new_machine(options);
        node
    }

    /// Gives the node, which must be off, another address.
    pub(crate) fn move_to_new_machine(&self, options: Overrides) {
        let data_dir = self.data_dir.clone();
        on_kit(async |net| Computer::install(data_dir, net.add_machine(), options));
    }

    /// Founds a circle, and starts its first node.
    pub(crate) fn found(data_dir: &Path, config: &str) -> Self {
        let node = Self::create(data_dir, config);
        node.run(&["new", "our-photos"]).expect(0);
        node
    }

    /// Starts the node of a friend, with a new code from this one.
    pub(crate) fn invite(&self, data_dir: &Path, config: &str) -> Self {
        let code = self.run(&["invite"]).expect(0).stdout;
        let friend = Self::create(data_dir, config);
        friend.run(&["join", code.trim(), "--background"]).expect(0);
        friend
    }

    fn on_computer<T: Send + 'static>(
        &self,
        step: impl AsyncFnOnce(&Testnet, Rc<Computer>) -> T + Send + 'static,
    ) -> T {
        let data_dir = self.data_dir.clone();
        on_kit(async move |net| step(net, Computer::find(&data_dir).expect("it is installed")).await)
    }

    /// Starts the node, which must be off. Returns the addresses through which others can join.
    pub(crate) fn start(&self) -> Vec<Multiaddr> {
        self.on_computer(async |_, computer| computer.start_node().await.unwrap().unwrap())
    }

    /// Runs `neblo stop`, and returns what it has printed.
    #[track_caller]
    pub(crate) fn stop(&self) -> String {
        self.run(&["stop"]).expect(0).stdout
    }

    /// Ends the node without a word to anybody, like a crash.
    #[track_caller]
    pub(crate) fn kill(&self) {
        self.on_computer(async |_, computer| computer.kill_node());
        wait_closely(STEP_LIMIT, "the node frees its data directory", || !is_locked(&self.data_dir));
    }

    /// Cuts all links of its machine. To the others, it seems asleep.
    pub(crate) fn isolate(&self) {
        self.on_computer(async |net, computer| net.isolate(&computer.machine));
    }

    pub(crate) fn reconnect(&self) {
        self.on_computer(async |net, computer| net.reconnect(&computer.machine));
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
