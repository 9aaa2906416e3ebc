//! Runs `neblo get`, and follows its events.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::{Duration, Instant};

use serde_json::Value;

use super::{Node, choose_deadline, neblo};

/// A running `neblo get`. Dropping it kills the command, but the node continues the download.
#[derive(Debug)]
pub(crate) struct Download {
    child: Child,
    events: Receiver<(Instant, Value)>,
    /// Bytes received.
    pub(crate) done: u64,
    /// Bytes received in an earlier run.
    pub(crate) resumed: Option<u64>,
    /// The error in the last line, if any.
    pub(crate) error: Option<Value>,
    /// Streams opened before the last progress event.
    streams: u64,
    /// Reasons for broken streams.
    broke: Vec<Value>,
    /// Reasons for which the download has waited.
    delays: Vec<Value>,
}

/// Effect of a failure on a download.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Gap {
    /// Time until the requester noticed a broken stream. `None` if the stream did not break.
    pub(crate) noticed: Option<Duration>,
    /// Longest time without data.
    pub(crate) silent: Duration,
}

impl Download {
    /// Starts to download `link` to `target` through `node`. There may be too few nodes to hide among.
    pub(crate) fn start(node: &Node, link: &str, target: &Path) -> Self {
        let mut get = neblo();
        get.args(["get", "--allow-weak"]);
        Self::start_with(get, node, link, target)
    }

    /// The same with another command.
    pub(crate) fn start_with(mut get: Command, node: &Node, link: &str, target: &Path) -> Self {
        let mut child = get
            .args([link, "--json", "-o"])
            .arg(target)
            .arg("--data-dir")
            .arg(&node.data_dir)
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .expect("the program starts");
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let (sender, events) = sync_channel(100_000);
        std::thread::spawn(move || {
            for line in lines.map_while(Result::ok) {
                let event = serde_json::from_str(&line).unwrap_or_else(|error| panic!("{error} in {line:?}"));
                if sender.send((Instant::now(), event)).is_err() {
                    return;
                }
            }
        });
        Self { child, events, done: 0, resumed: None, error: None, streams: 0, broke: Vec::new(), delays: Vec::new() }
    }

    /// The next event; `None` after the last.
    #[track_caller]
    fn event(&mut self, deadline: Instant) -> Option<(Instant, Value)> {
        self.wait_event(deadline).unwrap_or_else(|late| panic!("{late}"))
    }

    /// The next event; `None` after the last. Fails at `deadline`.
    pub(crate) fn wait_event(&mut self, deadline: Instant) -> Result<Option<(Instant, Value)>, String> {
        let left = deadline.saturating_duration_since(Instant::now());
        let (at, event) = match self.events.recv_timeout(left) {
            Ok(event) => event,
            Err(std::sync::mpsc::RecvTimeoutError::Disconnected) => return Ok(None),
            Err(std::sync::mpsc::RecvTimeoutError::Timeout) => {
                let Self { done, broke, delays, .. } = self;
                return Err(format!(
                    "nothing more came after {done} bytes; streams broke: {broke:?}; delays: {delays:?}"
                ));
            }
        };
        match event["event"].as_str() {
            Some("started") => self.resumed = event["resumed"].as_u64(),
            Some("waiting") => self.delays.push(event["reason"].clone()),
            Some("retrying") => self.broke.push(event["reason"].clone()),
            Some("progress") => {
                self.done = event["done"].as_u64().unwrap();
                self.streams = event["streams"].as_u64().unwrap();
            }
            None => self.error = Some(event["error"].clone()),
            _ => {}
        }
        Ok(Some((at, event)))
    }

    /// Waits until so many bytes have arrived.
    #[track_caller]
    pub(crate) fn wait_bytes(&mut self, bytes: u64, within: Duration) {
        let deadline = choose_deadline(Instant::now() + within);
        while self.done < bytes {
            self.event(deadline).unwrap_or_else(|| panic!("it ended: {:?}", self.error));
        }
    }

    /// Waits until a download has recovered from a failure at `since`, which means that data arrives over a new stream.
    /// Data of the old stream may still be reported after it broke. If it did not break, the download must continue for
    /// 15 s or complete.
    #[track_caller]
    pub(crate) fn wait_recovery(&mut self, since: Instant, within: Duration) -> Gap {
        let (mut last, mut longest, before) = (since, Duration::ZERO, self.streams);
        let (mut noticed, deadline) = (None, choose_deadline(since + within));
        loop {
            let Some((at, event)) = self.event(deadline) else {
                assert!(self.error.is_none(), "it ended: {:?}", self.error);
                // The stream did not break, and the download is complete.
                return Gap { noticed, silent: longest };
            };
            if event["event"] == "retrying" && at >= since {
                noticed.get_or_insert(at.duration_since(since));
            }
            if event["event"] == "progress" && at >= since {
                longest = longest.max(at.duration_since(last));
                last = at;
                if self.streams > before || at.duration_since(since) > Duration::from_secs(15) {
                    return Gap { noticed, silent: longest };
                }
            }
        }
    }

    /// Waits until the command ends, and returns its exit code.
    #[track_caller]
    pub(crate) fn wait_end(&mut self, within: Duration) -> Option<i32> {
        let deadline = choose_deadline(Instant::now() + within);
        while self.event(deadline).is_some() {}
        self.child.wait().unwrap().code()
    }
}

impl Drop for Download {
    fn drop(&mut self) {
        let _ended_already = self.child.kill();
        let _reaped = self.child.wait();
    }
}
