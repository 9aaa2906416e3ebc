//! `/metrics` for Prometheus. Every user of the computer can read them, so they are counts alone: no peer, address or name.

use std::net::Ipv4Addr;
use std::sync::atomic::AtomicU64;

use axum::{
    Router,
    extract::State,
    http::{HeaderMap, StatusCode, header, uri::Authority},
    response::{IntoResponse, Response},
    routing::get,
};
use prometheus_client::{
    encoding::text::encode,
    metrics::{counter::Counter, family::Family, gauge::Gauge},
    registry::Registry,
};
use tokio::net::TcpListener;

use super::{NodeUse, Status, responses::ErrorResponse};
use crate::{node::Service, problem::Problem};

const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

pub(crate) async fn bind(port: u16) -> Result<TcpListener, Problem> {
    TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await.map_err(|error| {
        Problem::failed(format!("cannot serve metrics at port {port}: {error}")).hint("choose another with --metrics")
    })
}

pub(crate) async fn serve(listener: TcpListener, service: Service) -> std::io::Result<()> {
    axum::serve(listener, Router::new().route("/metrics", get(answer)).with_state(service)).await
}

async fn answer(State(service): State<Service>, headers: HeaderMap) -> Result<Response, ErrorResponse> {
    // A web site can point its own name to loopback. Its requests then name that host.
    let host = headers.get(header::HOST).and_then(|host| Authority::try_from(host.as_bytes()).ok());
    if !host.is_some_and(|host| matches!(host.host(), "127.0.0.1" | "localhost")) {
        return Ok(StatusCode::FORBIDDEN.into_response());
    }
    let mut text = String::new();
    let registry = collect(&service.report_status().await?, service.describe_use());
    encode(&mut text, &registry).map_err(|error| Problem::failed(error.to_string()))?;
    Ok(([(header::CONTENT_TYPE, OPEN_METRICS)], text).into_response())
}

fn collect(status: &Status, using: NodeUse) -> Registry {
    let mut registry = Registry::with_prefix("neblo");
    let gauges = [
        ("ready", "1 if the node can publish and search", usize::from(status.ready)),
        ("reached_directly", "1 if a node of another network has dialled it", status.reachability.is_tested.into()),
        ("anonymity_set", "Peers among which the node hides", status.anonymity_set),
        ("direct_peers", "Peers that are connected directly", status.reachability.direct),
        ("relayed_peers", "Peers that are connected only through a relay", status.reachability.relayed),
        ("publications", "Publications of the node", status.publications),
        ("publications_held", "Publications that a leader has acknowledged", status.publications_held),
        ("downloads", "Downloads that have not ended", using.downloads),
        ("uploads", "Streams over which others fetch from the node", using.uploads),
        ("service_connections", "Connections to exposed services", using.connections),
        ("relayed_streams", "Streams that the node relays for others", status.relayed_streams),
        ("buffer_bytes", "Bytes in the buffers that others can fill", status.memory_used),
    ];
    for (name, help, value) in gauges {
        let gauge = Gauge::<u64, AtomicU64>::default();
        gauge.set(value as u64);
        registry.register(name, help, gauge);
    }
    let relayed = Counter::<u64>::default();
    relayed.inc_by(status.relayed_bytes);
    registry.register("relayed_bytes", "Bytes that the node has relayed for others", relayed);
    let counters = Family::<[(&str, String); 1], Counter>::default();
    for (name, count) in &status.counters {
        counters.get_or_create(&[("counter", name.clone())]).inc_by(*count);
    }
    registry.register("protocol", "The counters of `neblo status --json`: frames, bytes, drops and dials", counters);
    registry
}
