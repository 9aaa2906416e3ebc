//! A circle for tests in which nodes come and go.

use super::*;

/// Five friends whose nodes can be started again. Number 0 is the founder.
pub(super) struct Friends<'a> {
    net: &'a Testnet,
    pub(super) dir: tempfile::TempDir,
    pub(super) machines: [Machine; 5],
    codes: Vec<Option<String>>,
}

impl<'a> Friends<'a> {
    pub(super) async fn found(net: &'a Testnet) -> (Self, Vec<Files>) {
        let machines = [(); 5].map(|()| net.add_machine());
        let mut friends = Self { net, dir: tempfile::tempdir().unwrap(), machines, codes: vec![None] };
        let mut nodes = vec![friends.start(0).await];
        for number in 1..5 {
            friends.codes.push(Some(nodes[0].invite().await.unwrap()));
            nodes.push(friends.start(number).await);
        }
        (friends, nodes)
    }

    pub(super) async fn start(&self, number: usize) -> Files {
        let data = self.dir.path().join(number.to_string());
        start_member(self.net, &self.machines[number], &data, self.codes[number].as_deref()).await
    }
}
