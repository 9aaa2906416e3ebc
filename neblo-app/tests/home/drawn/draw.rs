//! The kinds of home, computer and change, and how a seed combines them.
//!
//! Numbers name bug reports on GitHub in which a kind occurs. The weights give most circles a way in.

use std::fmt;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use crate::circle::NAMES;
use crate::lab::Routes;
use crate::miniupnpd::Protocol;

/// How a computer reaches the internet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Home {
    /// The router opens ports on request.
    Opens(Protocol),
    /// The user forwards a port by hand, and announces a name.
    DynDns(Name),
    Public,
    /// A server behind 1:1 NAT.
    Cloud,
    Closed,
    Symmetric,
    NoUdp,
    /// The router answers requests, but is behind another one (ipfs/kubo#2509, ipfs/kubo#11326).
    DoubleNat(Protocol),
    /// The provider shares an IPv4 address. The router opens IPv6 ports with PCP.
    DsLite,
    /// There is only IPv6, with DNS64 (tailscale/tailscale#11437).
    Nat64,
    WebOnly,
    /// The founder's home. Its router does not let hosts reach its own public address.
    Housemate,
}

/// A kind of DynDNS name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Name {
    Short,
    Long,
    /// It also has an IPv6 address, at which nothing answers.
    DeadAaaa,
    /// It has no address any more.
    Expired,
}

/// Something more that a computer or its network has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Extra {
    /// Only some friends have it (tailscale/tailscale#17803).
    Ipv6,
    BrokenIpv6,
    PrivacyAddress,
    DeprecatedAddresses,
    Containers,
    Wifi,
    Firewall,
    Vpn(Routes),
    /// The user forwards and announces port 443 too.
    Port443,
}

/// One member's change overnight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    NewPublicAddress,
    /// The same, but the name keeps the old address for a while.
    LateDynDns,
    /// The router forgets its mappings, and its former port for UPnP refuses connections (syncthing/syncthing#1892).
    RouterReboot,
    NewPrefix,
    NewDhcpAddress,
    CablePulled,
    Reboot,
    LineOutage,
    VpnTurnedOn(Routes),
}

/// The founder's home matters most, so it is dealt like a card. Any 60 seeds in a row have each kind this often, and
/// each listed change happens to one such founder. The changes of the other seeds are left to chance.
const FOUNDERS_HOMES: &[(Home, usize, &[Change])] = &[
    (Home::Opens(Protocol::Pcp), 8, MAPPING_CHANGES),
    (Home::Opens(Protocol::NatPmp), 7, MAPPING_CHANGES),
    (Home::Opens(Protocol::Upnp), 8, MAPPING_CHANGES),
    (Home::DynDns(Name::Short), 5, &[Change::NewPublicAddress, Change::NewDhcpAddress]),
    (Home::DynDns(Name::Long), 7, &[Change::LateDynDns, Change::LineOutage]),
    (Home::DynDns(Name::DeadAaaa), 4, &[Change::LateDynDns]),
    (Home::DynDns(Name::Expired), 1, &[]),
    (Home::Public, 3, &[]),
    (Home::Cloud, 2, &[]),
    (Home::DsLite, 9, &[Change::Reboot, Change::Reboot, Change::NewPrefix, Change::NewPrefix, Change::RouterReboot]),
    (Home::Closed, 4, &[]),
    (Home::DoubleNat(Protocol::Upnp), 2, &[]),
];

/// The changes that spoil a port which the router has opened.
const MAPPING_CHANGES: &[Change] =
    &[Change::NewPublicAddress, Change::RouterReboot, Change::NewDhcpAddress, Change::CablePulled];

/// Pairs of a founder's home and a friend's home that cannot reach it. The last card of such a founder has this friend.
const MISMATCHES: [(Home, Home); 2] =
    [(Home::Opens(Protocol::Pcp), Home::Nat64), (Home::Opens(Protocol::NatPmp), Home::WebOnly)];

/// The step through those cards. It shares no factor with their number, and gives neighbouring seeds different homes.
const STRIDE: u64 = 17;

const FRIENDS_HOMES: &[(Home, u32)] = &[
    (Home::Closed, 20),
    (Home::Symmetric, 8),
    (Home::NoUdp, 6),
    (Home::DoubleNat(Protocol::Pcp), 6),
    (Home::DsLite, 4),
    (Home::Nat64, 8),
    (Home::WebOnly, 12),
    (Home::Housemate, 4),
    (Home::Opens(Protocol::Upnp), 2),
    (Home::Opens(Protocol::Pcp), 1),
];

const TIGHT_ROUTES: [Routes; 3] = [Routes::Rules, Routes::Halves, Routes::MulticastAtHome];
/// A founder cannot have a VPN in her router, because her codes would give her home away.
const FOUNDERS_ROUTES: [Routes; 4] = [Routes::Rules, Routes::Outline, Routes::Ipsec, Routes::Ipv6LeftOpen];
const ALL_ROUTES: [Routes; 8] = [
    Routes::Rules,
    Routes::KillSwitch,
    Routes::Halves,
    Routes::Outline,
    Routes::MulticastAtHome,
    Routes::Ipsec,
    Routes::Ipv6LeftOpen,
    Routes::InRouter,
];

/// The required properties of a seed's circle. The rest is drawn at random.
#[derive(Clone, Copy, Debug)]
struct Card {
    home: Home,
    change: Option<Change>,
    friend: Option<Home>,
}

/// One person's home and computer.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) home: Home,
    /// The lab adds them in this order.
    pub(super) extras: Vec<Extra>,
}

/// A circle and its night. The first member is the founder.
#[derive(Debug)]
pub(super) struct Draw {
    pub(super) members: Vec<Member>,
    pub(super) has_equal_subnets: bool,
    pub(super) has_mesh: bool,
    pub(super) change: Change,
    /// The member to whom the change happens.
    pub(super) affected: usize,
    /// A friend whose node is off during the change. No old connection helps it afterwards (syncthing/syncthing#435).
    pub(super) sleeper: Option<usize>,
}

impl Draw {
    pub(super) fn from_seed(seed: u64) -> Self {
        let rng = &mut StdRng::seed_from_u64(seed);
        let card = deal_card(seed);
        loop {
            let draw = Self::from_home(rng, card.home);
            let has_change = card.change.is_none_or(|change| draw.hits_only_way_in(change));
            let has_friend = card.friend.is_none_or(|home| draw.invites_from(home));
            if has_change && has_friend {
                return draw;
            }
        }
    }

    /// Returns a circle whose friends have the VPNs that are hardest to recognise.
    pub(super) fn with_odd_vpns() -> Self {
        let mut members = vec![Member { home: Home::Public, extras: Vec::new() }];
        let kinds = [Routes::KillSwitch, Routes::InRouter, Routes::Outline, Routes::Ipsec];
        members.extend(kinds.map(|routes| create_vpn_user(Home::Opens(Protocol::Pcp), routes)));
        Self { members, has_equal_subnets: false, has_mesh: false, change: Change::Reboot, affected: 2, sleeper: None }
    }

    /// Whether a friend has this home, while the founder's computer keeps nobody out.
    fn invites_from(&self, home: Home) -> bool {
        let founder = &self.members[0];
        let is_open = !founder.has(Extra::Firewall) && !founder.has_vpn();
        is_open && self.members[1..].iter().any(|friend| friend.home == home)
    }

    /// Whether this change happens to the founder, while probably all friends depend on her.
    fn hits_only_way_in(&self, change: Change) -> bool {
        let founder = &self.members[0];
        let depends = |friend: &Member| {
            let opens_ports = matches!(friend.home, Home::Opens(_) | Home::DsLite) && !friend.has_vpn();
            friend.is_likely_to_reach(founder) && !opens_ports
        };
        let is_only_way_in = !founder.has(Extra::Firewall) && self.members[1..].iter().all(depends);
        self.change == change && self.affected == 0 && is_only_way_in
    }

    fn from_home(rng: &mut StdRng, home: Home) -> Self {
        let size = rng.random_range(4..=5);
        let mut members = vec![draw_founder(rng, home)];
        while members.len() < size {
            members.push(draw_friend(rng, &members[0]));
        }
        let has_equal_subnets = rng.random_bool(0.4);
        let has_mesh = members[0].home == Home::Closed && rng.random_bool(0.7);
        let affected = if rng.random_bool(0.8) { 0 } else { 1 };
        let change = draw_change(rng, &members[affected]);
        let sleeper = rng.random_bool(0.5).then_some(size - 1);
        Self { members, has_equal_subnets, has_mesh, change, affected, sleeper }
    }

    /// Returns the member whose router this one uses.
    pub(super) fn find_router_owner(&self, number: usize) -> usize {
        if self.members[number].home == Home::Housemate { 0 } else { number }
    }
}

fn choose<T: Copy>(rng: &mut StdRng, weighted: &[(T, u32)]) -> T {
    weighted.choose_weighted(rng, |(_, weight)| *weight).expect("a choice").0
}

fn deal_card(seed: u64) -> Card {
    let mut cards = Vec::new();
    for (home, count, changes) in FOUNDERS_HOMES {
        let mismatch = MISMATCHES.iter().find(|(founder, _)| founder == home).map(|(_, friend)| *friend);
        for number in 0..*count {
            let change = changes.get(number).copied();
            let friend = mismatch.filter(|_| number + 1 == *count);
            cards.push(Card { home: *home, change, friend });
        }
    }
    let place = seed.wrapping_mul(STRIDE) % cards.len() as u64;
    cards[place as usize]
}

fn draw_founder(rng: &mut StdRng, home: Home) -> Member {
    if matches!(home, Home::Opens(_)) && rng.random_bool(0.08) {
        return create_vpn_user(home, *FOUNDERS_ROUTES.choose(rng).unwrap());
    }
    let mut founder = draw_computer(rng, home, 0.3);
    founder.add_by_chance(rng, Extra::Firewall, 0.13);
    if matches!(home, Home::DynDns(_)) {
        founder.add_by_chance(rng, Extra::Port443, 0.5);
    }
    founder
}

fn draw_friend(rng: &mut StdRng, founder: &Member) -> Member {
    loop {
        let friend = if rng.random_bool(0.1) {
            let protocol = *Protocol::ALL.choose(rng).unwrap();
            create_vpn_user(Home::Opens(protocol), *ALL_ROUTES.choose(rng).unwrap())
        } else {
            let home = choose(rng, FRIENDS_HOMES);
            let mut friend = draw_computer(rng, home, 0.4);
            friend.add_by_chance(rng, Extra::Firewall, 0.15);
            friend
        };
        if friend.home == Home::Housemate && (founder.is_server() || founder.has_vpn()) {
            continue;
        }
        if friend.is_likely_to_reach(founder) || rng.random_bool(0.1) {
            return friend;
        }
    }
}

/// Such a home has all that could give its user away: IPv6, and a router that tells its address.
fn create_vpn_user(home: Home, routes: Routes) -> Member {
    Member { home, extras: vec![Extra::Ipv6, Extra::Vpn(routes)] }
}

fn draw_computer(rng: &mut StdRng, home: Home, chance_of_ipv6: f64) -> Member {
    let mut member = Member { home, extras: Vec::new() };
    match home {
        Home::DsLite | Home::Nat64 => member.extras.push(Extra::Ipv6),
        Home::Opens(_) | Home::DynDns(_) | Home::Closed | Home::Symmetric => {
            member.add_by_chance(rng, Extra::Ipv6, chance_of_ipv6);
            if !member.has(Extra::Ipv6) {
                member.add_by_chance(rng, Extra::BrokenIpv6, 0.15);
            }
            member.add_by_chance(rng, Extra::Wifi, 0.25);
        }
        _ => {}
    }
    if member.has(Extra::Ipv6) {
        member.add_by_chance(rng, Extra::PrivacyAddress, 0.7);
    }
    if member.has(Extra::PrivacyAddress) {
        member.add_by_chance(rng, Extra::DeprecatedAddresses, 0.5);
    }
    member.add_by_chance(rng, Extra::Containers, 0.2);
    member
}

fn draw_change(rng: &mut StdRng, member: &Member) -> Change {
    // A tunnel of the lab does not pass the home's router, so it would not notice other changes.
    if member.has_vpn() {
        return Change::Reboot;
    }
    let home = member.home;
    let has_router = !member.is_server() && home != Home::Housemate;
    let has_ipv4 = has_router && home != Home::Nat64;
    let has_own_address = has_ipv4 && !matches!(home, Home::DoubleNat(_) | Home::DsLite);
    let routes = *TIGHT_ROUTES.choose(rng).unwrap();
    let changes = [
        (Change::NewPublicAddress, 5, has_own_address),
        (Change::LateDynDns, 8, matches!(home, Home::DynDns(_))),
        (Change::RouterReboot, 3, has_router),
        (Change::NewPrefix, 8, member.has(Extra::Ipv6)),
        (Change::NewDhcpAddress, 2, has_ipv4),
        (Change::CablePulled, 10, member.has(Extra::Wifi)),
        (Change::Reboot, if member.has(Extra::PrivacyAddress) { 8 } else { 1 }, true),
        (Change::LineOutage, 1, true),
        (Change::VpnTurnedOn(routes), 2, has_ipv4),
    ];
    let weighted = changes.map(|(change, weight, is_possible)| (change, if is_possible { weight } else { 0 }));
    choose(rng, &weighted)
}

impl Member {
    pub(super) fn has(&self, extra: Extra) -> bool {
        self.extras.contains(&extra)
    }

    pub(super) fn has_vpn(&self) -> bool {
        self.extras.iter().any(|extra| matches!(extra, Extra::Vpn(_)))
    }

    fn is_server(&self) -> bool {
        matches!(self.home, Home::Public | Home::Cloud)
    }

    fn add_by_chance(&mut self, rng: &mut StdRng, extra: Extra, chance: f64) {
        if rng.random_bool(chance) {
            self.extras.push(extra);
        }
    }

    /// This guess only keeps circles without a way in rare. No check relies on it.
    fn is_likely_to_reach(&self, founder: &Self) -> bool {
        match (self.home, founder.home) {
            (_, Home::DsLite) => self.has(Extra::Ipv6) && !self.has_vpn(),
            (Home::WebOnly, _) => founder.has(Extra::Port443),
            (Home::Nat64, home) => matches!(home, Home::DynDns(Name::Short | Name::Long)),
            _ => true,
        }
    }
}

impl fmt::Display for Draw {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (name, member) in NAMES.iter().zip(&self.members) {
            write!(f, "{name} {:?}", member.home)?;
            for extra in &member.extras {
                write!(f, "+{extra:?}")?;
            }
            f.write_str(", ")?;
        }
        if self.has_equal_subnets {
            f.write_str("equal subnets, ")?;
        }
        if self.has_mesh {
            f.write_str("mesh VPN, ")?;
        }
        write!(f, "then {:?} for {}", self.change, NAMES[self.affected])?;
        self.sleeper.map_or(Ok(()), |sleeper| write!(f, " while {} is off", NAMES[sleeper]))
    }
}
