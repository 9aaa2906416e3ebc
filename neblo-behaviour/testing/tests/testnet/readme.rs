use futures::{AsyncReadExt, AsyncWriteExt};

#[test]
fn a_caller_survives_a_killed_relay() {
    neblo_testing::run(async |net| {
        let nodes = net.start_nodes(8).await;
        let mut listener = nodes[0].handle().listen("greet").await.unwrap();
        let connection = nodes[1].handle().dial(listener.address()).await.unwrap();
        let mut caller = connection.open_stream().await.unwrap();
        let mut service = listener.accept_stream().await.unwrap();

        nodes[2..].iter().find(|node| node.handle().relayed_bytes() > 0).unwrap().kill();

        service.write_all(b"hello").await.unwrap();
        service.close().await.unwrap();
        let mut greeting = String::new();
        caller.read_to_string(&mut greeting).await.unwrap();
        assert_eq!(greeting, "hello");
    });
}
