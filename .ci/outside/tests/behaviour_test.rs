fn main() {
    use futures::{AsyncReadExt, AsyncWriteExt};
    use neblo_behaviour::net::{ListenOptions, Pause};

    neblo_testing::run(async |net| {
        let nodes = net.start_nodes(4).await;
        let pause = Pause::NewCallers; // while fewer than four are online
        let mut listener = nodes[0].handle().listen_with("greet", ListenOptions::waiting(pause)).await.unwrap();
        listener.ready().await.unwrap();
        let connection = nodes[1].handle().clone().with_dial_pause(pause).dial(listener.address()).await.unwrap();
        let (mut stream, mut greeting) = (connection.open_stream().await.unwrap(), String::new());
        listener.accept_stream().await.unwrap().write_all(b"hello").await.unwrap();
        stream.read_to_string(&mut greeting).await.unwrap();
        assert_eq!(greeting, "hello");
    });
}
