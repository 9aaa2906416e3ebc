//! `neblo peers` and `neblo paths`.

use clap::Args;

use super::{
    Env,
    status::{describe_anonymity, describe_outdated},
};
use crate::{
    formats::units::human,
    frontend::api::{self, Direction},
    problem::Problem,
};

/// List connected peers
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  neblo peers\n  neblo peers --json | jq -r .peer_id")]
pub(super) struct Peers {}

impl Peers {
    pub(super) async fn run(self, env: &Env) -> Result<(), Problem> {
        let client = env.client()?;
        let peers: Vec<api::Peer> = client.get("/v1/peers").await?;
        let status: api::Status = client.get("/v1/status").await?;
        for peer in &status.outdated_peers {
            env.out.say(format_args!("note: {}", describe_outdated(peer)));
        }
        if peers.is_empty() {
            env.out.say("no peers are connected");
        }
        for peer in &peers {
            env.out.data(peer, |peer| {
                let direction = match peer.direction {
                    Direction::Inbound => "in ",
                    Direction::Outbound => "out",
                };
                format!("{direction} {:<4} {}  {}", peer.transport, peer.peer_id, peer.address)
            });
        }
        Ok(())
    }
}

/// Show your node's paths, and what it relays for others
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  neblo paths\n  neblo paths --json | jq .own.ready")]
pub(super) struct Paths {}

impl Paths {
    pub(super) async fn run(self, env: &Env) -> Result<(), Problem> {
        let paths: api::Paths = env.client()?.get("/v1/paths").await?;
        env.out.data(&paths, |paths| {
            let mut text = String::new();
            for name in &paths.own.ready {
                text.push_str(&format!("{name:<12} ready\n"));
            }
            for name in &paths.own.building {
                text.push_str(&format!("{name:<12} being built\n"));
            }
            for name in &paths.own.later {
                text.push_str(&format!("{name:<12} built when needed, or at a random time\n"));
            }
            text.push_str(&format!(
                "relaying     {} links, {} streams, {} so far\nanonymity    {}",
                paths.relayed_paths,
                paths.relayed_streams,
                human(paths.relayed_bytes),
                describe_anonymity(paths.anonymity_set, ("peer", "peers"))
            ));
            text
        });
        Ok(())
    }
}
