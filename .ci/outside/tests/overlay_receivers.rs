async fn example(neblo: neblo_behaviour::Handle) -> Result<(), neblo_behaviour::Failure> {
use neblo_behaviour::{Ask, Handle, Passage, Responder, Transit};

// The owner of an address answers.
neblo.set_request_receiver(2000, |_: &Handle, ask: Ask, responder: Responder| {
    responder.respond(Some([b"you asked: ", &ask.payload[..]].concat()))
}).await?;
// Nodes on the way refuse to pass on empty requests.
neblo.set_request_forwarder(2000, |_: &Handle, transit: Transit| match transit.payload.is_empty() {
    true => Passage::Suppress,
    false => Passage::Forward(transit.payload),
}).await?;
Ok(())
}
