//! `neblo proxy`.

use clap::Args;
use neblo_client::Node;
use neblo_platform::shell::END_OF_INPUT;
use serde::Serialize;

use super::{
    Env,
    connect::{choose_data_dir, read_service},
    input::read_input,
};
use crate::{formats::codes::service::ServiceAddress, frontend::proxy, problem::Problem};

/// The node lets one program dial so many connections.
const MAX_SERVICES: usize = 64;
/// Each covers only the URLs of its scheme, and a site may redirect to any scheme.
const PROXY_VARIABLES: [&str; 5] = ["http_proxy", "https_proxy", "ftp_proxy", "ftps_proxy", "all_proxy"];

/// Let unchanged programs use services, through a proxy that leads nowhere else
///
/// The proxy speaks SOCKS5 and HTTP on 127.0.0.1, until you press Ctrl-C. Each service gets a host name, and any port of that
/// name leads to it. The proxy never resolves a name or dials an IP address. Other users of this computer cannot use it.
///
/// A proxy alone does not hide a browser's address. Use `neblo visit` for web sites.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  neblo proxy neblo-connect:aeah... --port 1080
  curl --noproxy '' -x socks5h://127.0.0.1:1080 http://HOST/
  no_proxy= git -c http.proxy=socks5h://127.0.0.1:1080 clone http://HOST/a.git
  P=http://127.0.0.1:1080; http_proxy=$P https_proxy=$P ftp_proxy=$P \\
    ftps_proxy=$P all_proxy=$P no_proxy= NO_PROXY= wget http://HOST/

Give other programs all variables of the last line. Without one of them, a
site can redirect you past the proxy, and see your address.

ssh needs no proxy:
  ssh -o ProxyCommand='neblo connect @link.txt - --pause=all-traffic' user@any")]
pub(super) struct Proxy {
    /// Links from `neblo expose` or addresses of listeners; @FILE reads one from a file, and - reads them from standard input
    #[arg(value_name = "LINK", required = true)]
    links: Vec<String>,
    /// Local port; 0 picks a free one
    #[arg(long, default_value_t = 0)]
    port: u16,
    /// Go on among fewer than 4 people, which hides little, unless somebody new joins
    #[arg(long)]
    allow_weak: bool,
}

#[derive(Serialize)]
struct Started {
    /// With `socks5h`, a program leaves the host's name to the proxy.
    proxy: String,
    http_proxy: String,
    /// In the order of the links.
    hosts: Vec<String>,
}

impl Proxy {
    pub(super) async fn run(self, env: &Env) -> Result<(), Problem> {
        let links = match self.links == ["-"] {
            true => {
                read_input(env.out, &format!("paste one link a line, then press {END_OF_INPUT}"), usize::MAX).await?
            }
            false => self.links,
        };
        if links.len() > MAX_SERVICES {
            return Err(
                Problem::usage(format!("a proxy leads to {MAX_SERVICES} services at most")).hint("start a second one")
            );
        }
        let services = links.iter().map(|text| read_service(text)).collect::<Result<Vec<_>, _>>()?;
        let node = Node::open(choose_data_dir(env, &services)?).await?.with_weak_anonymity(self.allow_weak);
        let proxy = proxy::Proxy::bind(self.port, &node, &services, env.out).await?;
        let started = Started {
            proxy: proxy.to_url("socks5h"),
            http_proxy: proxy.to_url("http"),
            hosts: services.iter().map(ServiceAddress::to_host_name).collect(),
        };
        env.out.data(&started, |it| format!("proxy: {}\nhost:  {}", it.proxy, it.hosts.join("\nhost:  ")));
        if let Some(host) = started.hosts.first().filter(|_| !env.out.json()) {
            let variables = PROXY_VARIABLES.map(|name| format!("{name}={}", started.http_proxy)).join(" ");
            env.out.say(format_args!("most programs need all of these: {variables} no_proxy= NO_PROXY="));
            env.out.say(format_args!("try: curl --noproxy '' -x {} http://{host}/", started.proxy));
        }
        if ["no_proxy", "NO_PROXY"].into_iter().any(|name| std::env::var(name).is_ok_and(|hosts| !hosts.is_empty())) {
            env.out.say(
                "warning: programs skip this proxy for the hosts in your NO_PROXY; run them with no_proxy= NO_PROXY=",
            );
        }
        tokio::select! {
            never = proxy.serve() => match never {},
            _ = tokio::signal::ctrl_c() => Ok(()),
        }
    }
}
