//! Tests the calls of a program with the paper's paths, across subgroups.

use futures::{AsyncReadExt, AsyncWriteExt};
use neblo_behaviour::PathPolicy;
use neblo_behaviour::internal::HandleExt;
use neblo_protocol::interface::CatalogueState;

use super::*;

#[test]
fn a_listener_is_dialled_from_each_node_and_the_catalogue_says_that_it_is_missing() {
    run(async |net| {
        let config = Config::default().with_subgroup_size(5).with_path_policy(PathPolicy::paper());
        let nodes = network(&net, 10, config).await;
        let (server, callers) = nodes.split_last().unwrap();
        let mut listener = server.handle().clone().with_weak_anonymity(true).listen("greet").await.unwrap();
        for caller in callers {
            let caller = caller.handle().clone().with_weak_anonymity(true);
            let connection = caller.dial(listener.address()).await.unwrap();
            let mut stream = connection.open_stream().await.unwrap();
            listener.accept_stream().await.unwrap().write_all(b"hello").await.unwrap();
            let mut greeting = String::new();
            stream.read_to_string(&mut greeting).await.unwrap();
            assert_eq!(greeting, "hello");
        }
        let watcher = callers[0].handle();
        assert_eq!(watcher.watch_listeners("greet").unwrap_err(), Failure::NoCatalogue);
        assert_eq!(watcher.catalogue("greet").unwrap_err(), Failure::NoCatalogue);
        let catalogue = watcher.follow_rows();
        eventually(&net, async || catalogue.state() == CatalogueState::Partial).await;
    });
}

#[test]
fn a_search_asks_the_leaders_and_its_hit_is_dialled() {
    run(async |net| {
        let config = Config::default().with_subgroup_size(5).with_path_policy(PathPolicy::paper());
        let nodes = network(&net, 10, config).await;
        let handles: Vec<_> = nodes.iter().map(|node| node.handle().clone().with_weak_anonymity(true)).collect();
        let (publisher, others) = handles.split_last().unwrap();
        let wanted = publisher.offer("files", "holiday.jpg").await.unwrap();
        let _other = publisher.offer("files", "taxes.pdf").await.unwrap();
        for searcher in others {
            let hits = searcher.search("files", "holiday").await.unwrap();
            assert!(hits.len() == 1 && hits[0].address() == wanted.address(), "{hits:?}");
            searcher.dial(&hits[0]).await.unwrap();
        }
    });
}
