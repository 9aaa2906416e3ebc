//! What stories give to commands, and get from them. The stories on the test kit include this file too.

use serde_json::Value;

/// Result of a finished command.
#[derive(Debug)]
pub(crate) struct Finished {
    pub(crate) code: Option<i32>,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl Finished {
    /// The JSON objects on stdout, one per line.
    pub(crate) fn json(&self) -> Vec<Value> {
        let lines = self
            .stdout
            .lines()
            .map(|line| serde_json::from_str(line).unwrap_or_else(|error| panic!("{error} in {line:?}\n{self:?}")));
        lines.collect()
    }

    /// Panics unless the command ended with this exit code.
    #[track_caller]
    pub(crate) fn expect(self, code: i32) -> Self {
        assert_eq!(self.code, Some(code), "{self:#?}");
        self
    }
}

/// Bytes that rarely repeat and differ for each seed.
pub(crate) fn bytes(len: usize, seed: u32) -> Vec<u8> {
    // Tests are not optimised, so a loop of their own would take a second for two megabytes.
    let mut bytes = vec![0; len];
    blake3::Hasher::new().update(&seed.to_le_bytes()).finalize_xof().fill(&mut bytes);
    bytes
}

/// The id of the node's subgroup.
pub(crate) fn subgroup(status: &Value) -> &str {
    status["subgroup"]["id"].as_str().unwrap_or_default()
}

/// Whether the node is an ordinary member of a subgroup.
pub(crate) fn is_member(status: &Value) -> bool {
    status["subgroup"]["role"] == "member"
}

/// Picks a publisher, and a requester from another subgroup. Neither is a leader.
pub(crate) fn pick_ends(statuses: &[Value]) -> (usize, usize) {
    let publisher = statuses.iter().position(is_member).expect("a member");
    let is_elsewhere = |other: &Value| is_member(other) && subgroup(other) != subgroup(&statuses[publisher]);
    (publisher, statuses.iter().position(is_elsewhere).expect("a member of another subgroup"))
}
