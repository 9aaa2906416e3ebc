//! `neblo connect`.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use clap::Args;
use neblo_platform::stdio;
use tokio::fs::File;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, split};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::{
    Env,
    data_dir::read_network,
    expose::parse_endpoint,
    input::{read_input, read_text},
};
use crate::{
    formats::codes::{connect::ConnectLink, service::ServiceAddress},
    frontend::{
        api::{Client, ConnectEvent, ConnectRequest, Lines, Pause, cut_off, socket_path},
        output::{STDOUT, check_write},
    },
    problem::{Code, Problem},
    streams::tunnel::Endpoint,
};

/// After the service has closed, the command sends standard input until it pauses for this long.
const LINGER: Duration = Duration::from_secs(1);
/// Bytes forwarded at a time.
const BUFFER: usize = 64 * 1024;
/// Time for the node to report how the connection ended. A service that stops reading could delay it forever.
const REPORT_WITHIN: Duration = Duration::from_secs(10);
/// Least time between two equal warnings. A broken tunnel ends all its streams at once.
const REPEAT_WARNING_AFTER: Duration = Duration::from_secs(1);

/// Make somebody's service available on a local port
///
/// The port stays open until you press Ctrl-C. If a node on the way goes offline, connections pause for some seconds.
///
/// Other users of this computer cannot use the port. Only Linux tells who connects, so elsewhere take unix:/path or `neblo proxy`.
///
/// On a Unix socket, a broken connection looks like a finished one. With -, the exit code tells you which it was.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  neblo connect neblo-connect:aeah...               at a free port
  neblo connect neblo-connect:aeah... 9090          at port 9090
  neblo connect neblo-connect:aeah... -             standard input and output
  neblo connect - 9090                              then paste the link
  neblo connect @link.txt 9090
  ssh -o ProxyCommand='neblo connect @link.txt -' user@any

Give ssh the link in a file, because other users can read its arguments.")]
pub(super) struct Connect {
    /// Link from `neblo expose` or address of a listener, @FILE to read it from a file, or - for standard input
    #[arg(value_name = "LINK")]
    link: String,
    /// Local port (0 picks a free one), unix:/path, or - for standard input and output
    #[arg(value_name = "PORT", default_value = "0")]
    at: String,
    /// Go on among fewer than 4 people, which hides little, unless somebody new joins
    #[arg(long)]
    allow_weak: bool,
    /// What to pause while fewer than 4 people are online [default: auto]
    #[arg(long, value_name = "WHAT", num_args = 0..=1, require_equals = true, default_missing_value = "new-callers")]
    #[arg(conflicts_with = "allow_weak")]
    pause: Option<Pause>,
    /// Let the programs of this user in too, such as a web server
    #[arg(long, value_name = "UID")]
    user: Option<u32>,
}

impl Connect {
    pub(super) async fn run(self, env: &Env) -> Result<(), Problem> {
        let is_open = AtomicBool::new(false);
        tokio::select! {
            done = self.open(env, &is_open) => done,
            _ = tokio::signal::ctrl_c() => {
                if is_open.load(Ordering::Relaxed) {
                    Ok(())
                } else {
                    Err(Problem::new(Code::Interrupted, "interrupted"))
                }
            }
        }
    }

    /// Reads the link once, because a pipe is empty afterwards. If the port came first, swaps the two.
    fn take_link(&mut self) -> Result<ServiceAddress, Problem> {
        let first = read_service(&self.link);
        if first.is_err()
            && let Ok(link) = read_service(&self.at)
        {
            std::mem::swap(&mut self.link, &mut self.at);
            return Ok(link);
        }
        first
    }

    /// Keeps the service open until the node stops. Sets `is_open` once programs can connect to the port.
    async fn open(mut self, env: &Env, is_open: &AtomicBool) -> Result<(), Problem> {
        let service = match self.take_link() {
            Err(_) if self.link == "-" && self.at != "-" => {
                read_input(env.out, "paste the link and press Enter", 1).await?.concat().parse()?
            }
            Err(_) if self.link == "-" => {
                return Err(Problem::usage("only one of the two can be -, because both would read standard input")
                    .hint("save the link in a file: neblo connect @FILE -"));
            }
            service => service?,
        };
        let data_dir = choose_data_dir(env, std::slice::from_ref(&service))?;
        let link = service.to_link(&read_network(&data_dir));
        let is_pipe = self.at == "-";
        if is_pipe && env.out.json() {
            return Err(Problem::usage(
                "--json does not work with -, because the service's data goes to standard output",
            )
            .hint("leave out --json"));
        }
        let at = if is_pipe { private_socket(&data_dir) } else { parse_endpoint(&self.at)? };
        let request = ConnectRequest {
            link: link.to_string(),
            at: at.to_string(),
            allow_weak: self.allow_weak,
            once: is_pipe,
            pause: self.pause,
            user: self.user,
        };
        let mut events = Client::new(data_dir).lines("/v1/connect", &request).await?;
        let mut next = env.say_if_slow("looking for the service", events.next()).await?;
        let (mut last_warning, mut warned_at) = (String::new(), Instant::now());
        while let Some(event) = next {
            match event {
                ConnectEvent::Warning { message } => env.out.say(format_args!("warning: {message}")),
                ConnectEvent::Listening { .. } if is_pipe => {
                    if !pipe(&at).await? {
                        return Ok(());
                    }
                    // The socket closes normally even if the connection broke, so ask the node.
                    return timeout(REPORT_WITHIN, wait_for_end(&mut events)).await.unwrap_or_else(|_| {
                        Err(Problem::new(Code::Unreachable, "the service did not read everything")
                            .hint("check the service, then try again"))
                    });
                }
                ConnectEvent::Listening { ref at } => {
                    is_open.store(true, Ordering::Relaxed);
                    env.out.data(&event, |_| format!("connected: {at}"));
                    if let Some(port) = at.parse::<Endpoint>().ok().and_then(|at| at.port()) {
                        env.out.say(describe_browsing(at, port, &link));
                    }
                }
                ConnectEvent::Failed(problem) => {
                    let warning = format!("warning: {problem}");
                    if warning != last_warning || warned_at.elapsed() >= REPEAT_WARNING_AFTER {
                        env.out.say(&warning);
                        (last_warning, warned_at) = (warning, Instant::now());
                    }
                }
                ConnectEvent::Error(problem) => return Err(problem),
            }
            next = events.next().await?;
        }
        Err(cut_off())
    }
}

/// Names an origin of this service alone, and warns of what a web site can learn.
fn describe_browsing(at: &str, port: u16, link: &ConnectLink) -> String {
    // Browsers keep cookies by host, whatever the port. All visitors send the same name, so it does not tell them apart.
    let name = hex::encode(blake3::derive_key("neblo 1 service host", &link.key).get(..8).unwrap_or_default());
    let is_shared =
        at.parse::<std::net::SocketAddr>().is_ok_and(|at| at.ip().to_canonical() == std::net::Ipv4Addr::LOCALHOST);
    let host = if is_shared { format!("{name}.localhost:{port}") } else { at.to_owned() };
    let for_safari = match is_shared && neblo_platform::SYSTEM == neblo_platform::System::MacOs {
        true => format!(
            "\n  Safari may not know that name: use another browser, or http://127.0.0.1:{port}/ in a private window"
        ),
        false => String::new(),
    };
    format!(
        "note: a web site can tell its owner your IP address, for example through one image; `neblo visit` prevents that\n  \
         to accept that instead, open http://{host}/ in a private window; at 127.0.0.1 it would get the cookies of your other programs{for_safari}"
    )
}

/// Parses a link or address, or reads it from FILE for `@FILE`. Other users of the machine can see a command's arguments.
pub(super) fn read_service(text: &str) -> Result<ServiceAddress, Problem> {
    read_link(text)
}

/// Does the same for any form of a link.
pub(super) fn read_link<T: std::str::FromStr<Err = Problem>>(text: &str) -> Result<T, Problem> {
    let Some(path) = text.strip_prefix('@') else { return text.parse() };
    let content = std::fs::File::open(path).and_then(|file| read_text(io::Read::take(file, 4096)));
    let content = content.map_err(|error| {
        Problem::usage(format!("cannot read {path}: {error}")).hint("name a file with the link from `neblo expose`")
    })?;
    content.parse()
}

/// Returns the data directory of the network that the links name. Addresses name none.
pub(super) fn choose_data_dir(env: &Env, services: &[ServiceAddress]) -> Result<PathBuf, Problem> {
    let mut networks = services.iter().filter_map(|service| service.network.as_deref());
    let first = networks.next();
    if networks.any(|other| Some(other) != first) {
        return Err(Problem::usage("the links belong to different networks").hint("start one proxy for each"));
    }
    env.data_dirs.choose_for_command(first.or(env.network.as_deref()))
}

/// Waits for the node's report. Fails if the connection broke.
async fn wait_for_end(events: &mut Lines<ConnectEvent>) -> Result<(), Problem> {
    while let Some(event) = events.next().await? {
        if let ConnectEvent::Failed(problem) | ConnectEvent::Error(problem) = event {
            return Err(problem);
        }
    }
    Ok(())
}

/// Chooses a socket next to the node's own, in a folder that only its owner can open.
fn private_socket(data_dir: &Path) -> Endpoint {
    Endpoint::Unix(socket_path(data_dir).with_file_name(format!("{:08x}", rand::random::<u32>())))
}

/// Forwards standard input and output. Returns whether somebody still reads the output.
async fn pipe(at: &Endpoint) -> Result<bool, Problem> {
    let service = at.connect().await.map_err(explain_break)?;
    let input = stdio::open(&io::stdin()).map_err(explain_input)?;
    let output =
        stdio::open(&io::stdout()).map_err(|error| Problem::failed(format!("cannot write to {STDOUT}: {error}")))?;
    forward(service, File::from_std(input), File::from_std(output)).await
}

fn explain_break(error: io::Error) -> Problem {
    Problem::new(Code::Unreachable, format!("the connection broke: {error}"))
}

fn explain_input(error: io::Error) -> Problem {
    Problem::failed(format!("cannot read standard input: {error}"))
}

/// Forwards `input` to the service and its data to `output`, until both have closed or `output` has no reader. Returns
/// whether it still has one.
async fn forward(
    service: impl AsyncRead + AsyncWrite,
    input: impl AsyncRead + Unpin,
    output: impl AsyncWrite + Unpin,
) -> Result<bool, Problem> {
    let (from_service, to_service) = split(service);
    let service_ended = CancellationToken::new();
    let send = async { send(input, to_service, &service_ended).await.map_err(Some) };
    let receive = async {
        match receive(from_service, output, &service_ended).await {
            Ok(true) => Ok(()),
            // This ends both directions without an error.
            Ok(false) => Err(None),
            Err(problem) => Err(Some(problem)),
        }
    };
    match tokio::try_join!(send, receive) {
        Ok(_) => Ok(true),
        Err(problem) => problem.map_or(Ok(false), Err),
    }
}

/// Forwards `input` until it ends. A terminal never does, so once the service has closed, a pause of `input` is enough.
///
/// A slow path does not count as a pause, or data could get lost.
async fn send(
    mut input: impl AsyncRead + Unpin,
    mut service: impl AsyncWrite + Unpin,
    service_ended: &CancellationToken,
) -> Result<(), Problem> {
    let mut buffer = vec![0; BUFFER];
    loop {
        let pause = async {
            service_ended.cancelled().await;
            sleep(LINGER).await;
        };
        let read = tokio::select! {
            biased;
            read = input.read(&mut buffer) => read.map_err(explain_input)?,
            () = pause => return Ok(()),
        };
        let written = match read {
            0 => service.shutdown().await,
            _ => service.write_all(buffer.get(..read).unwrap_or_default()).await,
        };
        // The service may stop reading and still send. The node reports whether the connection broke.
        if read == 0 || written.is_err() {
            return Ok(());
        }
    }
}

/// Forwards the service's data until the service closes or `output` has no reader. Returns whether it still has one.
async fn receive(
    mut service: impl AsyncRead + Unpin,
    mut output: impl AsyncWrite + Unpin,
    service_ended: &CancellationToken,
) -> Result<bool, Problem> {
    let mut buffer = vec![0; BUFFER];
    loop {
        // A broken connection may look like a finished one. The node reports which it was.
        let read = service.read(&mut buffer).await.unwrap_or(0);
        if read == 0 {
            service_ended.cancel();
            return Ok(true);
        }
        let written =
            async { output.write_all(buffer.get(..read).unwrap_or_default()).await.and(output.flush().await) };
        if !check_write(written.await, STDOUT)? {
            return Ok(false);
        }
    }
}

#[cfg(test)]
mod tests {
    #[cfg(unix)]
    use std::{io::Write, os::fd::AsRawFd};

    use super::*;

    #[test]
    fn a_link_may_stand_in_a_file() {
        let link = ConnectLink { network: "home".into(), key: [3; 32], password: [7; 16] };
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("link.txt");
        std::fs::write(&path, format!("{link}\n")).unwrap();
        let named = format!("@{}", path.display());
        assert!(
            read_service(&named).unwrap() == link.clone().into()
                && read_service(&link.to_string()).unwrap() == link.into()
        );
        assert_eq!(read_service(&format!("{named}.old")).unwrap_err().code, Code::Usage);
    }

    #[cfg(unix)]
    #[test]
    fn a_link_may_come_from_a_pipe_before_or_after_the_port() {
        let expected = ConnectLink { network: "home".into(), key: [3; 32], password: [7; 16] };
        for is_first in [true, false] {
            let (reader, mut writer) = io::pipe().unwrap();
            writer.write_all(expected.to_string().as_bytes()).unwrap();
            drop(writer);
            let (pipe, port) = (format!("@/dev/fd/{}", reader.as_raw_fd()), "9090".to_owned());
            let (link, at) = if is_first { (pipe, port) } else { (port, pipe) };
            let mut connect = Connect { link, at, allow_weak: false, pause: None, user: None };
            assert!(connect.take_link().unwrap() == expected.clone().into());
            assert_eq!(connect.at, "9090");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_service_that_ends_first_and_reads_late_gets_everything() {
        let (here, mut service) = tokio::io::duplex(64);
        let input = vec![7u8; 10_000];
        let listen = async {
            service.shutdown().await.unwrap();
            sleep(2 * LINGER).await;
            let mut data = Vec::new();
            service.read_to_end(&mut data).await.unwrap();
            data
        };
        let (result, data) = tokio::join!(forward(here, &input[..], tokio::io::sink()), listen);
        assert!(result.unwrap());
        assert!(data == input);
    }

    #[tokio::test]
    async fn without_a_reader_the_command_ends_although_its_input_does_not() {
        let (here, mut service) = tokio::io::duplex(64);
        let (_terminal, input) = tokio::io::duplex(64);
        let (output, reader) = tokio::io::duplex(64);
        drop(reader);
        service.write_all(b"hello").await.unwrap();
        assert!(!forward(here, input, output).await.unwrap());
    }
}
