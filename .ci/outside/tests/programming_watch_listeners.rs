fn main() {
    use futures::StreamExt;
    use neblo_host::net::{ListenOptions, ListenerEvent, Pause};

    neblo_testing::run(async |net| {
        let members = net.start_circle(4).await;
        let listener = members[1].handle().listen_with("chess", ListenOptions::waiting(Pause::NewCallers)).await.unwrap();

        let mut players = members[2].handle().watch_listeners("chess").unwrap();
        assert_eq!(players.next().await, Some(ListenerEvent::Added(listener.address().clone())));
    });
}
