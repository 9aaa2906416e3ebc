use neblo_host::{Failure, Handle};

async fn consult(neblo: &Handle) -> Result<Vec<u8>, Failure> {
    tokio::spawn(neblo.answer(2000, async |_question| Some("take an umbrella")).await?); // on all nodes
    neblo.ask("oracle", 2000, "will it rain?").await // on any node
}
