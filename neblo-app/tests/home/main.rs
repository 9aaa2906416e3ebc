//! Tests nodes behind all common kinds of home router, in a small internet of network namespaces.
//!
//! `runner` finds out which tests this machine can run.

#[cfg(target_os = "linux")]
mod exchange;
#[cfg(target_os = "linux")]
mod firewall;
#[cfg(target_os = "linux")]
mod forwarding;
#[cfg(target_os = "linux")]
mod friends;
#[path = "../cli/harness.rs"]
#[cfg(target_os = "linux")]
mod harness;
#[cfg(target_os = "linux")]
mod ipfs;
#[cfg(target_os = "linux")]
mod kubo;
#[cfg(target_os = "linux")]
mod lab;
#[cfg(target_os = "linux")]
mod nodes;
#[cfg(target_os = "linux")]
mod places;
#[cfg(target_os = "linux")]
mod probe;
#[cfg(target_os = "linux")]
mod quick;
#[cfg(target_os = "linux")]
mod router;
#[cfg(target_os = "linux")]
mod runner;
#[cfg(target_os = "linux")]
mod space;
#[cfg(target_os = "linux")]
mod whole;

#[cfg(target_os = "linux")]
fn main() -> std::process::ExitCode {
    use runner::Need::{self, Program, Request};

    const MINIUPNPD: Need = Program("miniupnpd");
    const KUBO: Need = Program("ipfs");

    macro_rules! list {
        ($($file:ident::$test:ident: $needs:expr,)*) => {
            [$((concat!(stringify!($file), "::", stringify!($test)), $file::$test as fn(), &$needs as &[Need]),)*]
        };
    }
    // They start in this order. Those that run alone come first, and then the longest.
    runner::run(&list! {
        probe::routers_do_what_their_kinds_say: [],
        probe::holes_are_punched_where_routers_allow_it: [],
        probe::hosts_of_one_home_talk_and_families_do_not_mix: [],
        probe::a_host_is_counted_and_cut_off: [],
        probe::a_host_moves_to_another_home: [],
        friends::relayed_friends: [],
        firewall::firewall: [],
        forwarding::each_protocol: [MINIUPNPD],
        friends::friends: [],
        quick::quick: [],
        quick::families: [],
        quick::neighbours: [],
        quick::without_addresses: [],
        forwarding::refusal_and_ipv6: [MINIUPNPD],
        forwarding::shared_address: [MINIUPNPD],
        forwarding::forwarded_by_hand: [],
        forwarding::forwarded: [MINIUPNPD],
        ipfs::a_note_arrives: [KUBO],
        ipfs::meeting_is_off_until_asked_for: [],
        friends::friends_start_often: [Request],
        friends::a_friend_sleeps: [Request],
        ipfs::twelve_homes_meet: [KUBO, Request],
        ipfs::an_old_code_leads_to_a_friend: [KUBO, Request],
        places::a_full_relay_is_named: [Request],
        quick::released: [Request],
        whole::whole: [Request],
    })
}

/// Only Linux has network namespaces.
#[cfg(not(target_os = "linux"))]
fn main() {}
