//! `neblo open`.

mod welcome;

use std::ffi::OsString;
use std::io::Write;
use std::path::{Path, PathBuf};

use clap::Args;
use neblo_durable::{Durability, persist};
use neblo_page::Page;
use neblo_platform::desktop::find_home;

use self::welcome::Welcome;
use super::data_dir::{probe_node, read_network};
use super::{Env, background};
use crate::{
    frontend::{
        api::{Client, PageAddress, PageRequest},
        desktop,
        output::Output,
    },
    node::IDENTITY_FILE,
    problem::{Code, Problem},
};

/// The file that leads a browser to the page.
const ENTRANCE_FILE: &str = ".open-neblo.html";
/// The file that says why there is no page.
const PROBLEM_FILE: &str = ".neblo-problem.txt";

/// Open the page of your node in a browser
///
/// There you look at what friends share, download it, share files and invite people. If your node is off, this starts it
/// in the background. If you have none yet, the page asks for an invitation. Only this computer reaches the page, and each address lets one browser in.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  neblo open
  neblo open --print                    for a browser of your choice

For a node on a server, run `neblo open --print --port 8040` there, and this on
your own computer; photos and films use the next port:
  ssh -L 8040:127.0.0.1:8040 -L 8041:127.0.0.1:8041 SERVER")]
pub(super) struct Open {
    /// Print the address, and start no browser
    #[arg(long)]
    print: bool,
    /// Port for the page [default: the last one, or a free one]
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1024..))]
    port: Option<u16>,
    /// Let the browser of this user in too, if the node runs as another one, as in a container
    #[arg(long, value_name = "UID", requires = "print")]
    user: Option<u32>,
}

impl Open {
    pub(super) async fn run(self, env: &Env) -> Result<(), Problem> {
        let opened = self.open(env).await;
        if let Err(problem) = &opened
            && !self.print
            && !env.out.json()
            && !env.out.interactive()
        {
            // The desktop may be what has failed.
            let _is_hidden = show_problem(problem);
        }
        opened
    }

    async fn open(&self, env: &Env) -> Result<(), Problem> {
        let client = match env.client() {
            Ok(client) if probe_node(client.data_dir()).await? => client,
            // The page leads to the other circles.
            Err(_) if env.network.is_none() && !self.print && env.data_dirs.list_used().len() > 1 => {
                start_node(env).await?
            }
            Err(problem) if problem.code != Code::NotRunning => return Err(problem),
            _ if env.data_dirs.list_used().is_empty() => return self.welcome(env).await,
            _ => start_node(env).await?,
        };
        let page = client.post("/v1/page", &PageRequest { port: self.port, user: self.user }).await?;
        self.show(env, client.data_dir(), &page)
    }

    async fn welcome(&self, env: &Env) -> Result<(), Problem> {
        if env.out.json() {
            return Err(explain_no_network());
        }
        let welcome = Welcome::new(&env.data_dirs);
        let page = Page::new(welcome.build_router());
        let failed = |error| Problem::failed(format!("cannot open the page: {error}"));
        let (address, folder) = (page.open(self.port).await.map_err(failed)?, tempfile::tempdir().map_err(failed)?);
        if let Some(user) = self.user {
            page.admit_user(user).await;
        }
        self.show(env, folder.path(), &PageAddress { address })?;
        env.out.say("you are in no network yet; join or start one on the page");
        welcome.wait_for_node().await
    }

    /// Leads a browser to the page, through a file in `folder`.
    fn show(&self, env: &Env, folder: &Path, page: &PageAddress) -> Result<(), Problem> {
        if self.print || env.out.json() {
            env.out.data(page, |page| page.address.clone());
            return Ok(());
        }
        let shown = desktop::show(&write_private(folder, ENTRANCE_FILE, &write_entrance(&page.address))?);
        // Without a terminal, the desktop writes messages to its log.
        if !env.out.interactive() {
            return shown
                .map_err(|problem| problem.hint(format!("print the address: {}", env.write_command("open --print"))));
        }
        let lead = if shown.is_ok() { "if no page opens, use this address" } else { "open this address in a browser" };
        env.out.say(format_args!("{lead}: {}", page.address));
        Ok(())
    }
}

fn explain_no_network() -> Problem {
    Problem::new(Code::NotRunning, "you have not joined this network yet")
        .hint("join your friends with `neblo join CODE --background`, or start a network with `neblo new NAME`")
}

async fn start_node(env: &Env) -> Result<Client, Problem> {
    // The user may have left their first network.
    let first = env.data_dirs.list_used().into_iter().next().filter(|_| env.network.is_none());
    let data_dir = &first.map_or_else(|| env.data_dirs.choose_for_node(env.network.as_deref()), Ok)?;
    if !data_dir.join(IDENTITY_FILE).exists() {
        return Err(explain_no_network());
    }
    if probe_node(data_dir).await? {
        return Ok(Client::new(data_dir));
    }
    let args = ["up", "--background", "--network", &read_network(data_dir), "--data-dir"].map(OsString::from);
    // The only output of this command is the address.
    let quiet = Env { data_dirs: env.data_dirs.clone(), network: None, out: Output::discard() };
    background::start(&quiet, data_dir, args.into_iter().chain([data_dir.into()])).await?;
    env.out.say(format_args!("your node runs in the background now; `{}` ends it", env.write_command("stop")));
    let client = Client::new(data_dir);
    env.warn_if_open(&client).await;
    Ok(client)
}

/// Shows a failure on the desktop. A start from the menu has no terminal.
fn show_problem(problem: &Problem) -> Result<(), Problem> {
    let text = format!("NEBLO cannot open its page.\n\n{problem}\n");
    desktop::show(&write_private(&std::env::temp_dir(), PROBLEM_FILE, &text)?)
}

/// Writes a document that leads to `address`. Other users could read that in a browser's command line.
fn write_entrance(address: &str) -> String {
    format!(r#"<!doctype html><title>NEBLO</title><meta http-equiv="refresh" content="0; url={address}">"#)
}

/// Writes a file for a program of the desktop. Only its owner can read it.
fn write_private(folder: &Path, name: &str, text: &str) -> Result<PathBuf, Problem> {
    // A browser from a snap package reads neither the data directory nor `/tmp`.
    let has_snaps = find_home().is_some_and(|home| home.join("snap").is_dir());
    let folder = if has_snaps { desktop::find_download_folder()? } else { folder.to_owned() };
    desktop::create_folder(&folder)?;
    let path = folder.join(name);
    let write = || {
        let mut file = tempfile::NamedTempFile::new_in(&folder)?;
        file.write_all(text.as_bytes())?;
        persist(file, &path, Durability::Lazy)
    };
    write().map_err(|error| Problem::failed(format!("cannot write {}: {error}", path.display())))?;
    Ok(path)
}
