//! The command line.

mod accepting;
mod address;
mod ask;
mod autostart;
mod background;
mod batch;
mod browse;
mod connect;
mod crash;
mod data_dir;
mod demo;
mod expose;
mod get;
mod hidden_arguments;
mod input;
mod invite;
mod join;
mod keep;
mod last_start;
mod list;
mod log;
mod manual;
mod networks;
mod new;
mod open;
mod open_network;
mod other_circle;
mod peers;
mod proxy;
mod publish;
mod recover;
mod remove;
mod running;
mod search;
mod service_run;
mod status;
mod stop;
mod supervisor;
mod tokens;
mod transfers;
mod typed;
mod unpublish;
mod up;
mod verify;
mod visit;
mod wanted;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use neblo_platform::{desktop::USUAL_DATA_FOLDER, process::PANIC_EXIT};
use tracing_subscriber::filter::{EnvFilter, LevelFilter};

use self::{
    data_dir::{DataDirs, is_running, read_network},
    other_circle::Stake,
};
use crate::{
    config::check_network,
    formats::{codes::Scheme, names::make_absolute, pasted::is_stray},
    frontend::{
        api::{Client, Status},
        foreground::circle_notices::OPEN_NETWORK,
        output::{self, LogWriter, Output},
    },
    problem::{Code, Problem, quote},
};

/// Share files and services among friends, through relays that hide who asks and who answers
///
/// The other end does not see your address. NEBLO does not hide you from your first relay, from somebody who watches both ends, or
/// if you go on among fewer than 4 people. All members see your IP address, and when you are online.
#[derive(Debug, Parser)]
#[command(name = "neblo", version, arg_required_else_help = true, max_term_width = 80, after_help = EXAMPLES)]
struct Cli {
    #[arg(help = format!("The node's data directory [default: usually {USUAL_DATA_FOLDER}neblo]"))]
    #[arg(long, global = true, env = "NEBLO_DATA_DIR", value_name = "DIR")]
    data_dir: Option<PathBuf>,

    /// Name of the network; nodes of different networks never connect
    #[arg(long, global = true, value_name = "NAME", value_parser = network_name)]
    network: Option<String>,

    /// Print one JSON object per line to stdout
    #[arg(long, global = true)]
    json: bool,

    #[command(subcommand)]
    command: Command,
}

const EXAMPLES: &str = "\
Examples:
  neblo demo                           try NEBLO, in under a minute
  neblo new our-photos                 start a circle, and print a first code
  neblo invite --for Ben               print a code for each further friend
  neblo join CODE --background         each friend runs this
  neblo status --wait-ready            wait until four of you are online
  neblo open                           look around and share in a browser
  neblo publish holiday.mp4 --tag year=2026
  neblo browse                         see what your friends share
  neblo search 'holiday type:mp4'
  neblo get LINK                       download one of the hits
  neblo expose 8080                    print a link to your port 8080
  neblo visit LINK                     open a friend's web site
  neblo connect LINK 9090              use any other service of a friend
  neblo keep 200GB                     keep copies for friends who are away
  neblo service install                start your node with the computer

Exit codes: 0 done, 1 failed, 2 wrong usage, 3 no node running, 4 not found,
5 no answer in time, 6 wrong content, 7 partly done, 130 interrupted.
Logs go to stderr. NEBLO_LOG=debug adds details, such as addresses of peers.";

#[derive(Debug, Subcommand)]
enum Command {
    Demo(demo::Demo),
    New(new::New),
    Up(up::Up),
    Open(open::Open),
    Stop(stop::Stop),
    Service(autostart::Service),
    Join(join::Join),
    Invite(invite::Invite),
    Remove(remove::Remove),
    Address(address::Address),
    Recover(recover::Recover),
    Publish(publish::Publish),
    List(list::List),
    Unpublish(unpublish::Unpublish),
    Keep(keep::Keep),
    Browse(browse::Browse),
    Search(search::Search),
    Get(get::Get),
    Expose(expose::Expose),
    Connect(connect::Connect),
    Visit(visit::Visit),
    Proxy(proxy::Proxy),
    Grant(tokens::Grant),
    Tokens(tokens::Tokens),
    Status(status::Status),
    Networks(networks::Networks),
    Peers(peers::Peers),
    Paths(peers::Paths),
    Transfers(transfers::Transfers),
    Verify(verify::Verify),
    Completions(manual::Completions),
    Man(manual::Man),
}

impl Command {
    async fn run(self, env: &Env) -> Result<(), Problem> {
        match self {
            Command::Demo(command) => command.run(env).await,
            // On Ctrl-C, the node leaves the network first.
            Command::Up(command) => command.run(env).await,
            Command::Join(command) => command.run(env).await,
            Command::New(command) => interruptible(command.run(env)).await,
            Command::Open(command) => interruptible(command.run(env)).await,
            Command::Stop(command) => interruptible(command.run(env)).await,
            Command::Service(command) => interruptible(command.run(env)).await,
            Command::Networks(command) => interruptible(command.run(env)).await,
            Command::Invite(command) => interruptible(command.run(env)).await,
            Command::Remove(command) => interruptible(command.run(env)).await,
            Command::Address(command) => interruptible(command.run(env)).await,
            Command::Recover(command) => interruptible(command.run(env)).await,
            Command::Publish(command) => interruptible(command.run(env)).await,
            Command::List(command) => interruptible(command.run(env)).await,
            Command::Unpublish(command) => interruptible(command.run(env)).await,
            Command::Keep(command) => interruptible(command.run(env)).await,
            Command::Browse(command) => command.run(env).await,
            Command::Search(command) => interruptible(command.run(env)).await,
            // On Ctrl-C, it also stops the download in the node.
            Command::Get(command) => command.run(env).await,
            Command::Expose(command) => interruptible(command.run(env)).await,
            // Ctrl-C is the usual way to end it.
            Command::Connect(command) => command.run(env).await,
            Command::Visit(command) => command.run(env).await,
            Command::Proxy(command) => command.run(env).await,
            Command::Grant(command) => interruptible(command.run(env)).await,
            Command::Tokens(command) => interruptible(command.run(env)).await,
            Command::Status(command) => interruptible(command.run(env)).await,
            Command::Peers(command) => interruptible(command.run(env)).await,
            Command::Paths(command) => interruptible(command.run(env)).await,
            Command::Transfers(command) => interruptible(command.run(env)).await,
            Command::Verify(command) => interruptible(command.run(env)).await,
            Command::Completions(command) => command.run(env),
            Command::Man(command) => command.run(env),
        }
    }

    /// Whether it runs a node until the user stops it.
    fn runs_node(&self) -> bool {
        matches!(self, Self::Up(_) | Self::Join(_))
    }

    /// Returns the harm if it reaches another circle than its user means.
    fn find_stake(&self) -> Stake {
        match self {
            Self::Publish(_) => Stake::Tells("Share with"),
            Self::Expose(_) => Stake::Tells("Open the port to"),
            Self::Grant(_) => Stake::Tells("Let the program into"),
            Self::Invite(_) => Stake::Tells("Invite into"),
            Self::Remove(_) => Stake::Tells("Go on in"),
            Self::Recover(recover) if recover.print => Stake::Misleads,
            Self::Address(_)
            | Self::Browse(_)
            | Self::Search(_)
            | Self::List(_)
            | Self::Unpublish(_)
            | Self::Transfers(_)
            | Self::Tokens(_)
            | Self::Keep(_) => Stake::Misleads,
            // Links and codes name their network, and the status does too.
            _ => Stake::Nothing,
        }
    }
}

/// Trims a pasted network name. A later check reports invalid names with a hint.
fn network_name(text: &str) -> Result<String, std::convert::Infallible> {
    Ok(text.trim_matches(is_stray).to_owned())
}

/// Time after which a command says what it is waiting for.
const QUIET: Duration = Duration::from_secs(2);

/// Settings shared by all commands.
#[derive(Debug)]
struct Env {
    data_dirs: DataDirs,
    network: Option<String>,
    out: Output,
}

impl Env {
    /// A client of the node that the user selected.
    fn client(&self) -> Result<Client, Problem> {
        self.data_dirs
            .choose_for_command(self.network.as_deref())
            .map(|dir| Client::new(dir).with_selection(self.write_selection()))
    }

    /// Writes the options by which the user selected the node.
    fn write_selection(&self) -> String {
        let mut options = String::new();
        if let DataDirs::Named(dir) = &self.data_dirs {
            options.push_str(&format!(" --data-dir {}", quote(dir)));
        }
        if let Some(network) = &self.network {
            options.push_str(&format!(" --network {}", quote(Path::new(network))));
        }
        options
    }

    /// Writes the command `neblo ARGS` for a hint, with those options.
    fn write_command(&self, args: &str) -> String {
        format!("neblo {args}{}", self.write_selection())
    }

    /// A client of that node, for sharing something. People in several networks read with whom they share.
    async fn client_to_share(&self, allow_weak: bool) -> Result<Client, Problem> {
        let client = self.client()?;
        let status: Status = client.get("/v1/status").await?;
        if status.is_open {
            self.out.say(format_args!("warning: {OPEN_NETWORK}"));
        }
        if !allow_weak {
            self.ask_for_missing_consent(&client, status).await?;
        }
        if self.data_dirs.list_used().len() > 1 {
            self.out.say(format_args!("sharing with network {}", read_network(client.data_dir())));
        }
        Ok(client)
    }

    /// Says so if the network of this node is open. If the node does not answer, the command's own call reports that.
    async fn warn_if_open(&self, client: &Client) {
        if client.get::<Status>("/v1/status").await.is_ok_and(|status| status.is_open) {
            self.out.say(format_args!("warning: {OPEN_NETWORK}"));
        }
    }

    /// Adds the last crash to the problem that no node runs.
    fn explain_absence(&self, problem: Problem) -> Problem {
        if problem.code != Code::NotRunning {
            return problem;
        }
        match self.data_dirs.choose_for_node(self.network.as_deref()) {
            Ok(dir) if !is_running(&dir) => crash::explain_absence(&dir, problem),
            _ => problem,
        }
    }

    /// Runs `work`. If it takes long, prints `what`.
    async fn say_if_slow<T>(&self, what: &str, work: impl Future<Output = T>) -> T {
        tokio::pin!(work);
        tokio::select! {
            done = &mut work => return done,
            () = tokio::time::sleep(QUIET) => self.out.say(what),
        }
        work.await
    }

    /// A client of the node that the user selected, or else of the node on `network`.
    fn client_for(&self, network: &str) -> Result<Client, Problem> {
        self.client().or_else(|_| {
            self.data_dirs
                .choose_for_command(Some(network))
                .map(|dir| Client::new(dir).with_selection(self.write_selection()))
        })
    }
}

/// Runs the program.
pub fn main() -> ExitCode {
    let helper = crate::storage::thumbnails::run_as_decoder().or_else(visit::run_as_probe);
    if let Some(code) = helper.or_else(supervisor::run_as_supervisor) {
        return code;
    }
    let definition = command();
    let args = match hidden_arguments::take_arguments(&definition) {
        Ok(args) => typed::mark_names(args.into_iter(), &definition),
        Err(problem) => {
            Output::new(std::env::args_os().any(|arg| arg == "--json")).problem(&problem);
            return ExitCode::from(problem.code.exit());
        }
    };
    let json = args.iter().any(|arg| arg == "--json");
    let matches = definition.try_get_matches_from(args);
    let cli = match matches.and_then(|mut matches| Cli::from_arg_matches_mut(&mut matches)) {
        Ok(cli) => cli,
        Err(error) => {
            let problem = match typed::suggest(&error) {
                Some(problem) => problem,
                None if Scheme::find(&error.to_string()).is_some() && error.use_stderr() => {
                    Problem::usage(error.to_string().trim_start_matches("error: ").trim_end())
                }
                None if error.use_stderr() => error.exit(),
                // clap reports help and version as errors.
                None => match output::check_write(error.print(), output::STDOUT) {
                    Ok(_) => return ExitCode::SUCCESS,
                    Err(problem) => problem,
                },
            };
            Output::new(json).problem(&problem);
            return ExitCode::from(problem.code.exit());
        }
    };
    let out = Output::new(cli.json);
    let out = if cli.command.runs_node() {
        output::report_panics();
        out.for_node()
    } else {
        out
    };
    let code = match run(cli, out).and_then(|()| Ok(out.check()?)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let problem = error.downcast::<Problem>().unwrap_or_else(|error| Problem::failed(format!("{error:#}")));
            out.problem(&problem);
            // A task's panic may end the node in order. The supervisor takes that for a crash all the same.
            let has_crashed = background::is_detached() && output::has_panicked();
            ExitCode::from(if has_crashed { PANIC_EXIT } else { autostart::choose_exit(problem.code) })
        }
    };
    output::finish();
    code
}

fn run(mut cli: Cli, out: Output) -> anyhow::Result<()> {
    if matches!(cli.command, Command::Up(_)) {
        background::leave_terminal().context("cannot watch the supervisor")?;
    }
    if let Command::Visit(visit) = &mut cli.command {
        visit.isolate()?;
    }
    start_log(out);
    let data_dirs = DataDirs::new(cli.data_dir)?;
    let network = cli.network.map(|typed| data_dirs.find_short_name(typed));
    network.as_deref().map_or(Ok(()), check_network)?;
    let env = Env { data_dirs, network, out };
    env.check_other_circles(cli.command.find_stake())?;
    let mut runtime = match cli.command {
        // These only wait for the node, perhaps thousands of times. Further threads would mostly wake each other.
        Command::Publish(_) | Command::Unpublish(_) => tokio::runtime::Builder::new_current_thread(),
        _ => tokio::runtime::Builder::new_multi_thread(),
    };
    let runtime = runtime.enable_all().build().context("cannot start the runtime")?;
    let done = runtime.block_on(cli.command.run(&env));
    // A blocking task may still be reading a file. Do not wait for it.
    runtime.shutdown_background();
    Ok(done.map_err(|problem| env.explain_absence(problem))?)
}

/// Runs a command until it completes or the user presses Ctrl-C.
async fn interruptible(command: impl Future<Output = Result<(), Problem>>) -> Result<(), Problem> {
    tokio::select! {
        done = command => done,
        _ = tokio::signal::ctrl_c() => Err(Problem::new(Code::Interrupted, "interrupted")),
    }
}

fn start_log(out: Output) {
    let usual = "neblo=info,error";
    let wanted = std::env::var("NEBLO_LOG").unwrap_or_else(|_| usual.into());
    // A level alone applies only to NEBLO. libp2p logs far more, and names peers even at `info`.
    let filter = match wanted.trim().parse::<LevelFilter>() {
        Ok(level) => format!("neblo={level},error"),
        // AutoNAT warns whenever a peer disconnects while it checks reachability.
        Err(_) => format!("libp2p_autonat=error,{wanted}"),
    };
    let filter = EnvFilter::try_new(filter).unwrap_or_else(|error| {
        out.say(format_args!("warning: cannot use NEBLO_LOG={wanted}: {error}; try NEBLO_LOG=debug"));
        EnvFilter::new(usual)
    });
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(|| LogWriter)
        .with_ansi(output::has_colours())
        // If the terminal is closed, writing the log fails. So would a message about it.
        .log_internal_errors(false)
        .init();
}

/// Makes `path` absolute, because the node runs in another directory.
fn absolute(path: &Path) -> Result<String, Problem> {
    let path = make_absolute(path).map_err(|error| Problem::usage(format!("{}: {error}", path.display())))?;
    path.into_os_string().into_string().map_err(|path| {
        Problem::usage(format!("the path {} is not UTF-8", path.display())).hint("rename that file or folder")
    })
}

/// The definition of the command line, for manuals and completions.
pub fn command() -> clap::Command {
    Cli::command()
}

#[cfg(test)]
mod tests {
    #[cfg(unix)]
    pub(super) mod stories;

    use super::*;

    #[test]
    fn commands_in_hints_select_the_same_node() {
        let mut env = Env { data_dirs: DataDirs::Named("/my nodes/n4".into()), network: None, out: Output::discard() };
        assert_eq!(env.write_command("get LINK"), "neblo get LINK --data-dir '/my nodes/n4'");
        env.data_dirs = DataDirs::Default("/home/me/neblo".into());
        assert_eq!(env.write_command("stop"), "neblo stop");
        env.network = Some("chess".into());
        assert_eq!(env.write_command("stop"), "neblo stop --network chess");
    }

    #[test]
    fn the_command_line_is_well_formed() {
        command().debug_assert();
    }

    #[test]
    fn every_help_fits_80_columns() {
        let mut top = command();
        top.build();
        let mut commands = vec![top];
        let mut wide = Vec::new();
        while let Some(mut command) = commands.pop() {
            // clap would wrap a long example, which then cannot be pasted.
            let examples = command.get_after_help().cloned().unwrap_or_default();
            let text = format!("{}\n{}\n{examples}", command.render_help(), command.render_long_help());
            wide.extend(text.lines().filter(|line| line.chars().count() > 80).map(str::to_owned));
            commands.extend(command.get_subcommands().cloned());
        }
        assert!(wide.is_empty(), "{wide:#?}");
    }
}
