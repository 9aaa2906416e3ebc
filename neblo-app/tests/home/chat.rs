//! Tests the example of `neblo-host` in a circle of `neblo` programs.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::{Duration, Instant};

use crate::harness::wait_until;
use crate::ipfs::found;
use crate::lab::{Host, Lab};
use crate::nodes::Net;
use crate::router::Kind;
use crate::runner::locate_example;
use crate::space::tie;

const SOON: Duration = Duration::from_secs(60);

struct Chat {
    child: Child,
    lines: Receiver<String>,
}

impl Chat {
    fn start(host: &Host, dir: &Path, code: Option<&str>) -> Self {
        let mut command = tie(&Command::new(locate_example("circle_chat")));
        command.arg(dir).args(code).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = host.spawn(command).unwrap();
        let (output, (sender, lines)) = (BufReader::new(child.stdout.take().unwrap()), sync_channel(1024));
        std::thread::spawn(move || output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));
        assert!(lines.recv_timeout(SOON).unwrap().starts_with("you are in"));
        Self { child, lines }
    }

    fn type_line(&self, line: &str) {
        writeln!(self.child.stdin.as_ref().unwrap(), "{line}").unwrap();
    }

    fn tell(&self, other: &Self, text: &str) {
        wait_until(SOON, "the other chat shows the line", || {
            self.type_line(text);
            other.lines.try_iter().find(|line| *line == format!("> {text}"))
        });
    }
}

impl Drop for Chat {
    fn drop(&mut self) {
        let _has_ended = self.child.kill();
        let _reaped = self.child.wait();
    }
}

pub(crate) fn a_chat_joins_from_behind_a_router_and_returns() {
    let mut lab = Lab::open();
    let [public, home, other_home] = [Kind::Open, Kind::Port, Kind::Symmetric].map(|kind| lab.host(kind));
    let mut net = Net::prepare(lab, "join_cost = 3\n".to_owned());
    let (invitation, _) = found(&public, &net.make_data_dir(), &[]);
    net.resume(public);
    net.join_with(Kind::Cone, &invitation);
    let code = net.ask(0, &["invite"], Instant::now() + SOON).unwrap();
    let ann = Chat::start(&home, &net.path("ann"), code["code"].as_str());
    ann.type_line("/invite");
    let ben = Chat::start(&other_home, &net.path("ben"), Some(&ann.lines.recv_timeout(SOON).unwrap()));
    let all_are_here = || (net.nodes[1].status()["computers"]["here"] == 4).then_some(());
    wait_until(SOON, "the programs count both chats", all_are_here);
    ann.tell(&ben, "hello");

    drop(ann);
    let ann = Chat::start(&home, &net.path("ann"), None);
    ann.tell(&ben, "I am back");
    ben.tell(&ann, "welcome");
    wait_until(SOON, "the programs count both chats again", all_are_here);
}
