async fn example(neblo: neblo_behaviour::Handle) -> Result<(), neblo_behaviour::Failure> {
let answering = neblo.answer(2000, async |question| {
    (question == b"will it rain?").then_some("take an umbrella")
}).await?;
tokio::spawn(answering); // runs the handler
neblo.subscribe(vec![]).await?;

let answer = neblo.ask("oracle", 2000, "will it rain?").await?; // on any node
assert_eq!(answer, b"take an umbrella");
Ok(())
}
