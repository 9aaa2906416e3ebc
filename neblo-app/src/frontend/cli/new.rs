//! `neblo new`.

use std::time::Duration;

use clap::Args;
use tokio::time::{Instant, sleep};

use super::{
    Env, background,
    data_dir::{claim, probe_node},
    invite::Invite,
    up::{ReachArgs, save_meeting},
};
use crate::{
    config::{Config, Overrides},
    formats::network::{check_title, shorten_title},
    frontend::{
        api::{Client, Status},
        foreground::circle_notices::WRITE_RECOVERY_TEXT,
    },
    node::membership::{found_circle, was_used},
    problem::Problem,
};

/// Time for the router to answer before the command prints a code. Most do so at once, or never. UPnP follows 3.5 s of silence.
const ROUTER_WITHIN: Duration = Duration::from_secs(4);
/// The same for a public relay. The node must first find one in the DHT.
const RELAY_WITHIN: Duration = Duration::from_secs(30);

/// Found a network for your friends, run its first node, and print an invitation
///
/// The node runs in the background until `neblo stop`. Only people with an invitation can find the network and join it.
/// Members can see who invited whom. `neblo recover --print` shows the text that replaces this computer if you lose it.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  neblo new our-photos
  neblo new Familie Müller
  neblo new our-photos --meet-through-ipfs     if nobody can open a port
  neblo new our-photos --listen /ip4/0.0.0.0/tcp/4001")]
pub(super) struct New {
    /// Name of the network, as your friends will see it
    #[arg(required = true)]
    name: Vec<String>,
    /// Print no invitation
    #[arg(long)]
    no_code: bool,

    #[command(flatten)]
    reach: ReachArgs,
}

impl New {
    pub(super) async fn run(self, env: &Env) -> Result<(), Problem> {
        let title = self.name.join(" ").trim().to_owned();
        check_title(&title)?;
        let name = &shorten_title(&title);
        let data_dir = env.data_dirs.choose_for_node(Some(name))?;
        if probe_node(&data_dir).await? || was_used(&data_dir, name)? {
            return Err(Problem::usage(format!("you are already in a network named {name}"))
                .hint(format!("choose another name, or start your node there: neblo up --network {name}")));
        }
        // Reports errors in the settings before anything is written.
        Config::load(&data_dir, Overrides::default())?;
        claim(&data_dir, name)?;
        found_circle(&data_dir, &title, &background::choose_randomness(&data_dir))?;
        self.reach.save(&data_dir)?;
        if self.reach.meet_through_ipfs {
            save_meeting(env, &data_dir)?;
        }
        let over = self.reach.overrides();
        background::start(env, &data_dir, background::write_node_args(&data_dir, name, &over)).await?;
        env.say_if_slow("looking for an address that friends can reach", wait_for_address(&Client::new(&data_dir)))
            .await?;
        let there = Env { data_dirs: env.data_dirs.clone(), network: Some(name.clone()), out: env.out };
        if !self.no_code {
            Invite::default().run(&there).await?;
        }
        // The text itself would travel with the code, if the user sends all of this to a friend.
        let selection = if env.data_dirs.list_used().len() > 1 { &there } else { env }.write_selection();
        env.out.say(format_args!("note: {WRITE_RECOVERY_TEXT}{selection}"));
        Ok(())
    }
}

/// Waits a little while the node may get an address that works from elsewhere.
async fn wait_for_address(client: &Client) -> Result<(), Problem> {
    let begun = Instant::now();
    loop {
        let status: Status = client.get("/v1/status").await?;
        let within = if status.ipfs.is_some() { RELAY_WITHIN } else { ROUTER_WITHIN };
        if !status.is_pending || begun.elapsed() > within {
            return Ok(());
        }
        sleep(Duration::from_millis(100)).await;
    }
}
