//! Tests what a node does before it leaves.

use super::{friends::Friends, *};
use crate::model::{KeepRequest, PublishRequest};

async fn list_copies(keeper: &Files) -> Vec<String> {
    let report = keeper.node().service().keeper.report().await.unwrap();
    report.copies.into_iter().map(|copy| copy.name).collect()
}

#[test]
fn leaving_takes_back_a_deleted_file_for_later_and_completes_the_database() {
    neblo_testing::run(async |net| {
        let (friends, mut nodes) = Friends::found(&net).await;
        let publisher = nodes.pop().unwrap();
        nodes[0].node().service().keeper.configure(KeepRequest::new(Some(100_000_000), None)).await.unwrap();
        let service = publisher.node().service().clone();
        net.wait_until(async || service.report_batch().await.keepers == 1).await;
        publisher.handle().ready().await.unwrap();
        for name in ["stays.txt", "regret.txt"] {
            let source = friends.dir.path().join(name);
            fs::write(&source, name).unwrap();
            let options =
                PublishRequest { path: source.display().to_string(), later: Some(true), ..Default::default() };
            let (events, _reader) = tokio::sync::mpsc::channel(1_024);
            service.publications.publish(options, events).await.unwrap();
        }
        assert_eq!(list_copies(&nodes[0]).await.len(), 2);

        fs::remove_file(friends.dir.path().join("regret.txt")).unwrap();
        publisher.leave().await;
        net.wait_until(async || list_copies(&nodes[0]).await == ["stays.txt"]).await;
        // `service` still holds the database open.
        assert_eq!(friends.dir.path().join("4/neblo.sqlite-wal").metadata().unwrap().len(), 0);
    });
}
