//! A private Tor network on 127.0.0.1. Its nodes know no other authorities, so they never contact the public network.

use std::fs::{self, File};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};
use tokio::time::{sleep, timeout};

const AUTHORITIES: usize = 3;
/// Relays besides the authorities. With fewer, one relay could be in a circuit twice.
const RELAYS: usize = 7;
/// Time until the onion service answers.
const READY_WITHIN: Duration = Duration::from_secs(300);
/// Time for one try to reach it.
const TRY_FOR: Duration = Duration::from_secs(30);

const COMMON: &str = "\
TestingTorNetwork 1
AssumeReachable 1
ShutdownWaitLength 0
TestingDirAuthVoteGuard *
TestingDirAuthVoteHSDir *
";

const AUTHORITY: &str = "\
AuthoritativeDirectory 1
V3AuthoritativeDirectory 1
ContactInfo benchmark@example.org
V3AuthVotingInterval 20
V3AuthVoteDelay 4
V3AuthDistDelay 4
TestingV3AuthInitialVotingInterval 20
TestingV3AuthInitialVoteDelay 4
TestingV3AuthInitialDistDelay 4
";

/// A Tor network with one onion service and one client. Dropping it stops all nodes.
#[derive(Debug)]
pub(super) struct TorNetwork {
    dir: PathBuf,
    nodes: Vec<Child>,
    /// The settings that name the authorities.
    authorities: String,
    socks: u16,
    onion: String,
}

impl TorNetwork {
    /// Starts all nodes and waits until the onion service answers. It leads to the local `port`.
    pub(super) async fn start(dir: &Path, port: u16) -> anyhow::Result<Self> {
        let ports = find_free_ports(2 * AUTHORITIES + RELAYS + 1)?;
        let (socks, ports) = ports.split_first().context("no port")?;
        let (authority_ports, relay_ports) = ports.split_at(2 * AUTHORITIES);
        let (authorities, onion) = (String::new(), String::new());
        let mut network = Self { dir: dir.to_owned(), nodes: Vec::new(), authorities, socks: *socks, onion };
        for (number, ports) in authority_ports.chunks(2).enumerate() {
            let name = format!("authority{number}");
            network.authorities += &create_authority(&dir.join(&name), &name, ports).await?;
        }
        for (number, ports) in authority_ports.chunks(2).enumerate() {
            let settings = format!("{AUTHORITY}DirPort 127.0.0.1:{}\n{}", ports[1], describe_relay(ports[0]));
            network.start_node(&format!("authority{number}"), &settings)?;
        }
        for (number, port) in relay_ports.iter().enumerate() {
            network.start_node(&format!("relay{number}"), &describe_relay(*port))?;
        }
        network.start_node("client", &format!("SocksPort 127.0.0.1:{socks}\n"))?;
        let service = dir.join("service/onion");
        let settings =
            format!("SocksPort 0\nHiddenServiceDir {}\nHiddenServicePort 80 127.0.0.1:{port}\n", service.display());
        network.start_node("service", &settings)?;
        network.wait_ready(&service.join("hostname")).await?;
        Ok(network)
    }

    fn start_node(&mut self, name: &str, settings: &str) -> anyhow::Result<()> {
        let dir = self.dir.join(name);
        create_private(&dir)?;
        let own = format!("Nickname {name}\nDataDirectory {}\n", dir.display());
        // The node ends with this process, even if that is killed.
        let owner = format!("__OwningControllerProcess {}\n", std::process::id());
        fs::write(dir.join("torrc"), [COMMON, &self.authorities, &own, &owner, settings].concat())?;
        let mut command = Command::new("tor");
        command.arg("-f").arg(dir.join("torrc")).stdin(Stdio::null()).stdout(File::create(dir.join("log"))?);
        self.nodes.push(command.kill_on_drop(true).spawn()?);
        Ok(())
    }

    async fn wait_ready(&mut self, hostname: &Path) -> anyhow::Result<()> {
        let by = Instant::now() + READY_WITHIN;
        loop {
            self.onion = fs::read_to_string(hostname).unwrap_or_default().trim().to_owned();
            if !self.onion.is_empty() && matches!(timeout(TRY_FOR, self.connect("ready")).await, Ok(Ok(_))) {
                return Ok(());
            }
            let has_ended = self.nodes.iter_mut().any(|node| !matches!(node.try_wait(), Ok(None)));
            if has_ended || Instant::now() > by {
                bail!("the Tor network does not work:\n{}", self.read_warnings()?);
            }
            sleep(Duration::from_secs(1)).await;
        }
    }

    /// Returns the warnings in all logs.
    fn read_warnings(&self) -> anyhow::Result<String> {
        let mut warnings = String::new();
        for entry in fs::read_dir(&self.dir)? {
            let log = entry?.path().join("log");
            let lines = fs::read_to_string(&log)?;
            for line in lines.lines().filter(|line| line.contains("[warn]") || line.contains("[err]")) {
                warnings += &format!("{}: {line}\n", log.display());
            }
        }
        Ok(warnings)
    }

    /// Connects to the onion service. The client opens a circuit for each new `user`.
    pub(super) async fn connect(&self, user: &str) -> anyhow::Result<TcpStream> {
        let mut stream = TcpStream::connect(("127.0.0.1", self.socks)).await?;
        let with_length = |text: &str| anyhow::Ok([&[u8::try_from(text.len())?][..], text.as_bytes()].concat());
        let (user, host) = (with_length(user)?, with_length(&self.onion)?);
        // SOCKS 5 (RFC 1928): the method, the user with a password (RFC 1929), and the address with port 80.
        exchange::<2>(&mut stream, &[5, 1, 2], 2).await?;
        exchange::<2>(&mut stream, &[&[1_u8][..], &user, &user].concat(), 0).await?;
        exchange::<10>(&mut stream, &[&[5_u8, 1, 0, 3][..], &host, &[0, 80]].concat(), 0).await?;
        Ok(stream)
    }
}

/// Sends a SOCKS message, and reads a reply of `N` bytes whose second one must be `expected`.
async fn exchange<const N: usize>(stream: &mut TcpStream, message: &[u8], expected: u8) -> anyhow::Result<()> {
    stream.write_all(message).await?;
    let mut reply = [0; N];
    stream.read_exact(&mut reply).await?;
    ensure!(reply[1] == expected, "the Tor client refuses: {reply:?}");
    Ok(())
}

/// Returns different ports that are free now.
fn find_free_ports(count: usize) -> anyhow::Result<Vec<u16>> {
    let listeners: Vec<_> = (0..count).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<Result<_, _>>()?;
    listeners.iter().map(|listener| Ok(listener.local_addr()?.port())).collect()
}

fn describe_relay(port: u16) -> String {
    format!("SocksPort 0\nAddress 127.0.0.1\nORPort 127.0.0.1:{port}\nExitRelay 0\n")
}

/// Creates a folder for keys. Tor accepts no other permissions.
fn create_private(dir: &Path) -> anyhow::Result<()> {
    fs::create_dir_all(dir)?;
    Ok(neblo_platform::rights::make_folder_private(dir)?)
}

/// Creates the keys of an authority, and returns the setting that names it to others.
async fn create_authority(dir: &Path, name: &str, ports: &[u16]) -> anyhow::Result<String> {
    let keys = dir.join("keys");
    create_private(&keys)?;
    fs::write(dir.join("passphrase"), "benchmark\n")?;
    let (or_port, address) = (ports[0], format!("127.0.0.1:{}", ports[1]));
    let mut certify = Command::new("tor-gencert");
    certify.args(["--create-identity-key", "--passphrase-fd", "0", "-m", "1", "-a", &address]);
    certify.arg("-i").arg(keys.join("authority_identity_key")).arg("-s").arg(keys.join("authority_signing_key"));
    certify.arg("-c").arg(keys.join("authority_certificate")).stdin(File::open(dir.join("passphrase"))?);
    run(&mut certify).await?;
    let certificate = fs::read_to_string(keys.join("authority_certificate"))?;
    let identity = certificate.lines().find_map(|line| line.strip_prefix("fingerprint ")).context("no fingerprint")?;

    let mut list = Command::new("tor");
    list.args(["--ignore-missing-torrc", "-f"]).arg(dir.join("torrc"));
    list.args(["--list-fingerprint", "--orport", "1", "--datadirectory"]).arg(dir);
    let listed = run(&mut list).await?;
    // The last line has a name and ten groups of digits.
    let fingerprint: String = listed.lines().last().unwrap_or_default().split_whitespace().skip(1).collect();
    Ok(format!("DirAuthority {name} orport={or_port} v3ident={identity} {address} {fingerprint}\n"))
}

/// Runs a command to its end and returns its output.
async fn run(command: &mut Command) -> anyhow::Result<String> {
    let output = command.output().await.context("cannot run Tor: install Debian's package `tor`")?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    ensure!(output.status.success(), "{command:?}: {text}{}", String::from_utf8_lossy(&output.stderr));
    Ok(text)
}
