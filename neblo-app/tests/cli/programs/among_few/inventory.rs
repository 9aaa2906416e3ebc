//! Says for every command and public call why it names nobody below four people. The code supplies the list, so none can be forgotten.
//!
//! Each line of a table has a group, a colon, and the group's names. A group is `neblo`, or a crate and a type.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// The test among two people tries these.
const PROBED: &str = "
    neblo: publish get list search browse unpublish expose connect proxy grant
    client Node: dial listen
    client Connection: open_stream
    client Listener: ready
    client Topic: post post_later withdraw withdraw_later
    behaviour Handle: ready dial listen offer search send ask without_anonymity
    behaviour Connection: open_stream
    behaviour Listener: ready withdraw
    behaviour Transport: new
    behaviour Topic: post post_later withdraw withdraw_later
    internal Handle: offer_row connect connect_early lookup
    internal Offer: wait_until_held
    internal Finder: connect
";

/// These reach other members only through one of those above.
const BUILT_ON_PROBED: &str = "
    neblo: visit
    app Files: publish get search unpublish
    app Service: publish publish_bytes get search unpublish expose unexpose connect
    client Node: listen_with
    behaviour Handle: listen_with ask_copies request
    behaviour ResponseHandle: test wait
    behaviour Store: get put delete
    behaviour Connector: new
    behaviour Behaviour: new with_options
    behaviour Author: publish
";

/// The threat model names these as exceptions.
const EXCEPTIONS: &str = "
    neblo: keep
    behaviour Handle: with_weak_anonymity
    behaviour Handle: answer owns handle_ranges
    behaviour Handle: set_message_forwarder set_message_receiver set_request_forwarder set_request_receiver set_response_forwarder
    behaviour Handle: set_migration_handler set_regeneration_handler clear_handlers
    behaviour Forwarder: forward
    behaviour MessageReceiver: receive
    behaviour RequestReceiver: receive
    behaviour MigrationHandler: migrate
    behaviour RegenerationHandler: regenerate
    behaviour Builder: start
";

/// These are a member's part in its circle. They hide nobody among any number of people.
const MEMBERSHIP: &str = "
    neblo: new up open join stop service invite remove address recover
    app Files: found join join_circle invite remove leave
    host Builder: start start_with start_with_fn
    host Host: join leave shutdown unsubscribe close close_code remove accept_addresses accept_addresses_of
    behaviour Handle: subscribe rejoin add_known_peers leave shutdown
    behaviour circle: remove_code
    behaviour Handle: hold_posts
";

/// These ask no other member, or only take what a probed call has let in.
const LOCAL: &str = "
    neblo: status networks peers paths transfers verify tokens demo completions man
    app Files: handle
    app Service: status paths publications stop_transfer cancel_transfer forget_transfers
    client Node: find open open_with_token
    client Connection: accept_stream close is_resuming stats wait_until_closed
    client Listener: accept accept_stream
    client Listeners: next
    client Posts: next
    client States: next
    client Topic: list_posts
    host ActivityWatch: pause wait_for_change
    host Host: handle describe_circle find_code list_codes wait_until_stopped
    behaviour circle: describe
    behaviour Handle: address status details states relayed_bytes clock
    behaviour Handle: with_deadline with_asking_leaders with_dial_pause with_resume_timeout allow_weak_anonymity refuse_weak_anonymity
    behaviour Handle: catalogue watch_listeners topic attach_post_storage
    behaviour Behaviour: handle
    behaviour Connection: accept_stream close wait_until_closed
    behaviour Listener: accept accept_stream
    behaviour Interval: tick
";

fn read_table(table: &str) -> BTreeSet<String> {
    let mut entries = BTreeSet::new();
    for (group, names) in table.lines().filter_map(|line| line.trim().split_once(": ")) {
        let separator = if group == "neblo" { " " } else { "::" };
        entries.extend(names.split(' ').map(|name| format!("{group}{separator}{name}")));
    }
    entries
}

pub(super) fn list_probed() -> BTreeSet<String> {
    read_table(PROBED)
}

/// Lists the public functions of a crate that can reach the network: those that wait, and those that have or take a handle.
fn list_calls(name: &str) -> Vec<String> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../.ci/public-api/neblo-{name}.txt"));
    let mut calls = Vec::new();
    for line in fs::read_to_string(path).unwrap().lines() {
        let Some((qualifiers, signature)) = line.split_once(" fn ") else { continue };
        let mut parts = signature.split(['(', '<']).next().unwrap().rsplit("::");
        let (function, owner) = (parts.next().unwrap(), parts.next().unwrap_or_default());
        let is_node = name != "app" || matches!(owner, "Files" | "Service");
        if is_node && (qualifiers.ends_with("async") || signature.contains("Handle")) {
            calls.push(format!("{name} {owner}::{function}"));
        }
    }
    assert!(!calls.is_empty(), "the list of neblo-{name} has another format");
    calls
}

#[test]
fn every_command_and_public_call_has_its_reason() {
    let known: BTreeSet<_> =
        [PROBED, BUILT_ON_PROBED, EXCEPTIONS, MEMBERSHIP, LOCAL].into_iter().flat_map(read_table).collect();
    let command = neblo_app::internal::command();
    let commands = command.get_subcommands().map(|command| format!("neblo {}", command.get_name()));
    let calls = ["app", "behaviour", "client", "host"].into_iter().flat_map(list_calls);
    let forgotten: Vec<_> = commands.chain(calls).filter(|name| !known.contains(name)).collect();
    assert!(forgotten.is_empty(), "give these a probe, or say why they need none: {forgotten:?}");
}

#[test]
fn a_handle_has_at_most_45_methods() {
    let calls = list_calls("behaviour");
    assert!(calls.iter().filter(|call| call.starts_with("behaviour Handle::")).count() <= 45);
}
