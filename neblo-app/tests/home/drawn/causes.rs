//! Knows why friends cannot connect to the founder, and in which words a status must say so.

use super::draw::{Change, Extra, Home, Name};
use super::world::World;

/// A member's status must contain one of these phrases.
#[derive(Debug)]
pub(super) struct Cause {
    pub(super) member: usize,
    pub(super) phrases: &'static [&'static str],
}

/// Returns what keeps a friend from the founder. It fails if the draw has no such cause, because then the lab is at fault.
pub(super) fn find_cause(world: &World, friend: usize, is_morning: bool) -> Cause {
    if let Some(phrases) = find_at_founder(world, is_morning) {
        return Cause { member: 0, phrases };
    }
    let founder = &world.draw.members[0];
    let member = &world.draw.members[friend];
    let lacks_ipv6 = world.circle.people[friend].host.ipv6.is_none();
    let phrases: &[&str] = match (founder.home, member.home) {
        (Home::DynDns(Name::Expired), _) => &["has no address"],
        (Home::DsLite, _) if world.equipment[friend].vpn.is_some() => &["VPN", "only IPv6", "only IPv4"],
        (Home::DsLite, _) if lacks_ipv6 || member.has(Extra::BrokenIpv6) => &["only IPv6", "only IPv4"],
        (_, Home::WebOnly) if !founder.has(Extra::Port443) => &["443"],
        (home, Home::Nat64) if !matches!(home, Home::DynDns(Name::Short | Name::Long) | Home::DsLite) => {
            &["only IPv6", "only IPv4"]
        }
        _ => panic!("the lab is at fault: nothing drawn keeps {} out", world.circle.people[friend].name),
    };
    Cause { member: friend, phrases }
}

fn find_at_founder(world: &World, is_morning: bool) -> Option<&'static [&'static str]> {
    let draw = world.draw;
    let founder = &draw.members[0];
    let changes_address = matches!(draw.change, Change::NewDhcpAddress | Change::CablePulled);
    let has_new_address = is_morning && draw.affected == 0 && changes_address;
    match founder.home {
        _ if world.equipment[0].vpn.is_some() => Some(&["VPN"]),
        Home::Closed if !draw.has_mesh => Some(&["forward"]),
        Home::DoubleNat(_) => Some(&["no public address"]),
        Home::DynDns(_) if has_new_address => Some(&["forward"]),
        _ if founder.has(Extra::Firewall) => Some(&["firewall"]),
        _ => None,
    }
}
