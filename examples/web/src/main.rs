//! A web site and its visitor, who cannot locate each other. Each differs from a program on TCP in one line.

use anyhow::Result;
use axum::{Router, body::Body, routing::get};
use http_body_util::BodyExt;
use hyper_util::{client::legacy::Client, rt::TokioExecutor};
use neblo_behaviour::Handle;
use neblo_behaviour::net::{Address, Connector};

async fn serve(neblo: &Handle, site: Router) -> Result<Address> {
    let listener = neblo.listen("site").await?; // in place of `TcpListener::bind`
    let address = listener.address().clone();
    tokio::spawn(axum::serve(listener, site).into_future());
    Ok(address)
}

fn create_client(neblo: &Handle) -> Client<Connector, Body> {
    Client::builder(TokioExecutor::new()).build(Connector::new(neblo)) // in place of `build_http`
}

async fn fetch(client: &Client<Connector, Body>, url: &str) -> Result<String> {
    let body = client.get(url.parse()?).await?.into_body().collect().await?;
    Ok(String::from_utf8(body.to_bytes().into())?)
}

#[tokio::main]
async fn main() -> Result<()> {
    let nodes = example_nodes::start_network(8).await?;
    let site = Router::new().route("/", get(async || "Nobody knows where this comes from."));
    let url = format!("http://{}/", serve(&nodes[1].handle, site).await?);
    println!("{url} says: {}", fetch(&create_client(&nodes[2].handle), &url).await?);
    Ok(())
}

#[cfg(test)]
mod tests;
