//! `neblo service`: starts the node with the computer.

mod launchd;
mod own_command;
mod startup_folder;
mod systemd;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use clap::{Args, Subcommand};
use neblo_durable::{create_folder, remove_file, replace_file, sync_all_below};
use neblo_platform::{SYSTEM, System, desktop::find_home, process::find_program, terminal::find_user_id};

use super::data_dir::{DataDirs, check_settings, claim, find_default_network, is_running, probe_node, read_network};
use super::{
    Env, background, last_start::read_reach_args, log::LOG_FILE, open_network::OpenArgs, service_run::UNDER_LAUNCHD,
    stop::stop_node, supervisor::restarts::cancel_restarts,
};
use crate::{
    config::{Config, Overrides},
    frontend::{
        api::{Client, Reached, Status},
        foreground::circle_notices::OPEN_NETWORK,
        output::Output,
    },
    problem::{Code, Problem, quote},
};

/// Time for a node to learn whether others can reach it.
const REACHED_WITHIN: Duration = Duration::from_secs(3);
/// Tries of a step that may fail for a while, one each second. launchd takes up to some seconds to unload a job.
const TRIES: u32 = 15;

/// Chooses the exit code after a failure. launchd starts a node again after any but 0, and an error in the settings would stay.
pub(super) fn choose_exit(code: Code) -> u8 {
    if code == Code::Usage && std::env::var_os(UNDER_LAUNCHD).is_some() { 0 } else { code.exit() }
}

/// Start your node with the computer
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  neblo service install
  neblo service install --network our-photos
  neblo service remove

On Linux, the service manager of your user (systemd) runs the node. On macOS,
launchd does. On Windows, a file in your Startup folder starts it when you log
in. The service keeps --listen and --lan of the last start. Other settings
belong in neblo.toml; see `neblo up --help`.")]
pub(super) struct Service {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Start the node now, and whenever the computer starts
    Install(OpenArgs),
    /// Stop the node, and do not start it any more
    Remove,
}

/// The service of one node.
struct Unit {
    network: String,
    /// Whether it is the node that commands use by default.
    is_default: bool,
    program: PathBuf,
    /// The arguments of the program.
    args: Vec<String>,
    /// The file for its messages, unless the service manager keeps them.
    log: PathBuf,
    /// The id of its user, if the system has such ids.
    user: Option<u32>,
}

/// A command of the service manager.
struct Step {
    command: Vec<String>,
    on_failure: OnFailure,
}

enum OnFailure {
    Stop,
    /// Stop only after all tries.
    Retry,
    /// The service works, but only while its user is logged in.
    Warn,
    Ignore,
}

impl Step {
    fn run(command: &[&str]) -> Self {
        Self { command: command.iter().map(ToString::to_string).collect(), on_failure: OnFailure::Stop }
    }

    fn try_to_run(command: &[&str], on_failure: OnFailure) -> Self {
        Self { on_failure, ..Self::run(command) }
    }
}

/// A service manager: where its file for a unit lies, what it contains, and what to run afterwards.
struct Manager {
    /// Completes "your node starts".
    when: &'static str,
    /// Time to wait for the node after the steps. `None` if they wait themselves.
    starts_within: Option<Duration>,
    file: fn(home: &Path, unit: &Unit) -> PathBuf,
    text: fn(&Unit) -> String,
    /// Brings an existing file up to date.
    update: fn(before: &str, &Unit) -> String,
    install: fn(file: &Path, unit: &Unit) -> Vec<Step>,
    remove: fn(file: &Path, unit: &Unit) -> Vec<Step>,
    /// Does either without starting or stopping the node.
    switch: fn(file: &Path, unit: &Unit, is_on: bool) -> Vec<Step>,
}

const MANAGER: Manager = match SYSTEM {
    System::Linux => systemd::MANAGER,
    System::MacOs => launchd::MANAGER,
    System::Windows => startup_folder::MANAGER,
};

/// The service of one node, whether it is installed or not.
pub(super) struct Autostart {
    unit: Unit,
    file: PathBuf,
}

impl Autostart {
    pub(super) fn find(data_dirs: &DataDirs, data_dir: &Path, network: String) -> Result<Self, Problem> {
        let dir = path_text(data_dir)?;
        let unit = Unit {
            is_default: data_dirs.is_default(data_dir),
            program: find_program().map_err(|error| Problem::failed(format!("cannot find this program: {error}")))?,
            args: ["up", "--data-dir", &dir, "--network", &network]
                .into_iter()
                .map(str::to_owned)
                .chain(read_reach_args(data_dir)?)
                .collect(),
            log: data_dir.join(LOG_FILE),
            user: find_user_id(),
            network,
        };
        let home = find_home().ok_or_else(|| {
            Problem::failed("cannot find your home directory").hint("set HOME, then run the command again")
        })?;
        Ok(Self { file: (MANAGER.file)(&home, &unit), unit })
    }

    pub(super) fn is_on(&self) -> bool {
        self.file.exists()
    }

    /// Adds the stop timeout to an installed service file that lacks it. launchd reads the file at the next login.
    pub(super) fn allow_launchd_time(&self) -> Result<(), Problem> {
        let Some(before) = read(&self.file)? else { return Ok(()) };
        let after = launchd::allow_time(&before);
        if after == before { Ok(()) } else { save(&self.file, &after) }
    }

    /// Installs or removes the service, and leaves the running node alone. It holds from the next start of the computer on.
    pub(super) fn switch(&self, is_on: bool) -> Result<(), Problem> {
        let Self { unit, file } = self;
        if is_on {
            save_unit(file, unit)?;
        }
        let switched = run_steps(Output::discard(), &(MANAGER.switch)(file, unit, is_on));
        if is_on != switched.is_ok() {
            delete(file)?;
        }
        switched?;
        sync_links(file)
    }
}

impl Service {
    pub(super) async fn run(self, env: &Env) -> Result<(), Problem> {
        let data_dir = env.data_dirs.choose_for_node(env.network.as_deref())?;
        let network = env.network.clone().map_or_else(|| find_default_network(&data_dir), Ok)?;
        let (Autostart { unit, file }, reach) =
            (Autostart::find(&env.data_dirs, &data_dir, network)?, read_reach_args(&data_dir)?);
        match self.action {
            Action::Install(open) => {
                // Reports errors in the settings now, not in a log.
                let config =
                    Config::load(&data_dir, Overrides { network: Some(unit.network.clone()), ..Overrides::default() })?;
                check_settings(&data_dir, &Config::load(&data_dir, Overrides::default())?)?;
                open.apply(&data_dir, &config)?;
                claim_if_free(&data_dir, &unit.network)?;
                if config.secret.is_none() {
                    env.out.say(format_args!("warning: {OPEN_NETWORK}"));
                }
                let is_first = !file.exists();
                if save_unit(&file, &unit)? != (MANAGER.text)(&unit) {
                    env.out.say("note: the service's file differs from a new one, and those lines stay");
                }
                let was_running = probe_node(&data_dir).await?;
                if was_running {
                    env.out.say("your node is running: it stops, and starts again as a service");
                    stop_node(&Client::new(&data_dir)).await?;
                }
                let installed = run_steps(env.out, &(MANAGER.install)(&file, &unit));
                if installed.is_err() && was_running {
                    background::start(env, &data_dir, unit.args.iter().map(Into::into)).await?;
                }
                let when = installed?;
                sync_links(&file)?;
                let state = match wait_for_socket(&data_dir, MANAGER.starts_within).await {
                    true => "runs",
                    false => "does not answer yet",
                };
                env.out.say(format_args!("your node {state}, and starts {when} ({})", file.display()));
                if !reach.is_empty() {
                    env.out.say(format_args!("it keeps the options of its last start: {}", reach.join(" ")));
                }
                if is_first {
                    suggest_keeping(env, &data_dir).await;
                }
            }
            Action::Remove => {
                if !file.exists() {
                    return Err(Problem::new(Code::NotFound, format!("there is no service for {}", unit.network))
                        .hint("`neblo stop` ends a node that runs without one"));
                }
                run_steps(env.out, &(MANAGER.remove)(&file, &unit))?;
                cancel_restarts(&data_dir);
                if probe_node(&data_dir).await? {
                    stop_node(&Client::new(&data_dir)).await?;
                }
                delete(&file)?;
                sync_links(&file)?;
                env.out
                    .say(format_args!("your node is stopped, and no longer starts {}; its data stays", MANAGER.when));
            }
        }
        Ok(())
    }
}

/// Suggests `neblo keep` if others can reach this node. A node that has just started needs some seconds to know that.
async fn suggest_keeping(env: &Env, data_dir: &Path) {
    let deadline = Instant::now() + REACHED_WITHIN;
    while let Ok(status) = Client::new(data_dir).get::<Status>("/v1/status").await
        && status.circle.is_some()
        && !status.is_keeper
        && Instant::now() < deadline
    {
        if matches!(status.reachability.state, Reached::Public | Reached::Forwarded) {
            let command = env.write_command("keep 200GB");
            return env.out.say(format_args!(
                "if this computer is always on, let it keep your friends' files while they are away: {command}"
            ));
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

/// Returns whether the node answers in time.
async fn wait_for_socket(data_dir: &Path, within: Option<Duration>) -> bool {
    let Some(deadline) = within.map(|within| Instant::now() + within) else { return true };
    while !is_running(data_dir) && Instant::now() < deadline {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    is_running(data_dir)
}

/// Records the network of a new data directory. A running node has done it.
fn claim_if_free(data_dir: &Path, network: &str) -> Result<(), Problem> {
    if is_running(data_dir) && read_network(data_dir) == network { Ok(()) } else { claim(data_dir, network) }
}

fn path_text(path: &Path) -> Result<String, Problem> {
    path.to_str().map(str::to_owned).ok_or_else(|| {
        Problem::usage(format!("the path {} is not UTF-8", path.display())).hint("choose another with --data-dir")
    })
}

/// Writes or updates the file of a service, and returns its text.
fn save_unit(file: &Path, unit: &Unit) -> Result<String, Problem> {
    let text = match read(file)? {
        Some(before) if !before.is_empty() => (MANAGER.update)(&before, unit),
        _ => (MANAGER.text)(unit),
    };
    save(file, &text).map(|()| text)
}

/// Returns the text of a service file, or `None` if there is no such file.
fn read(file: &Path) -> Result<Option<String>, Problem> {
    match std::fs::read_to_string(file) {
        Ok(text) => Ok(Some(text)),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Problem::failed(format!("cannot read {}: {error}", file.display()))),
    }
}

fn save(file: &Path, text: &str) -> Result<(), Problem> {
    let folder = file.parent().unwrap_or(file);
    // A symbolic link stays.
    let target = std::fs::canonicalize(file).unwrap_or_else(|_| file.to_owned());
    create_folder(folder, |folder| std::fs::create_dir_all(folder))
        .and_then(|()| replace_file(&target, text.as_bytes()))
        .map_err(|error| Problem::failed(format!("cannot write {}: {error}", file.display())))
}

fn delete(file: &Path) -> Result<(), Problem> {
    remove_file(file).map_err(|error| Problem::failed(format!("cannot delete {}: {error}", file.display())))
}

/// Syncs the links by which the service manager has turned the service on or off. They lie below the folder of its file.
fn sync_links(file: &Path) -> Result<(), Problem> {
    let folder = file.parent().unwrap_or(file);
    sync_all_below(folder).map_err(|error| Problem::failed(format!("cannot write to {}: {error}", folder.display())))
}

/// Returns when the node starts, if these steps install it.
fn run_steps(out: Output, steps: &[Step]) -> Result<&'static str, Problem> {
    let mut when = MANAGER.when;
    for Step { command, on_failure } in steps {
        let Some((program, args)) = command.split_first() else { continue };
        let run = || Command::new(program).args(args).output();
        let mut ended = run();
        for _ in 1..if matches!(on_failure, OnFailure::Retry) { TRIES } else { 1 } {
            if ended.as_ref().is_ok_and(|output| !output.status.success()) {
                std::thread::sleep(Duration::from_secs(1));
                ended = run();
            }
        }
        let why = match ended {
            Ok(output) if output.status.success() => continue,
            Ok(output) => String::from_utf8_lossy(&output.stderr).trim().to_owned(),
            Err(error) => error.to_string(),
        };
        let words: Vec<_> = command.iter().map(|word| quote(Path::new(word))).collect();
        let message = format!("`{}` failed: {why}", words.join(" "));
        match on_failure {
            OnFailure::Stop | OnFailure::Retry => {
                return Err(Problem::failed(message)
                    .hint("if this computer has no such service manager, run `neblo up --background` at each login"));
            }
            OnFailure::Warn => {
                out.say(format_args!("warning: {message}\n  next: ask an administrator to run that for you, so that the node needs no login"));
                when = "when you log in";
            }
            OnFailure::Ignore => {}
        }
    }
    Ok(when)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unit(network: &str, is_default: bool) -> Unit {
        let args = ["up", "--data-dir", "/home/ann/100% mine", "--network", network].map(str::to_owned).to_vec();
        Unit {
            network: network.into(),
            is_default,
            program: "/usr/bin/neblo".into(),
            args,
            log: "/home/ann/neblo.log".into(),
            user: Some(501),
        }
    }

    #[test]
    fn an_earlier_unit_is_mended_and_keeps_its_edits() {
        let Manager { text, update, .. } = systemd::MANAGER;
        let unit = unit("family", true);
        let edited = text(&unit).replace("RestartSec=10", "RestartSec=99\nNice=5");
        let make_earlier = |text: &str| text.replace("@system-service seccomp", "@system-service");
        assert_ne!(make_earlier(&edited), edited);
        assert_eq!(update(&make_earlier(&edited).replace("/home/ann", "/old"), &unit), edited);
        for option in [" --metrics 9464", " \"--metrics\" \"9464\""] {
            let edited = edited.replace("\"family\"\n", &format!("\"family\"{option}\n"));
            assert!(edited.contains(option));
            assert_eq!(update(&make_earlier(&edited), &unit), edited);
        }
    }

    #[test]
    fn new_and_earlier_files_allow_the_time_for_an_orderly_end() {
        let unit = unit("family", true);
        let seconds = neblo_platform::signals::ENDS_WITHIN.as_secs();
        let plist_key = format!("  <key>ExitTimeOut</key>\n  <integer>{seconds}</integer>\n");
        for (Manager { text, update, .. }, now, earlier) in [
            (systemd::MANAGER, format!("TimeoutStopSec={seconds}\n"), "TimeoutStopSec=30\n"),
            (launchd::MANAGER, plist_key, ""),
        ] {
            let edited = text(&unit).replace("<true/>", "<false/>").replace("RestartSec=10", "RestartSec=99");
            assert!(edited.contains(&now), "{edited}");
            assert_eq!(update(&edited.replace(&now, earlier), &unit), edited);
            let chosen = edited.replace(&now, &now.replace(&seconds.to_string(), "7"));
            assert_eq!(update(&chosen, &unit), chosen);
        }
    }

    #[test]
    fn edits_stay_on_macos_and_windows_too() {
        let unit = unit("family", true);
        let edits = [
            (launchd::MANAGER, "<true/>", "<false/>", "<string>up</string>", "\n    <string>--verbose</string>"),
            (startup_folder::MANAGER, "@echo off", "@echo on", "\"up\"", " --verbose"),
        ];
        for (Manager { text, update, .. }, ours, theirs, word, option) in edits {
            let edited = text(&unit).replace(ours, theirs);
            assert_eq!(update(&edited.replace("/usr/bin", "/old"), &unit), edited);
            let edited = text(&unit).replace(word, &format!("{word}{option}"));
            assert!(edited.contains(option));
            assert_eq!(update(&edited, &unit), edited);
        }
    }

    #[test]
    fn each_network_has_a_service_of_its_own() {
        for manager in [systemd::MANAGER, launchd::MANAGER] {
            let file = |unit: &Unit| (manager.file)(Path::new("/home/ann"), unit);
            assert_ne!(file(&unit("family", true)), file(&unit("work", false)));
            assert!(file(&unit("work", false)).starts_with("/home/ann"));
        }
    }

    #[test]
    fn launchd_keeps_messages_and_replaces_a_loaded_job() {
        let unit = unit("family", true);
        assert!(
            (launchd::MANAGER.text)(&unit).contains("<key>StandardErrorPath</key>\n  <string>/home/ann/neblo.log<")
        );
        let steps = (launchd::MANAGER.install)(Path::new("/a.plist"), &unit);
        let commands: Vec<_> = steps.iter().map(|step| step.command[1..].join(" ")).collect();
        assert_eq!(commands, ["bootout gui/501/neblo.node", "enable gui/501/neblo.node", "bootstrap gui/501 /a.plist"]);
    }

    #[cfg(unix)]
    #[test]
    fn a_step_of_launchd_is_tried_again() {
        let dir = tempfile::tempdir().unwrap();
        let steps = (launchd::MANAGER.install)(Path::new("/a.plist"), &unit("family", true));
        let mark = dir.path().join("tried").display().to_string();
        let fails_once = ["sh", "-c", r#"test -e "$0" || { touch "$0"; false; }"#, &mark];
        let step = Step::try_to_run(&fails_once, steps.into_iter().last().unwrap().on_failure);
        run_steps(Output::discard(), &[step]).unwrap();
    }

    #[test]
    fn systemd_does_not_restart_after_an_error_in_the_settings() {
        let line = format!("RestartPreventExitStatus={}", Code::Usage.exit());
        assert!((systemd::MANAGER.text)(&unit("family", true)).lines().any(|it| it == line));
    }

    #[test]
    fn paths_reach_the_node_as_they_are() {
        let text = (systemd::MANAGER.text)(&unit("family", true));
        assert!(text.contains(r#"ExecStart="/usr/bin/neblo" "up" "--data-dir" "/home/ann/100%% mine""#), "{text}");
        assert!(!text.contains("man:"), "{text}");
        let mut odd = unit("family", true);
        odd.args[2] = "/home/a&b".into();
        assert!((launchd::MANAGER.text)(&odd).contains("<string>/home/a&amp;b</string>"));
    }
}
