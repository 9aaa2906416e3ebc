//! `neblo status`.

use std::time::Duration;

use clap::Args;
use libp2p::Multiaddr;
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::{Env, crash::Crash};
use crate::{
    formats::{
        codes::address::Reach,
        units::{describe_time, human},
    },
    frontend::{
        api::{self, Observer, ObserverRole, Privacy, Reached, Role, Unmasked},
        foreground::{
            circle_notices,
            readiness::{describe_circle, explain_wait},
        },
    },
    model::{AddressUse, MissingConsent, Preferences, RelayLimit, RelayLimitReason},
    problem::{Code, Problem},
    storage::traces::list_examples,
};

/// Time that a node may take to start before the command says that none runs.
const STARTS_WITHIN: Duration = Duration::from_secs(2);

/// Show how your node is doing
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  neblo status
  neblo status --details
  neblo status --wait-ready            wait up to 60 s until it can publish
  neblo status --wait-ready 20 --json | jq .anonymity_set

With --wait-ready, the exit code is 5 if the node is not ready in time.")]
pub(super) struct Status {
    /// Wait until the node is on the ring and its paths are ready
    #[arg(long, value_name = "SECONDS", num_args = 0..=1, default_missing_value = "60", value_parser = super::search::parse_seconds)]
    wait_ready: Option<f64>,
    /// Also show addresses, the ring, paths and counts
    #[arg(long)]
    details: bool,
}

/// The node's status, with its last crash.
#[derive(Serialize)]
struct Report<'a> {
    #[serde(flatten)]
    status: &'a api::Status,
    #[serde(skip_serializing_if = "Option::is_none")]
    last_crash: Option<Crash>,
}

impl Status {
    pub(super) async fn run(self, env: &Env) -> Result<(), Problem> {
        let begun = Instant::now();
        let deadline = self.wait_ready.map(|seconds| begun + Duration::from_secs_f64(seconds));
        let mut has_explained = false;
        let told = loop {
            // Another node may start during the wait, so the client is chosen each time.
            let status = match env.client() {
                Ok(client) => client.get::<api::Status>("/v1/status").await,
                Err(problem) => Err(problem),
            };
            match (&status, deadline) {
                (Ok(told), Some(deadline)) if !told.ready && Instant::now() < deadline => {}
                // The node may be starting.
                (Err(problem), Some(deadline)) if problem.code == Code::NotRunning && Instant::now() < deadline => {
                    if !has_explained && begun.elapsed() > STARTS_WITHIN {
                        has_explained = true;
                        env.out.say(format_args!("{problem}\nwaiting for it"));
                    }
                }
                _ => break status?,
            }
            sleep(Duration::from_millis(100)).await;
        };
        let last_crash = env.client().ok().and_then(|client| Crash::read_recent(client.data_dir()));
        env.out.data(&Report { status: &told, last_crash }, |Report { status, last_crash }| {
            let mut text = if self.details { describe_details(status) } else { describe(status) };
            text.extend(last_crash.iter().map(|crash| format!("\nrestarted   {}", crash.describe())));
            text
        });
        if self.wait_ready.is_some() && !told.ready {
            return Err(explain_wait(&told));
        }
        Ok(())
    }
}

fn describe_relay_limit(limit: Option<RelayLimit>) -> String {
    let Some(RelayLimit { rate, reason, line_speed }) = limit else {
        return "\nrelay limit none: your line is not measured yet, or too fast to measure".to_owned();
    };
    let speed = human(line_speed.unwrap_or_default());
    let why = match reason {
        RelayLimitReason::Setting => "you have set limits.relayed_rate".to_owned(),
        RelayLimitReason::Measured => format!("your line was measured at {speed}/s"),
        RelayLimitReason::Grown => format!("your line has carried {speed}/s, which is more than was measured"),
        RelayLimitReason::Busy => format!("other traffic fills your line of {speed}/s"),
    };
    format!("\nrelay limit {}/s, because {why}", human(rate))
}

/// Describes the node to its user: who is here, how private it is, and what to do.
fn describe(status: &api::Status) -> String {
    let state = if status.ready {
        format!("READY: {}", describe_circle(status))
    } else {
        format!("NOT READY: {}", explain_wait(status))
    };
    let network = status.circle.as_ref().map_or(&status.network, |circle| &circle.title);
    let mut text =
        format!("{state}\nnetwork     {network}{}\nsharing     {}", describe_openness(status), count_shared(status));
    if let count @ 1.. = status.unreadable_publications {
        text.push_str(&format!(
            "\n            {count} held back, because saved choices cannot be read; next: neblo list"
        ));
    }
    text.push_str(&describe_waits(status));
    if let Some(privacy) = describe_privacy(status) {
        text.push_str(&format!("\nprivacy     {privacy}"));
    }
    text.extend(status.observers.iter().map(|observer| describe_observer(observer, status)));
    text.extend(status.next_batch.map(describe_batch));
    text.push_str(&describe_trust(status));
    text.extend(status.missing_consent.and_then(describe_ongoing));
    text.push_str(&describe_settings(status, false));
    let is_said = status
        .reachability
        .to_do
        .as_ref()
        .zip(status.next_step.as_ref())
        .is_some_and(|(to_do, next)| to_do.contains(next));
    // While everything works, an open port is no task. `neblo invite` names it to those who need it.
    text.push_str(&format!("\n{}", describe_reachability(status, !status.ready && !is_said)));
    text.push_str(&describe_relayed(status.relayed_bytes));
    text.push_str(&describe_decoder(status));
    text.extend(status.disk_trouble.as_deref().map(describe_disk_trouble));
    text.push_str(&describe_clock(status.clock_ahead));
    text.extend(status.outdated_peers.iter().map(|peer| format!("\nupgrade     {}", describe_outdated(peer))));
    text.push_str(&super::keep::describe_keeping(status.keeping.as_ref()));
    if let Some(trouble) = status.trouble.as_ref().filter(|trouble| !text.contains(*trouble)) {
        text.push_str(&format!("\ntrouble     {trouble}"));
    }
    text.extend(status.circle.iter().map(|circle| circle_notices::write_status_lines(circle, circle.people_here < 2)));
    text
}

/// Says what relaying has cost. Each byte comes in and goes out again.
fn describe_relayed(bytes: u64) -> String {
    match bytes {
        0 => "\nrelayed     nothing yet".to_owned(),
        _ => format!("\nrelayed     {} for others since the start; your line carries that twice", human(bytes)),
    }
}

/// Names what has begun before the consent was missing.
fn describe_ongoing(MissingConsent { downloads, uploads, tunnels, .. }: MissingConsent) -> Option<String> {
    let all = [(downloads, "your downloads"), (uploads, "downloads from you"), (tunnels, "connections to services")];
    let names: Vec<_> = all.into_iter().filter(|(count, _)| *count > 0).map(|(_, name)| name).collect();
    (!names.is_empty()).then(|| format!("\ngoing on    what has begun is not paused: {}", names.join(", ")))
}

/// Describes the user's settings, and a mistake in them. With `shows_all`, it also names those that are not set.
fn describe_settings(status: &api::Status, shows_all: bool) -> String {
    let mut text = String::new();
    if let Some(Preferences { upload_rate, download_rate, download_folder, .. }) = &status.preferences {
        if shows_all || upload_rate.or(*download_rate).is_some() {
            let [up, down] =
                [upload_rate, download_rate].map(|rate| rate.map_or("no limit".to_owned(), |rate| human(rate) + "/s"));
            text.push_str(&format!("\nspeed       {up} for what you share, {down} for what you get"));
        }
        if shows_all || download_folder.is_some() {
            let usual = "NEBLO in your folder for downloads".to_owned();
            let folder = download_folder.as_ref().map_or(usual, |folder| folder.display().to_string());
            text.push_str(&format!("\ndownloads   the page saves them in {folder}"));
        }
    }
    if let Some(trouble) = &status.settings_trouble {
        text.push_str(&format!(
            "\ntrouble     {trouble};\n{:12}your node cannot start again until you correct that",
            ""
        ));
    }
    text
}

fn describe_disk_trouble(trouble: &str) -> String {
    format!("\ntrouble     {trouble}")
}

fn describe_decoder(status: &api::Status) -> String {
    let Some(fault) = &status.decoder_fault else { return String::new() };
    let next = format!("if the node runs as a service: neblo service install --network {}", status.network);
    format!("\nphotos      no thumbnails, because {fault};\n{:12}{next}", "")
}

fn count_shared(status: &api::Status) -> String {
    let count = |number, one, many| (number > 0).then(|| format!("{number} {}", if number == 1 { one } else { many }));
    match (
        count(status.publications, "file or folder", "files and folders"),
        count(status.services.exposed, "service", "services"),
    ) {
        (Some(files), Some(services)) => format!("{files}, and {services}"),
        (files, services) => files.or(services).unwrap_or_else(|| "nothing right now".to_owned()),
    }
}

fn describe_openness(status: &api::Status) -> String {
    if !status.is_open {
        return String::new();
    }
    circle_notices::OPEN_NETWORK.lines().map(|line| format!("\n{:12}{}", "", line.trim_start())).collect()
}

fn describe_waits(status: &api::Status) -> String {
    let waits = status.waits.iter().cloned().chain(api::describe_unconfirmed(&status.unconfirmed));
    let mut text: String = waits.map(|wait| format!("\nwaiting     {wait}")).collect();
    let doubts = status.doubts.iter().cloned().chain(status.unknown_copies.as_ref().map(describe_unknown_copies));
    text.extend(doubts.map(|doubt| format!("\nunclear     {doubt}")));
    text
}

fn describe_unknown_copies(api::UnknownCopies { dir, names }: &api::UnknownCopies) -> String {
    let names = list_examples(names).unwrap_or_default();
    format!(
        "{dir} has copies that the database does not know: {names}; next: move what you need elsewhere, and delete the rest"
    )
}

/// Returns the words for one member and for several. Only a circle can tell people apart.
fn name_members(status: &api::Status) -> (&'static str, &'static str) {
    if status.circle.is_some() { ("person", "people") } else { ("node", "nodes") }
}

/// Says who can tell what the node's user shares, and what would help.
fn describe_privacy(status: &api::Status) -> Option<String> {
    let (member, members) = name_members(status);
    let first_relay =
        format!("one of {} {members} is your first relay, and can tell what you share", status.anonymity_set);
    Some(match status.privacy? {
        Privacy::TooFew => "with so few here, the others can tell what you share and fetch".to_owned(),
        Privacy::OneRelay => {
            format!(
                "one {member} carries all that you send, and can tell what you share; more friends online would hide you"
            )
        }
        Privacy::RelayedLink => {
            format!("{first_relay}; so can the friend who helps you through your router, until you open a port")
        }
        Privacy::DrawnEarly => format!("{first_relay}; your node draws again when 6 are possible"),
        Privacy::FirstRelay => first_relay,
    })
}

fn describe_batch(next: u64) -> String {
    let truth = "the keeper sees when you hand something over, and your first relay sees the upload";
    format!(
        "\nlater       the next batch appears on {}\n            {truth}",
        crate::formats::units::describe_moment(next)
    )
}

/// Says what the leader or the keepers learn.
fn describe_observer(observer: &Observer, status: &api::Status) -> String {
    let (member, _) = name_members(status);
    let both = format!("is a keeper too: one {member} reads all kept files, and sees every request and who is online");
    let (name, learns) = match observer.role {
        ObserverRole::Leader => ("leader", "sees which files are shared and fetched"),
        ObserverRole::Keeper => ("keeper", "reads all that it keeps, and sees what is fetched"),
        ObserverRole::LeaderAndKeeper => ("leader", both.as_str()),
    };
    let whose = match observer.knows_you {
        None => format!("to that {member}, you are one of at least {}", observer.suspects),
        Some(Unmasked::TooFew) => format!("with so few here, that {member} can tell what is yours"),
        Some(Unmasked::FirstRelay) => format!("that {member} is also your first relay, and can tell what is yours"),
        Some(Unmasked::RelayedLink) => {
            format!("that {member} also helps you through your router, and can tell what is yours")
        }
    };
    format!("\n{name:<12}{learns};\n{:12}{whose}", "")
}

/// Reminds users of their yes to a small circle.
fn describe_trust(status: &api::Status) -> String {
    let what = match (status.allows_weak, status.saved_consents) {
        (Some(true), _) => "you also share while fewer than 4 are here, if you trust them all".to_owned(),
        _ if status.trusted_computers > 0 => "your yes to a small circle rests while somebody newer is here".to_owned(),
        (_, 0) => return String::new(),
        (_, count) => format!("--allow-weak still holds for {count} of your files, downloads, ports and posts"),
    };
    format!(
        "\ntrust       {what}; to take that back, see Settings\n            in `neblo open`, or set paths.allow_weak = false in \
         neblo.toml and restart"
    )
}

fn describe_details(status: &api::Status) -> String {
    let state = match &status.ring {
        _ if status.ready => "READY".to_owned(),
        Some(_) => format!("NOT READY: {}", explain_wait(status)),
        // The lines below say why.
        None => "NOT READY".to_owned(),
    };
    let mut text = format!(
        "{state}\npeer        {}\nnetwork     {}{}\n",
        status.peer_id,
        status.network,
        describe_openness(status)
    );
    for address in &status.listen_addrs {
        text.push_str(&format!("address     {address}\n"));
    }
    for AddressUse { address, reason } in &status.address_uses {
        text.push_str(&format!("use         {}: {reason}\n", address.as_deref().unwrap_or("an address")));
    }
    match &status.ring {
        Some(ring) => text.push_str(&format!(
            "ring        {} ({} successors, {} fingers)\n",
            ring.address, ring.successors, ring.fingers
        )),
        None => text.push_str("ring        not joined yet\n"),
    }
    match &status.subgroup {
        Some(group) => text.push_str(&format!(
            "subgroup    {}, {} of {} {}\n",
            group.id,
            match group.role {
                Role::Leader => "leader",
                Role::Member => "member",
            },
            group.members,
            if group.members == 1 { "member" } else { "members" }
        )),
        None => text.push_str("subgroup    none\n"),
    }
    let (_, others) = name_members(status);
    let api::PathState { ready, building, later } = &status.paths;
    for (state, names) in [("ready", ready), ("being built", building), ("when needed", later)] {
        if !names.is_empty() {
            text.push_str(&format!("paths       {state}: {}\n", names.join(", ")));
        }
    }
    text.push_str(&format!("anonymity   {}\n", describe_anonymity(status.anonymity_set, name_members(status))));
    for line in
        status.observers.iter().map(|observer| describe_observer(observer, status)).chain([describe_trust(status)])
    {
        text.extend(line.strip_prefix('\n').map(|line| format!("{line}\n")));
    }
    text.push_str(&format!(
        "offering    {} ({} held by leaders)\n{}\nlinks       {} direct, {} relayed\nrelaying    {} streams, {} so far",
        status.publications,
        status.publications_held,
        describe_reachability(status, true),
        status.reachability.direct,
        status.reachability.relayed,
        status.relayed_streams,
        human(status.relayed_bytes)
    ));
    text.push_str(&describe_relay_limit(status.relay_limit));
    text.push_str(&describe_settings(status, true));
    text.extend(status.missing_consent.and_then(describe_ongoing));
    text.push_str(&format!("\nmemory      {} in buffers for others", human(status.memory_used as u64)));
    if status.memory_cuts > 0 {
        text.push_str(&format!("; {} connections cut off at limits.memory", status.memory_cuts));
    }
    text.push_str(&describe_decoder(status));
    text.extend(status.disk_trouble.as_deref().map(describe_disk_trouble));
    // One relay alone works with nobody, and the line on anonymity has named it.
    if let Some(odds) = status.odds_of_exposure.filter(|_| status.anonymity_set > 1) {
        text.push_str(&describe_odds(odds, status.anonymity_set, others));
    }
    text.push_str(&describe_clock(status.clock_ahead));
    text.extend(status.outdated_peers.iter().map(|peer| format!("\nupgrade     {}", describe_outdated(peer))));
    text.push_str(&super::keep::describe_keeping(status.keeping.as_ref()));
    text.push_str(&describe_waits(status));
    let services = status.services;
    if services != api::Services::default() {
        let api::Services { exposed, incoming, outgoing } = services;
        text.push_str(&format!(
            "\nexposing    {exposed} ({incoming} connections)\nconnected   {outgoing} connections to others' services"
        ));
    }
    // The first line may have named it already.
    if let Some(trouble) = status.trouble.as_ref().filter(|trouble| !text.contains(*trouble)) {
        text.push_str(&format!("\ntrouble     {trouble}"));
    }
    text
}

/// Says among how many the first relay was drawn.
pub(super) fn describe_anonymity(anonymity_set: usize, (member, members): (&str, &str)) -> String {
    match anonymity_set {
        0 => "none yet: the node has no relay".to_owned(),
        1 => format!("none: one {member} carries all that you send"),
        count @ ..6 => format!("among {count} {members} (weak)"),
        count => format!("among {count} {members}"),
    }
}

/// Describes the chance that colluders know your paths, if a tenth of the peers collude.
fn describe_odds(percent: u8, peers: usize, others: &str) -> String {
    let colluding = peers.div_ceil(10);
    format!("\nodds        {percent} % chance of exposure if {colluding} of your {peers} {others} work together")
}

/// Clock difference in seconds above which the user is warned.
const MAX_CLOCK_ERROR: u64 = 120;

/// Describes a wrong clock.
fn describe_clock(ahead: i64) -> String {
    let off = ahead.unsigned_abs();
    if off < MAX_CLOCK_ERROR {
        return String::new();
    }
    let how = if ahead > 0 { "behind" } else { "ahead of" };
    let by = describe_time(off);
    format!("\nclock       this computer's clock is {by} {how} others: correct it")
}

/// Says that a peer must upgrade.
pub(super) fn describe_outdated(peer: &str) -> String {
    format!("{peer} runs a release that is too old for this network, so your node refuses it: ask its user to upgrade")
}

/// Describes how others reach the node. With `advises`, it also says what the user can do.
fn describe_reachability(status: &api::Status, advises: bool) -> String {
    let (reach, addresses) = (&status.reachability, &status.listen_addrs);
    let to_do = reach.to_do.clone().filter(|_| advises);
    let how = match reach.state {
        Reached::Checking => "not known yet".to_owned(),
        Reached::Public | Reached::Forwarded if !reach.is_tested => {
            "at a public address, but nobody from outside has got in yet".to_owned()
        }
        Reached::Public => "directly, at a public address".to_owned(),
        Reached::Forwarded => "directly, through a forwarded port".to_owned(),
        Reached::Relayed => {
            let ports = if reach.changes_ports { " (the router changes ports)" } else { "" };
            format!("through other computers{ports}")
        }
        Reached::Local if addresses.is_empty() => "by nobody".to_owned(),
        Reached::Local if addresses.iter().all(|address| is_loopback(address)) => "from this machine only".to_owned(),
        Reached::Local => "from this machine and home network".to_owned(),
        Reached::Unreachable => "by nobody who is not connected already".to_owned(),
    };
    let mut text = format!("reachable   {how}");
    let vpn = status
        .vpn
        .as_ref()
        .map(|name| format!("{name} seems to carry your traffic; the node sends nothing to the internet beside it"));
    let lines = [
        ("VPN", &vpn),
        ("router", &status.router),
        ("relays", &status.places),
        ("IPFS", &status.ipfs),
        ("to do", &to_do),
    ];
    for (name, line) in lines {
        text.extend(line.iter().map(|line| format!("\n{name:<12}{line}")));
    }
    text
}

/// Whether only this machine can dial an address.
fn is_loopback(address: &str) -> bool {
    address.parse::<Multiaddr>().is_ok_and(|address| Reach::of(&address) == Some(Reach::Machine))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_on_loopback_is_reachable_from_this_machine_only() {
        let reach = api::Reachability { state: Reached::Local, ..api::Reachability::default() };
        let describe = |addresses: &[&str]| {
            let listen_addrs = addresses.iter().map(|address| (*address).to_owned()).collect();
            describe_reachability(
                &api::Status { reachability: reach.clone(), listen_addrs, ..Default::default() },
                true,
            )
        };
        let (machine, home) = ("/ip4/127.0.0.1/tcp/4001", "/ip4/192.168.1.2/tcp/4001");
        assert!(describe(&[machine]).contains("from this machine only"));
        assert!(describe(&[machine, home]).contains("home network"));
    }

    #[test]
    fn nobody_hides_among_one_or_none() {
        let describe = |anonymity_set| describe_anonymity(anonymity_set, ("node", "nodes"));
        assert_eq!(describe(0), "none yet: the node has no relay");
        assert_eq!(describe(1), "none: one node carries all that you send");
        assert_eq!(describe(2), "among 2 nodes (weak)");
        assert_eq!(describe(6), "among 6 nodes");
    }

    #[test]
    fn odds_and_clocks_are_told_in_plain_words() {
        assert!(
            describe_odds(10, 100, "peers").contains("10 % chance of exposure if 10 of your 100 peers work together")
        );
        assert_eq!(describe_clock(119), "");
        assert!(describe_clock(-90_000).contains("25 hours ahead of others"), "{}", describe_clock(-90_000));
        assert!(describe_clock(900).contains("15 minutes behind"));
        for text in [
            describe_odds(10, 10_000, "peers"),
            describe_clock(7_199),
            describe_clock(-7_199),
            describe_clock(-86_400_000),
        ] {
            assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
        }
    }
}
