//! `neblo visit`.
//!
//! On Linux, the command first moves into an empty network namespace. The proxy and the browser run there, and only the node's socket
//! leads to a network.

mod browser;
mod chromium;
mod firefox;
mod program;
mod site;

use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};

use clap::Args;
use neblo_client::Node;
use neblo_platform::{namespace::leave_network, process::find_program, signals::Signals};
use serde::Serialize;

use self::{
    browser::Browser,
    program::{Family, Program, find_browser},
    site::Site,
};
use super::{
    Env,
    connect::{choose_data_dir, read_link},
    input::read_input,
};
use crate::{
    frontend::proxy::Proxy,
    problem::{Code, Problem},
};

/// Makes this program only try whether it gets a network namespace.
const NAMESPACE_PROBE: &str = "--probe-network-namespace";
const WITH_NAMESPACE: &str = "this browser has no network, and reaches only that site";
const WITHOUT_NAMESPACE: &str = "warning: this system gives the browser no network namespace, so only its settings keep it to that site; \
    a policy for the browser, or a change of its settings, can show your IP address";
const DISPLAY_HINT: &str = "the browser runs without a network, so it cannot reach an X display that has no file in /tmp/.X11-unix, \
    as with `ssh -X`; run this on the computer's own desktop";

/// Open a friend's web site in a browser that is set up to reach nothing else
///
/// It starts the installed Chromium, Chrome or Edge with a fresh profile, which is deleted when you close the browser. On Linux, it
/// also takes Firefox. The profile's settings let the site load nothing from elsewhere, so it does not learn your IP address.
///
/// Where Linux allows it, the browser also runs without any network. Elsewhere, a policy for the browser can overrule the settings.
/// The command says which of the two holds.
///
/// The site can still read your system, screen, fonts, graphics card and clock. A friend may recognise those. Files that you download,
/// and other programs that you let it open, are not hidden.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  neblo visit neblo-connect:aeah...
  neblo visit neblo-connect:aeah.../photos          begin at this page
  neblo visit -                                     then paste the link
  neblo visit @link.txt --browser firefox")]
pub(super) struct Visit {
    /// Link from `neblo expose` or address of a listener, @FILE to read it from a file, or - for standard input
    #[arg(value_name = "LINK")]
    link: String,
    /// The program of Chromium, Chrome, Edge or Firefox [default: the installed one]
    #[arg(long, value_name = "PROGRAM", env = "NEBLO_BROWSER")]
    browser: Option<PathBuf>,
    /// Go on among fewer than 4 people, which hides little, unless somebody new joins
    #[arg(long)]
    allow_weak: bool,
    #[arg(skip)]
    is_isolated: bool,
}

#[derive(Serialize)]
struct Opened {
    url: String,
    /// Whether the browser runs in an empty network namespace.
    isolated: bool,
}

/// Returns the exit code, if this process is the probe.
pub(super) fn run_as_probe() -> Option<ExitCode> {
    let is_probe = std::env::args_os().nth(1)? == NAMESPACE_PROBE;
    is_probe.then(|| leave_network().map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS))
}

impl Visit {
    /// Moves this process into an empty network namespace, if the system allows that. Call it before any thread starts.
    ///
    /// A child tries it first, because some systems grant a namespace but no right to set it up, and there is no way back.
    pub(super) fn isolate(&mut self) -> Result<(), Problem> {
        let probe =
            find_program().and_then(|program| Command::new(program).arg(NAMESPACE_PROBE).stdin(Stdio::null()).status());
        self.is_isolated = probe.is_ok_and(|status| status.success());
        if self.is_isolated {
            leave_network().map_err(|error| Problem::failed(format!("cannot enter a network namespace: {error}")))?;
        }
        Ok(())
    }

    pub(super) async fn run(self, env: &Env) -> Result<(), Problem> {
        let mut signals =
            Signals::listen().map_err(|error| Problem::failed(format!("cannot wait for signals: {error}")))?;
        let (program, proxy, url) = tokio::select! {
            prepared = self.prepare(env) => prepared?,
            () = signals.wait_for_signal() => return Err(Problem::new(Code::Interrupted, "interrupted")),
        };
        let mut browser = Browser::start(&program, proxy.address, &url)
            .map_err(|error| Problem::failed(format!("cannot start {}: {error}", program.path.display())))?;
        let visiting = async {
            browser.wait_until_started().await?;
            env.out.data(&Opened { url, isolated: self.is_isolated }, |opened| format!("opened {}", opened.url));
            env.out.say(if self.is_isolated { WITH_NAMESPACE } else { WITHOUT_NAMESPACE });
            env.out.say("close the browser to end the visit, which deletes its profile");
            if program.family == Family::Chromium {
                env.out.say("note: it may warn of the flag --host-resolver-rules, which stops the site from asking name servers");
            }
            tokio::select! {
                ended = browser.wait_until_closed() => ended,
                never = proxy.serve() => match never {},
            }
        };
        let ended = tokio::select! {
            biased;
            () = signals.wait_for_signal() => Ok(()),
            ended = visiting => ended.map_err(|problem| match self.is_isolated && is_display_on_network() {
                true => problem.hint(DISPLAY_HINT),
                false => problem,
            }),
        };
        browser.remove().await.and(ended)
    }

    /// Returns the browser's program, a proxy that has reached the service, and the site's URL.
    async fn prepare(&self, env: &Env) -> Result<(Program, Proxy, String), Problem> {
        let Site { service, url } = match self.link == "-" {
            true => read_input(env.out, "paste the link and press Enter", 1).await?.concat().parse()?,
            false => read_link(&self.link)?,
        };
        let services = [service];
        let program = find_browser(self.browser.clone()).await?;
        let node = Node::open(choose_data_dir(env, &services)?).await?.with_weak_anonymity(self.allow_weak);
        let proxy = Proxy::bind(0, &node, &services, env.out).await?;
        env.say_if_slow("looking for the service", proxy.dial_services()).await?;
        Ok((program, proxy.adapt_to_browser(), url))
    }
}

/// Returns whether the screen is an X display without a socket file. A network namespace cuts off TCP and abstract sockets.
fn is_display_on_network() -> bool {
    let display = std::env::var("DISPLAY").unwrap_or_default();
    let Some((host, screen)) = display.rsplit_once(':') else { return false };
    let number = screen.split('.').next().unwrap_or_default();
    !["", "unix"].contains(&host) || !Path::new(&format!("/tmp/.X11-unix/X{number}")).exists()
}
