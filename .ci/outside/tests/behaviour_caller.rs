use futures::{AsyncReadExt, AsyncWriteExt};
async fn example(neblo: neblo_behaviour::Handle, address: &str) -> Result<(), Box<dyn std::error::Error>> {
let neblo = neblo.with_dial_pause(neblo_behaviour::net::Pause::NewCallers); // while fewer than four are online
let connection = neblo.dial(&address.parse()?).await?;
let mut stream = connection.open_stream().await?;
stream.write_all(b"hello").await?;
stream.close().await?;
let mut answer = String::new();
stream.read_to_string(&mut answer).await?;
Ok(())
}
