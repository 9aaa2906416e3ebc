async fn example() -> Result<(), neblo_app::Problem> {
use neblo_app::api::{Client, Publication, Status};

let client = Client::new("/home/ann/.local/share/neblo");
let status: Status = client.get("/v1/status").await?;
let published: Vec<Publication> = client.get("/v1/publications").await?;
println!("ready: {}, publications: {}", status.ready, published.len());
Ok(())
}
