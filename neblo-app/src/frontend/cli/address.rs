//! `neblo address`.

use clap::Args;

use super::{Env, invite::note_given_away};
use crate::{frontend::api, problem::Problem};

/// Print a message that tells your friends where the circle is reachable now
///
/// Send it when `neblo status` says that your address has changed, or when a friend cannot find the circle. Your friends run
/// `neblo join MESSAGE`, or paste it into their page. It lets no stranger in, but shows IP addresses.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  neblo address
  neblo address --json | jq -r .message
A DNS name spares you this: neblo up --announce /dns4/NAME/tcp/PORT")]
pub(super) struct Address {}

impl Address {
    pub(super) async fn run(self, env: &Env) -> Result<(), Problem> {
        let told: api::AddressMessage = env.client()?.post("/v1/addresses", &()).await?;
        env.out.say("your friends run `neblo join MESSAGE` with this message, or paste it into their page:");
        env.out.data(&told, |told| told.message.clone());
        note_given_away(env, "message", &told.gives_away);
        if let Some(warning) = &told.warning {
            env.out.say(format_args!("warning: {warning}"));
        }
        Ok(())
    }
}
