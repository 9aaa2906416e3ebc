//! A web site and its visitor, who cannot locate each other. They run on axum and hyper.

use anyhow::Result;
use axum::{Router, body::Body, routing::get};
use http_body_util::BodyExt;
use hyper::server::conn::http1;
use hyper_util::{client::legacy::Client, rt::TokioExecutor, rt::TokioIo, service::TowerToHyperService};
use neblo_behaviour::Handle;
use neblo_behaviour::net::{Address, Connector};

async fn serve(neblo: &Handle, site: Router) -> Result<Address> {
    let mut listener = neblo.listen("site").await?;
    let (address, mut server) = (listener.address().clone(), http1::Builder::new());
    // `axum::serve` takes the listener too. But it sends this computer's clock, by which a member can recognise it.
    server.auto_date_header(false);
    tokio::spawn(async move {
        while let Ok(stream) = listener.accept_stream().await {
            let site = TowerToHyperService::new(site.clone());
            tokio::spawn(server.serve_connection(TokioIo::new(stream), site).with_upgrades());
        }
    });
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
    let site = Router::new().route("/", get(async || "You cannot see where this comes from."));
    let url = format!("http://{}/", serve(&nodes[1].handle, site).await?);
    println!("{url} says: {}", fetch(&create_client(&nodes[2].handle), &url).await?);
    Ok(())
}

#[cfg(test)]
mod tests;
