async fn example(neblo: neblo_behaviour::Handle) -> Result<(), neblo_behaviour::Failure> {
use std::time::Duration;

use neblo_behaviour::OverlayAddr;

let (port, ann) = (2000, OverlayAddr::from("ann"));
neblo.send(3, port, ann, b"good morning".to_vec()).await?; // to three owners; nobody answers
let response = neblo.request(1, port, ann, b"number?".to_vec(), Duration::from_secs(5)).await?; // to one owner
// ... other work, other requests ...
println!("{}", String::from_utf8_lossy(&response.wait().await?));
Ok(())
}
