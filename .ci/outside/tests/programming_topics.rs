fn main() {
    use futures::StreamExt;
    use neblo_host::topic::TopicEvent;

    neblo_testing::run(async |net| {
        let members = net.start_circle(4).await;
        members[1].handle().topic("board").unwrap().post(b"Picnic on Sunday").await.unwrap();

        let mut posts = members[2].handle().topic("board").unwrap().read();
        let Some(TopicEvent::Posted(post)) = posts.next().await else { panic!() };
        assert_eq!(post.payload(), b"Picnic on Sunday");
    });
}
