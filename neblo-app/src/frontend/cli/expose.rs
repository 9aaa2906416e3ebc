//! `neblo expose`.

use std::net::IpAddr;
use std::path::Path;

use clap::Args;
use neblo_platform::socket::IS_UNIX_SOCKET;

use super::{Env, absolute};
use crate::{
    frontend::api::{Client, ExposeRequest, Exposed, ListedExposure, Pause, UnexposeRequest},
    problem::Problem,
    streams::tunnel::Endpoint,
};

/// Let others use a local port, and print its link
///
/// This works for a web site, ssh, git, a game server, or anything else that accepts TCP connections. Neither side
/// sees the other's address. Only people with the link get in, and they can reach only this port. Up to 200 of them can
/// use it at once.
///
/// The service itself can tell who you are. Many web apps show your computer's name or your home folder.
///
/// A caller sees when the service is off, and who is online. So it is hidden only until its computer first goes off alone.
/// With fewer than 4 people online, it takes no new caller, unless you trust them all.
///
/// The command returns once others can find the service. The link also works after a restart. To stop, run `neblo
/// unpublish PORT`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  neblo expose 8080                    others run: neblo visit LINK
  neblo expose 22                      others run: neblo connect LINK 2222
  neblo expose --to unix:/run/app.sock")]
pub(super) struct Expose {
    /// Local port
    #[arg(value_name = "PORT", required_unless_present = "to", conflicts_with = "to")]
    port: Option<String>,
    /// Another local address: unix:/path, or an IP address with a port
    #[arg(long, value_name = "ADDRESS")]
    to: Option<String>,
    /// Go on among fewer than 4 people, which hides little, unless somebody new joins
    #[arg(long)]
    allow_weak: bool,
    /// What to pause while fewer than 4 people are online; this setting is saved [default: auto]
    #[arg(long, value_name = "WHAT", num_args = 0..=1, require_equals = true, default_missing_value = "new-callers")]
    #[arg(conflicts_with = "allow_weak")]
    pause: Option<Pause>,
}

impl Expose {
    pub(super) async fn run(self, env: &Env) -> Result<(), Problem> {
        let to = parse_endpoint(&self.to.or(self.port).unwrap_or_default())?;
        let options = ExposeRequest { to: to.to_string(), allow_weak: self.allow_weak, pause: self.pause };
        // No consent lifts a chosen pause, so nobody is asked for one.
        let is_decided = self.allow_weak || self.pause.is_some_and(Pause::is_chosen);
        let client = env.client_to_share(is_decided).await?;
        let listed: ListedExposure =
            env.say_if_slow("waiting until others can find the service", client.post("/v1/expose", &options)).await?;
        if let Some(message) = &listed.exposed.warning {
            env.out.say(format_args!("warning: {message}"));
        }
        env.out.say("warning: the service itself can tell who you are; many web apps show your computer's name or your home folder, so look before you send the link");
        env.out.data(&listed, |listed| listed.exposed.link.clone());
        if !env.out.json() {
            let host = &listed.host;
            env.out.say("for a web site, your friend runs: neblo visit LINK");
            env.out.say(format_args!("  visitors send this host name, which some sites must be told: {host}"));
            env.out.say("for any other service, your friend runs: neblo connect LINK 9090");
        }
        if listed.is_unused {
            env.out.say(format_args!("note: nothing is listening at {to} yet"));
        }
        Ok(())
    }
}

/// Parses a local address. A relative path of a socket becomes absolute, because the node runs in another directory.
pub(super) fn parse_endpoint(text: &str) -> Result<Endpoint, Problem> {
    match text.strip_prefix("unix:").map(Path::new) {
        Some(_) if !IS_UNIX_SOCKET => Err(Problem::usage("NEBLO has no Unix sockets on Windows").hint("name a port")),
        Some(path) if path.starts_with("~") => {
            Err(Problem::usage(format!("your shell does not expand ~ in {text}")).hint("write $HOME instead"))
        }
        Some(path) if path.is_relative() && !path.as_os_str().is_empty() => Ok(Endpoint::Unix(absolute(path)?.into())),
        _ => Ok(text.parse()?),
    }
}

/// Describes an exposed address for `neblo list`.
pub(super) fn describe(exposed: &Exposed) -> String {
    let state = if exposed.offered { "exposed" } else { "announcing" };
    let reason = exposed.reason.as_deref().map(|reason| format!("\n  {reason}")).unwrap_or_default();
    let connections = match exposed.connections {
        0 => String::new(),
        1 => ", 1 connection".to_owned(),
        count => format!(", {count} connections"),
    };
    format!("{state:<23}{}{connections}\n  {}{reason}", exposed.to, exposed.link)
}

/// Stops exposing the address that a user typed. Returns false if the node does not expose it.
pub(super) async fn stop_typed(env: &Env, client: &Client, text: &str) -> Result<bool, Problem> {
    let Ok(typed) = parse_endpoint(text) else { return Ok(false) };
    let all: Vec<Exposed> = client.get("/v1/exposed").await?;
    let (meant, others) = select(&typed, all);
    if meant.is_empty() {
        return Ok(false);
    }
    for exposed in meant {
        stop(env, client, exposed.link).await?;
    }
    for exposed in others {
        env.out.say(format_args!("note: {} is still exposed", exposed.to));
    }
    Ok(true)
}

/// Selects the exposed addresses that a typed one means, and all others with the same port.
///
/// A port alone means every address by which this machine reaches itself. Otherwise, another link could leave the port open.
fn select(typed: &Endpoint, all: Vec<Exposed>) -> (Vec<Exposed>, Vec<Exposed>) {
    let is_local = |ip: IpAddr| ip.is_unspecified() || ip.to_canonical().is_loopback();
    let (mut meant, mut others) = (Vec::new(), Vec::new());
    for exposed in all {
        let Ok(to) = exposed.to.parse::<Endpoint>() else { continue };
        let has_same_port = to.port().is_some() && to.port() == typed.port();
        match (typed, &to) {
            (Endpoint::Localhost(_), Endpoint::Tcp(at)) if has_same_port && is_local(at.ip()) => meant.push(exposed),
            _ if to == *typed => meant.push(exposed),
            _ if has_same_port => others.push(exposed),
            _ => {}
        }
    }
    (meant, others)
}

/// Stops exposing the address of a link.
pub(super) async fn stop(env: &Env, client: &Client, link: String) -> Result<(), Problem> {
    let exposed: Exposed = client.post("/v1/unexpose", &UnexposeRequest { link }).await?;
    env.out.data(&exposed, |exposed| format!("no longer exposed: {}", exposed.to));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_alone_means_every_local_address_with_it() {
        let exposed = |to: &str| Exposed {
            link: String::new(),
            to: to.into(),
            offered: true,
            reason: None,
            connections: 0,
            warning: None,
        };
        let selected = |text: &str| {
            let all = [
                "127.0.0.1:80",
                "localhost:80",
                "[::1]:80",
                "0.0.0.0:80",
                "192.168.1.9:80",
                "localhost:8080",
                "unix:/80",
            ];
            let (meant, others) = select(&parse_endpoint(text).unwrap(), all.map(exposed).into());
            [meant, others].map(|all| all.into_iter().map(|exposed| exposed.to).collect::<Vec<_>>().join(" "))
        };
        assert_eq!(selected("80"), ["127.0.0.1:80 localhost:80 [::1]:80 0.0.0.0:80", "192.168.1.9:80"]);
        assert_eq!(selected("[::1]:80"), ["[::1]:80", "127.0.0.1:80 localhost:80 0.0.0.0:80 192.168.1.9:80"]);
        assert_eq!(selected("8080"), ["localhost:8080", ""]);
        assert_eq!(selected("unix:/80"), ["unix:/80", ""]);
        assert_eq!(selected("9090"), ["", ""]);
    }

    #[test]
    fn a_socket_may_be_named_from_the_current_directory() {
        let here = std::env::current_dir().unwrap();
        assert_eq!(parse_endpoint("unix:app.sock").unwrap(), Endpoint::Unix(here.join("app.sock")));
        assert_eq!(parse_endpoint("8080").unwrap(), Endpoint::Localhost(8080));
        for wrong in ["unix:", "unix:~/app.sock", "app.sock"] {
            parse_endpoint(wrong).unwrap_err();
        }
    }
}
