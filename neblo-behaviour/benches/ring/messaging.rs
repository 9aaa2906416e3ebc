//! NEBLO's side of an exchange: two nodes on a ring. One sends requests to the other's address, and the other echoes them.

use std::time::{Duration, Instant};

use anyhow::Context;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use neblo_behaviour::{Handle, OverlayAddr};

use crate::measurement::{Load, Measurement};
use crate::neblo::{Node, PORT};
use crate::transport::{Medium, Traffic};

const TIMEOUT: Duration = Duration::from_secs(10);

/// Two neighbours on a ring.
pub(crate) struct Messaging {
    asker: Node,
    /// The node that answers.
    _other: Node,
    /// The other node's address.
    to: OverlayAddr,
}

impl Messaging {
    pub(crate) async fn start(medium: Medium, lazy: bool) -> anyhow::Result<Self> {
        let traffic = Traffic::default();
        let asker = Node::start(medium, &traffic, lazy).await?;
        let other = Node::start(medium, &traffic, lazy).await?;
        asker.join(None).await?;
        other.join([&asker]).await?;
        let to = other.handle.status().await?.address.context("no member")?;
        while asker.handle.status().await?.successors == 0 {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        Ok(Self { asker, _other: other, to })
    }

    pub(crate) async fn exchange(&self, load: Load) -> anyhow::Result<Measurement> {
        let Load { size, in_flight, duration } = load;
        let (handle, to) = (&self.asker.handle, self.to);
        let began = Instant::now();
        let mut latencies = Vec::new();
        let mut open: FuturesUnordered<_> = (0..in_flight).map(|_| send_request(handle, to, size)).collect();
        while let Some(latency) = open.next().await {
            latencies.push(latency?);
            if began.elapsed() < duration {
                open.push(send_request(handle, to, size));
            }
        }
        Ok(Measurement::new(began, latencies))
    }
}

async fn send_request(handle: &Handle, to: OverlayAddr, size: usize) -> anyhow::Result<Duration> {
    let asked = Instant::now();
    let response = handle.request(1, PORT, to, vec![7; size], TIMEOUT).await?.wait().await?;
    anyhow::ensure!(response.len() == size, "another response");
    Ok(asked.elapsed())
}
