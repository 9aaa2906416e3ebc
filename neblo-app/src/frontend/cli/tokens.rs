//! `neblo grant` and `neblo tokens`.

use clap::{ArgGroup, Args};

use super::{Env, connect::read_service, data_dir::read_network};
use crate::{
    frontend::api::{self, NewToken, RevokeRequest, TokenList},
    problem::Problem,
};

/// Give a program a token for named services, listeners and topics
///
/// A token reaches no files and no invitations, and cannot agree to weak anonymity. It works at a port of 127.0.0.1, which opens
/// with the first token. The clients for Python, JavaScript and Rust read it from NEBLO_TOKEN.
///
/// A program that can open your data directory needs no token, and can do everything. So run one that you do not trust in a sandbox,
/// or as another user.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("permissions").required(true).multiple(true)))]
#[command(
    override_usage = "neblo grant [OPTIONS] <NAME> <--dial|--find|--listen|--topic> <VALUE>...",
    after_help = "\
Examples:
  neblo grant board --topic notes
  neblo grant chess --listen chess --find chess
  neblo grant backup --dial neblo-connect:aeah... --user 1001
  NEBLO_TOKEN=$(neblo grant shout --listen shout) python3 service.py"
)]
pub(super) struct Grant {
    /// Your name for the program
    name: String,
    /// Let it dial this service: a link, an address, or @FILE
    #[arg(long, value_name = "LINK", group = "permissions")]
    dial: Vec<String>,
    /// Let it find and dial all listeners of this name
    #[arg(long, value_name = "NAME", group = "permissions")]
    find: Vec<String>,
    /// Let it listen under this name
    #[arg(long, value_name = "NAME", group = "permissions")]
    listen: Vec<String>,
    /// Let it read this topic, and post to it
    #[arg(long, value_name = "NAME", group = "permissions")]
    topic: Vec<String>,
    /// Let this other user of the computer use the token; Linux refuses all others
    #[arg(long, value_name = "ID")]
    user: Option<u32>,
}

impl Grant {
    pub(super) async fn run(self, env: &Env) -> Result<(), Problem> {
        let client = env.client()?;
        env.warn_if_open(&client).await;
        let network = read_network(client.data_dir());
        let links = self.dial.iter().map(|text| Ok(read_service(text)?.to_link(&network).to_string()));
        let dial = links.collect::<Result<_, Problem>>()?;
        let Self { name, find, listen, topic: topics, user, .. } = self;
        let granted: NewToken =
            client.post("/v1/tokens", &api::Grant { name, dial, find, listen, topics, user }).await?;
        env.out.data(&granted, |granted| granted.token.clone());
        env.out.say("give the token to the program as NEBLO_TOKEN; it is shown only this once");
        Ok(())
    }
}

/// List the tokens of programs, or take one back
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  neblo tokens
  neblo tokens --revoke board")]
pub(super) struct Tokens {
    /// Take this program's token back; its connections and listeners end at once
    #[arg(long, value_name = "NAME")]
    revoke: Option<String>,
}

impl Tokens {
    pub(super) async fn run(self, env: &Env) -> Result<(), Problem> {
        let client = env.client()?;
        if let Some(name) = self.revoke {
            let revoked: api::Grant = client.post("/v1/tokens/revoke", &RevokeRequest { name }).await?;
            env.out.data(&revoked, |grant| format!("the token of {} no longer works", grant.name));
            return Ok(());
        }
        let TokenList { tokens, port } = client.get("/v1/tokens").await?;
        tokens.iter().for_each(|grant| env.out.data(grant, describe));
        match port {
            Some(port) => env.out.say(format_args!("they work at 127.0.0.1:{port}")),
            None if tokens.is_empty() => env.out.say("no program has a token; `neblo grant` makes one"),
            None => env.out.say("warning: another program has their port, and may have read them\n  next: take them all back, and grant new ones"),
        }
        Ok(())
    }
}

fn describe(grant: &api::Grant) -> String {
    let mut lines = vec![grant.name.clone()];
    for (verb, names) in
        [("dial", &grant.dial), ("find", &grant.find), ("listen", &grant.listen), ("topic", &grant.topics)]
    {
        lines.extend(names.iter().map(|name| format!("  {verb:<8}{}", name.escape_debug())));
    }
    lines.extend(grant.user.map(|user| format!("  user    {user}")));
    lines.join("\n")
}
