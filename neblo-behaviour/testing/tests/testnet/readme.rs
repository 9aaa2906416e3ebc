use futures::{AsyncReadExt, AsyncWriteExt};

#[test]
fn a_caller_survives_a_killed_relay() {
    neblo_testing::run(async |net| {
        let nodes = net.start_nodes(8).await;
        let (server, caller) = (nodes[0].handle(), nodes[1].handle());
        let service = server.serve("greet", async |mut stream| {
            stream.read_to_end(&mut Vec::new()).await?;
            stream.write_all(b"hello").await?;
            stream.close().await
        });
        tokio::spawn(service.await.unwrap());

        let mut stream = caller.open("greet").await.unwrap();
        nodes[2..].iter().find(|node| node.handle().relayed_bytes() > 0).unwrap().kill();
        assert!(stream.read(&mut [0]).await.is_err());

        let (mut stream, mut greeting) = (caller.open("greet").await.unwrap(), String::new());
        stream.close().await.unwrap();
        stream.read_to_string(&mut greeting).await.unwrap();
        assert_eq!(greeting, "hello");
    });
}
