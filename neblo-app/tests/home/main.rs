//! Tests nodes in people's homes: behind all common kinds of router, with drives that come and go, and with other programs.
//!
//! The routers are a small internet of network namespaces. `runner` finds out which tests this machine can run.

#![allow(clippy::disallowed_methods, reason = "processes and routers run in real time")]

#[cfg(target_os = "linux")]
mod chat;
#[cfg(target_os = "linux")]
mod circle;
#[cfg(target_os = "linux")]
mod connections;
#[cfg(target_os = "linux")]
mod countdown;
#[cfg(target_os = "linux")]
mod daemon;
#[cfg(target_os = "linux")]
mod drawn;
#[cfg(target_os = "linux")]
mod drives;
#[cfg(target_os = "linux")]
mod exchange;
#[cfg(target_os = "linux")]
mod firewall;
#[cfg(target_os = "linux")]
mod forwarding;
#[cfg(target_os = "linux")]
mod friends;
#[cfg(target_os = "linux")]
mod full_disk;
#[cfg(target_os = "linux")]
mod guide;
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
mod line;
#[cfg(target_os = "linux")]
mod miniupnpd;
#[cfg(target_os = "linux")]
mod names;
#[cfg(target_os = "linux")]
mod nodes;
#[cfg(target_os = "linux")]
mod offline;
#[cfg(target_os = "linux")]
mod person;
#[cfg(target_os = "linux")]
mod places;
#[cfg(target_os = "linux")]
mod power_cuts;
#[cfg(target_os = "linux")]
mod probe;
#[cfg(target_os = "linux")]
mod programs;
#[cfg(target_os = "linux")]
mod proxy;
#[cfg(target_os = "linux")]
mod quick;
#[cfg(target_os = "linux")]
mod recipes;
#[cfg(target_os = "linux")]
mod router;
#[cfg(target_os = "linux")]
mod runner;
#[cfg(target_os = "linux")]
mod soak;
#[cfg(target_os = "linux")]
mod space;
#[cfg(target_os = "linux")]
mod views;
#[cfg(target_os = "linux")]
mod visit;
#[cfg(target_os = "linux")]
mod whole;
#[cfg(target_os = "linux")]
mod wire;

#[cfg(target_os = "linux")]
fn main() -> std::process::ExitCode {
    use runner::Need::{self, Example, Glibc, Lab, Long, Program, Request};

    const MINIUPNPD: Need = Program("miniupnpd");
    const DNSMASQ: Need = Program("dnsmasq");
    const CONNTRACK: Need = Program("conntrack");
    const TAYGA: Need = Program("tayga");
    const KUBO: Need = Program("ipfs");

    macro_rules! list {
        ($($file:ident::$test:ident: $needs:expr,)*) => {
            [$((concat!(stringify!($file), "::", stringify!($test)), $file::$test as fn(), &$needs as &[Need]),)*]
        };
    }
    // They start in this order. Those that run alone come first, and then the longest.
    runner::run(&list! {
        probe::routers_do_what_their_kinds_say: [Lab],
        probe::holes_are_punched_where_routers_allow_it: [Lab],
        probe::hosts_of_one_home_talk_and_families_do_not_mix: [Lab],
        probe::a_host_is_counted_and_cut_off: [Lab],
        probe::a_host_moves_to_another_home: [Lab],
        friends::relayed_friends: [Lab, Long],
        proxy::curl_git_and_ssh_reach_their_services_and_nothing_else:
            [Lab, Program("curl"), Program("git"), Program("wget"), Program("python3"), Program("/usr/sbin/sshd"), Program("nc.openbsd")],
        drawn::two_circles_form_and_stay_together: [Lab, MINIUPNPD, DNSMASQ, CONNTRACK, TAYGA, Long],
        drawn::odd_vpns_hide_their_homes: [Lab, MINIUPNPD, DNSMASQ, Long],
        visit::a_site_reaches_the_outside_only_without_visit: [Lab, Program("chromium"), Program("firefox-esr"), Long],
        recipes::a_node_is_tied_to_its_vpn: [Lab, MINIUPNPD, DNSMASQ],
        recipes::a_node_hides_its_home_and_needs_its_vpn: [Lab, MINIUPNPD],
        power_cuts::each_command_outlasts_a_power_cut: [Lab, Program("mkfs.ext4")],
        quick::quick: [Lab, Long],
        recipes::a_message_tells_a_new_address: [Lab, MINIUPNPD, CONNTRACK],
        recipes::friends_meet_through_ipfs: [Lab, KUBO],
        recipes::a_rented_server_lets_friends_in: [Lab, Long],
        firewall::firewall: [Lab],
        forwarding::each_protocol: [Lab, MINIUPNPD, Long],
        forwarding::a_new_address: [Lab, MINIUPNPD, Long],
        friends::friends: [Lab],
        drives::a_network_drive_that_is_off_stops_only_its_own_files: [Glibc],
        connections::a_connection_outlives_a_relay_and_a_change_of_network: [Lab],
        chat::a_chat_joins_from_behind_a_router_and_returns: [Lab, Example("circle_chat")],
        recipes::the_router_opens_a_port: [Lab, MINIUPNPD],
        recipes::five_homes_meet_at_a_dyndns_name: [Lab, DNSMASQ, Long],
        recipes::friends_meet_at_a_fixed_address: [Lab],
        recipes::a_friend_joins_from_a_hotel: [Lab, DNSMASQ],
        recipes::friends_meet_on_a_mesh_vpn: [Lab],
        recipes::nodes_of_one_home_find_each_other: [Lab],
        recipes::each_block_of_commands_has_a_test: [],
        quick::families: [Lab, Long],
        quick::neighbours: [Lab],
        quick::without_addresses: [Lab, Long],
        forwarding::refusal_and_ipv6: [Lab, MINIUPNPD],
        forwarding::shared_address: [Lab, MINIUPNPD, Long],
        forwarding::forwarded_by_hand: [Lab, Long],
        forwarding::forwarded_by_hand_and_met_over_quic: [Lab, Long],
        forwarding::forwarded: [Lab, MINIUPNPD, Long],
        ipfs::a_note_arrives: [Lab, KUBO, Long],
        ipfs::meeting_is_off_until_asked_for: [Lab],
        drives::files_arrive_whole_on_a_drive_that_comes_late: [Lab, Long],
        drives::names_that_a_stick_cannot_have_become_others_there_and_nowhere_else: [Lab, Program("mount.exfat-fuse")],
        drives::a_mount_point_without_its_drive_is_never_shared: [Lab],
        drives::a_drive_that_hangs_beside_or_inside_a_folder_holds_up_no_check: [Lab, Long],
        full_disk::a_full_disk_keeps_partial_data: [Lab],
        views::files_arrive_where_the_user_looks_with_the_users_rights: [Lab],
        offline::a_node_starts_on_a_machine_that_is_offline: [Lab],
        programs::git_clones_through_a_port_and_through_a_pipe: [Program("git")],
        programs::curl_reads_a_hundred_pages_at_once: [Program("curl"), Long],
        programs::python_publishes_searches_and_downloads: [Program("python3")],
        drawn::many_circles_form_and_stay_together: [Lab, MINIUPNPD, DNSMASQ, CONNTRACK, TAYGA, Request],
        friends::friends_start_often: [Lab, Request],
        friends::a_friend_sleeps: [Lab, Request],
        ipfs::twelve_homes_meet: [Lab, KUBO, Request],
        ipfs::an_old_code_leads_to_a_friend: [Lab, KUBO, Request],
        line::measure_one_link: [Lab, Request],
        places::a_full_relay_is_named: [Lab, Request],
        quick::baseline: [Lab, Request],
        soak::a_week_in_an_hour: [Lab, Request],
        whole::whole: [Lab, Request],
    })
}

/// Only Linux has network namespaces.
#[cfg(not(target_os = "linux"))]
fn main() {}
