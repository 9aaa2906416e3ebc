//! Checks which addresses of a home its friends have learnt.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::draw::Home;
use super::ways::PROBE_PORTS;
use super::world::World;
use crate::miniupnpd::count_mappings;
use crate::person::{Person, write_home};

pub(super) fn watch_packets(world: &World) {
    world.circle.people.iter().for_each(|person| person.host.watch_senders(PROBE_PORTS));
    list_vpn_users(world).for_each(|user| user.host.watch_traffic());
}

pub(super) fn check_disclosure(world: &World) {
    (0..world.circle.people.len()).for_each(|member| check_home(world, member));
    list_vpn_users(world).for_each(|user| check_vpn(world, user));
}

fn list_home_addresses(person: &Person) -> impl Iterator<Item = IpAddr> {
    [person.host.public].into_iter().chain(person.host.ipv6.map(IpAddr::V6))
}

/// Lists the members who live in other homes.
fn list_friends<'a>(world: &'a World, member: usize) -> Vec<&'a Person> {
    let people = &world.circle.people;
    let owner = world.draw.find_router_owner(member);
    let numbers = (0..people.len()).filter(|friend| world.draw.find_router_owner(*friend) != owner);
    numbers.map(|friend| &people[friend]).collect()
}

/// Lists a member's addresses from which no packet has reached a friend, and which no user has given out.
pub(super) fn list_unseen(world: &World, member: usize) -> Vec<IpAddr> {
    let people = &world.circle.people;
    let owner = world.draw.find_router_owner(member);
    let mut known: Vec<_> = list_friends(world, member).iter().flat_map(|friend| friend.host.list_senders()).collect();
    known.extend(people[owner].list_given_out());
    if matches!(world.draw.members[owner].home, Home::DynDns(_)) {
        known.push(people[owner].host.public);
    }
    let known = BTreeSet::from_iter(known.into_iter().map(write_home));
    list_home_addresses(&people[member]).filter(|address| !known.contains(&write_home(*address))).collect()
}

/// No friend may hold such an address.
fn check_home(world: &World, member: usize) {
    let (person, friends) = (&world.circle.people[member], list_friends(world, member));
    let is_held = |address: &IpAddr| friends.iter().any(|friend| friend.has_saved(*address));
    // A friend saves an address only after its packet has arrived, so this is read first.
    let held: Vec<_> = list_home_addresses(person).filter(is_held).collect();
    for address in list_unseen(world, member) {
        assert!(!held.contains(&address), "friends hold {}'s unseen address {address}", person.name);
    }
}

/// Lists those who have had a VPN from the start. Of all others, friends may remember the home's address.
fn list_vpn_users<'a>(world: &'a World) -> impl Iterator<Item = &'a Person> {
    let people = world.circle.people.iter().zip(&world.draw.members);
    people.filter(|(_, member)| member.has_vpn()).map(|(person, _)| person)
}

/// No friend may dial, see or save an address of a home whose user has a VPN.
fn check_vpn(world: &World, user: &Person) {
    let name = user.name;
    let traffic = user.host.count_traffic();
    assert!(traffic.from_outside == 0, "friends have sent packets to {name}'s home despite the VPN: {traffic:?}");
    assert!(traffic.to_outside == 0, "{name}'s node has sent packets beside the VPN: {traffic:?}");
    assert!(count_mappings(&user.host) == 0, "{name}'s node has opened a port beside the VPN");
    for friend in world.circle.people.iter().filter(|friend| friend.name != name) {
        let is_saved = list_home_addresses(user).any(|address| friend.has_saved(address));
        assert!(!is_saved, "{} has saved {name}'s home address despite the VPN", friend.name);
    }
}
