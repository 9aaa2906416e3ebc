//! `neblo join`.

use std::path::Path;
use std::time::Duration;

use clap::Args;
use neblo_host::JoinCode;
use neblo_platform::shell::END_OF_INPUT;
use tokio::time::{Instant, sleep};

use super::{
    Env,
    accepting::{accept, agree_on_ipfs, confirm},
    background,
    data_dir::{DataDirs, claim, probe_node, read_network},
    input::read_input,
    last_start::{save_reach_args, write_reach_args},
    open_network::OpenArgs,
    running::run_node,
    stop::stop_node,
    up::{ReachArgs, save_meeting},
};
use crate::{
    config::{Config, Overrides},
    formats::codes::{Scheme, circle::Pasted, name_command},
    frontend::{
        api::{self, Client},
        foreground::readiness::{describe_circle, explain_wait},
        output::Output,
    },
    node::IDENTITY_FILE,
    problem::{Problem, quote},
};

/// Time after which the command says why the node is not in yet. Dials to addresses that nobody answers fail after 10 s.
const ENTERS_WITHIN: Duration = Duration::from_secs(15);

/// Join a friend's network, and run a node there until Ctrl-C
///
/// The code is all you need. Next time, `neblo up` returns to the same network. Each network has its own data
/// directory, and your node has a different identity in each. If your friends meet through IPFS, it asks you first. A script passes
/// --meet-through-ipfs. It also asks before it joins an open network, for which a script passes --open.
///
/// It also takes the message of `neblo address`, by which a friend tells you a new address. A running node goes on running then.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  neblo join neblo-join:aeah4aaua...
  neblo join neblo-join:aeah4aaua... --data-dir /tmp/second
  neblo join neblo-address:aeag...

If the code contains line breaks, put it in quotes.
Open networks with the same name merge once somebody is in both.")]
pub(super) struct Join {
    /// Code from `neblo invite`, message from `neblo address`, or - to read it from standard input
    #[arg(value_name = "CODE", required = true)]
    code: Vec<String>,
    /// Join even if the network uses the paper's path policy, which hides less
    #[arg(long)]
    accept_paper_policy: bool,
    /// Join even if this may merge your network with another one of the same name
    #[arg(long)]
    same_network: bool,
    #[command(flatten)]
    open: OpenArgs,
    #[command(flatten)]
    reach: ReachArgs,
}

impl Join {
    pub(super) async fn run(self, env: &Env) -> Result<(), Problem> {
        let text = if self.code == ["-"] {
            read_input(env.out, &format!("paste the code, then press {END_OF_INPUT}"), usize::MAX).await?.concat()
        } else {
            self.code.concat()
        };
        let pasted = Pasted::parse(&text)?;
        let network = &pasted.network().to_owned();
        check_network_option(env, network)?;
        let data_dir = env.data_dirs.choose_for_node(Some(network))?;
        let client = Client::new(&data_dir);
        let is_here = probe_node(&data_dir).await? && read_network(&data_dir) == *network;
        let only_needs_addresses = match &pasted {
            Pasted::Recovery(_) => {
                return Err(
                    Problem::usage("this is a recovery text, not an invitation").hint(name_command(Scheme::Recovery))
                );
            }
            Pasted::Addresses(_) if !data_dir.join(IDENTITY_FILE).exists() || read_network(&data_dir) != *network => {
                return Err(Problem::usage(format!("this message is for members of {network}, and lets nobody in"))
                    .hint("ask your friend for a code from `neblo invite`"));
            }
            Pasted::Addresses(_) => true,
            Pasted::Invitation(_) => is_here && client.get("/v1/status").await.is_ok_and(|status| is_cut_off(&status)),
        };
        if is_here && only_needs_addresses {
            self.reach.check_restart(&data_dir)?;
            let told: api::AcceptedAddresses =
                client.post("/v1/addresses/accept", &api::AddressRequest { text }).await?;
            env.out.data(&told, |_| "your node has the new address".to_owned());
            return env.say_if_slow("looking for your friends", report_entry(env.out, &client)).await;
        }
        let meets = match &pasted {
            Pasted::Invitation(code) => self.prepare_for(env, &data_dir, code).await?,
            _ => self.reach.meet_through_ipfs,
        };
        accept(&data_dir, &pasted, self.same_network, env.out)?;
        if meets {
            save_meeting(env, &data_dir)?;
        }
        let starts_in_background = self.reach.starts_in_background();
        self.reach.save(&data_dir)?;
        let over = Overrides { network: Some(network.clone()), ..self.reach.overrides() };
        env.out.say(format_args!(
            "joining network {network}; next time, run: {}",
            write_next_command(&env.data_dirs, &data_dir, network, &over)
        ));
        if starts_in_background {
            background::start(env, &data_dir, background::write_node_args(&data_dir, network, &over)).await?;
            return env.say_if_slow("looking for your friends", report_entry(env.out, &Client::new(&data_dir))).await;
        }
        save_reach_args(&data_dir, &write_reach_args(&over))?;
        run_node(env, &data_dir, Config::load(&data_dir, over.clone())?, over, None).await
    }

    /// Gets the user's consent and a data directory whose node is off. Returns whether the node will meet through IPFS.
    async fn prepare_for(&self, env: &Env, data_dir: &Path, code: &JoinCode) -> Result<bool, Problem> {
        let network = &code.network.name;
        if code.network.has_paper_policy && !self.accept_paper_policy {
            let leaks = format!(
                "network {network} uses the paper's path policy, which reveals more about who searches and publishes"
            );
            confirm(env.out, &leaks, "--accept-paper-policy")?;
        }
        // Reports errors in the settings before anything is written.
        let before = Config::load(data_dir, Overrides::default())?;
        let mut ipfs = before.ipfs.clone();
        ipfs.meet = Some(agree_on_ipfs(env.out, self.reach.choose_meeting(&before), code.meets)?);
        let after = Config { network: network.clone(), secret: code.network.secret, ipfs, ..before };
        after.check_meeting()?;
        self.open.confirm_code(env.out, data_dir, &after)?;
        if probe_node(data_dir).await? {
            stop_newcomer(env, data_dir, network).await?;
        }
        claim(data_dir, network)?;
        Ok(after.ipfs.is_on())
    }
}

pub(super) fn check_network_option(env: &Env, network: &str) -> Result<(), Problem> {
    match env.network.as_ref().filter(|named| *named != network) {
        Some(named) => Err(Problem::usage(format!("the code is for network {network}, not for {named}"))
            .hint("leave out --network: the code contains the name")),
        None => Ok(()),
    }
}

/// Whether the node has a place in a circle, and reaches nobody there.
fn is_cut_off(status: &api::Status) -> bool {
    let is_alone = status.ring.as_ref().is_some_and(|ring| ring.successors == 0);
    is_alone && status.circle.as_ref().is_some_and(|circle| !circle.needs_code())
}

/// Stops a node that still tries an earlier code for this network. It refuses to stop any other node.
pub(super) async fn stop_newcomer(env: &Env, data_dir: &Path, network: &str) -> Result<(), Problem> {
    let running = read_network(data_dir);
    let refusal = Problem::usage(format!("a node of network {running} is already running"));
    if running != network {
        return Err(refusal.hint("to be in both networks, choose a new folder with --data-dir"));
    }
    let client = Client::new(data_dir);
    let is_outside =
        |status: api::Status| status.ring.is_none() || status.circle.is_some_and(|circle| circle.needs_code());
    if !client.get("/v1/status").await.is_ok_and(is_outside) {
        return Err(refusal.hint(format!("to use this code, run `{}`, and try again", env.write_command("stop"))));
    }
    env.out.say("your node has not got in with its last code, so it starts again with this one");
    stop_node(&client).await.map(drop)
}

/// Says whether the node has found the others, because its own messages go to a file.
pub(super) async fn report_entry(out: Output, client: &Client) -> Result<(), Problem> {
    let deadline = Instant::now() + ENTERS_WITHIN;
    loop {
        let status: api::Status = client.get("/v1/status").await?;
        let is_refused = status.circle.as_ref().is_some_and(|circle| circle.needs_code() || circle.is_turned_away);
        // A full circle lets a node onto its ring, but into no subgroup.
        let has_room = status.circle.is_none() || status.subgroup.as_ref().is_some_and(|subgroup| subgroup.members > 1);
        if !is_refused && has_room && status.ring.as_ref().is_some_and(|ring| ring.successors > 0) {
            out.say(format_args!("you are in: {}", describe_circle(&status)));
            return Ok(());
        }
        if is_refused || Instant::now() > deadline {
            out.say(format_args!("your node goes on trying: {}", explain_wait(&status)));
            return Ok(());
        }
        sleep(Duration::from_millis(200)).await;
    }
}

/// The command that starts this node again. It repeats the options in `over` that say how others reach the node.
fn write_next_command(data_dirs: &DataDirs, data_dir: &Path, network: &str, over: &Overrides) -> String {
    let mut command = match data_dirs {
        DataDirs::Named(_) => format!("neblo up --data-dir {}", quote(data_dir)),
        DataDirs::Default(dir) if dir == data_dir => "neblo up".into(),
        DataDirs::Default(_) => format!("neblo up --network {network}"),
    };
    for arg in write_reach_args(over) {
        command.push_str(&format!(" {}", quote(Path::new(&arg))));
    }
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_command_reaches_the_node_in_the_same_way() {
        let dir = Path::new("/a/neblo");
        let data_dirs = DataDirs::Default(dir.to_owned());
        let command = |over: &Overrides| write_next_command(&data_dirs, dir, "chess", over);
        assert_eq!(command(&Overrides::default()), "neblo up");
        let over = Overrides {
            listen: vec!["/ip4/127.0.0.1/tcp/0".parse().unwrap()],
            announce: vec!["/ip4/192.0.2.7/tcp/4001".parse().unwrap()],
            lan: true,
            ..Overrides::default()
        };
        let expected = "neblo up --listen /ip4/127.0.0.1/tcp/0 --lan";
        assert_eq!(command(&over), expected);
    }
}
