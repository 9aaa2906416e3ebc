//! Messages between members and leaders of subgroups.

use crate::address::OverlayAddr;
use crate::circle::{Pass, Removal};
use crate::codec::{Blob, List, Shared, choice, digest_of, record, standalone};
pub use crate::config::Resources;
use crate::context::{Contact, MAX_CLOCK_DIFFERENCE, Peer};
use crate::cost::{JoinCost, STATEMENT_LASTS, week_of};
use crate::hashing::{finish, hasher};
use crate::line_rpc::LineMessage;
use crate::seal::{Keys, signed};

/// Most members in a list: the largest full subgroup (150) and the most guests (64).
pub const MAX_MEMBERS: usize = 214;
/// Most rows in an answer from the registry.
pub const MAX_ROWS: usize = 64;
/// Most passes or removals in one message. So many of the longest fit a frame.
pub const MAX_PASSES_AT_ONCE: usize = 32;
/// Most transport addresses in a statement. A full list must fit a frame.
const MAX_ADDRESSES: usize = 4;
/// Longest transport address in a statement, in bytes.
const MAX_ADDRESS_LEN: usize = 64;

record! {
    /// A member's signed statement about itself (design D9).
    pub struct Statement<P> {
        1 => contact: Contact<P>,
        /// Its encoded public key.
        2 => identity: Blob<64>,
        /// The X25519 key for sealing messages to the member.
        3 => sealing: [u8; 32],
        4 => subgroup: OverlayAddr,
        /// Expiry in seconds since 1970.
        5 => expires: u64,
        /// Whether it is a guest: a leader or member of another subgroup that publishes and searches here (design D12).
        6 => guest: bool,
        7 => signature: Blob<96>,
        /// Number of processors that it claims (paths paper §2: "notifies its resources of bandwidth and CPU").
        8 => cpu: Option<u32>,
        /// Bandwidth that it claims, in KiB a second. Paths avoid slow members (design D33).
        9 => bandwidth: Option<u32>,
        /// Proof of work for its identity and the week of `expires` ([`JoinCost`]).
        10 => paid: u64,
    }
}

/// Returns the addresses that a peer includes in its statement.
pub(crate) fn stated_addresses<P: Peer>(me: &Contact<P>) -> impl Iterator<Item = &[u8]> {
    me.addresses().filter(|address| address.len() <= MAX_ADDRESS_LEN).take(MAX_ADDRESSES)
}

impl<P: Peer> Statement<P> {
    /// Creates and signs a statement without a proof of work.
    pub fn of(
        keys: &dyn Keys<P>,
        me: &Contact<P>,
        sealing: [u8; 32],
        subgroup: OverlayAddr,
        expires: u64,
        guest: bool,
    ) -> Self {
        Self::new(keys, me, sealing, subgroup, expires, guest, (Resources::default(), 0))
    }

    /// Creates and signs a statement with resources and a proof of work.
    pub fn new(
        keys: &dyn Keys<P>,
        me: &Contact<P>,
        sealing: [u8; 32],
        subgroup: OverlayAddr,
        expires: u64,
        guest: bool,
        (resources, paid): (Resources, u64),
    ) -> Self {
        let statement = Self {
            contact: Contact::new(me.peer, stated_addresses(me).map(<[u8]>::to_vec).collect()),
            identity: Blob::new(keys.identity()).unwrap_or_default(),
            sealing,
            subgroup,
            expires,
            guest,
            signature: Blob::default(),
            cpu: resources.cpu,
            bandwidth: resources.bandwidth,
            paid,
        };
        statement.sign(keys)
    }

    /// Returns whether a clock that is far ahead of `unix` has dated it.
    pub(super) fn is_from_future(&self, unix: u64) -> bool {
        self.expires > unix.saturating_add(STATEMENT_LASTS + MAX_CLOCK_DIFFERENCE)
    }

    /// Returns whether a statement is valid: signed by the member, paid for, not expired, and not too long-lived.
    ///
    /// The signature comes last, because checking it is expensive.
    pub fn is_valid(&self, keys: &dyn Keys<P>, cost: &JoinCost, unix: u64) -> bool {
        let is_short = self.contact.addresses().count() <= MAX_ADDRESSES
            && self.contact.addresses().all(|address| address.len() <= MAX_ADDRESS_LEN);
        let lasts = unix < self.expires && !self.is_from_future(unix);
        is_short
            && lasts
            && cost.is_paid(&self.identity, week_of(self.expires), self.paid)
            && self.is_signed_by(keys, &self.contact.peer, &self.identity)
    }
}

record! {
    /// Asks a known peer for its subgroup (paths paper §2).
    pub struct AskSubgroup {
        1 => request: u64,
    }
}

record! {
    /// The subgroup of the answering peer, if it has one.
    pub struct SubgroupInfo<P> {
        1 => request: u64,
        2 => subgroup: Option<OverlayAddr>,
        3 => leader: Option<Contact<P>>,
        /// Number of members without guests, and the number at which it is full.
        4 => size: Option<u16>,
        5 => full: Option<u16>,
    }
}

impl<P> SubgroupInfo<P> {
    pub(super) fn is_full(&self) -> bool {
        self.size.zip(self.full).is_some_and(|(size, full)| size >= full)
    }
}

record! {
    /// Asks a leader to let the sender in, or renews its statement.
    pub struct JoinSubgroup<P> {
        1 => statement: Statement<P>,
    }
}

record! {
    /// Refuses a newcomer, because the subgroup is full. It should join or create another one (paths paper §2).
    pub struct Redirect {
        1 => subgroup: OverlayAddr,
        2 => join: Option<OverlayAddr>,
        3 => create: Option<OverlayAddr>,
    }
}

record! {
    /// The ordered list of members: the leader first, then the candidates (paths paper §2).
    pub struct MemberList<P> {
        1 => subgroup: OverlayAddr,
        /// Grows with each change of leader.
        2 => term: u64,
        /// Grows with each change of the list.
        3 => version: u64,
        /// Equal lists in one process share their statements.
        4 => members: List<Shared<Statement<P>>, MAX_MEMBERS>,
        /// The leader's signature over subgroup, term, version and members.
        5 => signature: Blob<96>,
    }
}

impl<P: Peer> MemberList<P> {
    /// Signs this version as its leader.
    pub fn sign(mut self, keys: &dyn Keys<P>) -> Self {
        self.signature = self.list_root().sign(keys).signature;
        self
    }

    /// Returns the root of this version with the leader's signature.
    pub fn list_root(&self) -> ListRoot {
        let mut hasher = hasher!("neblo 1 member list");
        self.members.iter().for_each(|member| _ = hasher.update(digest_of(member)));
        ListRoot {
            subgroup: self.subgroup,
            term: self.term,
            version: self.version,
            members: finish(&hasher),
            signature: self.signature.clone(),
        }
    }

    /// Returns the number of members without guests.
    pub fn size(&self) -> usize {
        self.members.iter().filter(|member| !member.guest).count()
    }

    /// Returns the leader's statement.
    pub fn leader(&self) -> Option<&Shared<Statement<P>>> {
        self.members.first()
    }

    /// Returns a member's statement.
    pub fn member(&self, peer: P) -> Option<&Shared<Statement<P>>> {
        self.members.iter().find(|member| member.contact.peer == peer)
    }
}

record! {
    /// The root of a list version: the part that the leader signs, and its signature. Members show it to each other (design D9).
    pub struct ListRoot {
        1 => subgroup: OverlayAddr,
        2 => term: u64,
        3 => version: u64,
        /// BLAKE3 over the BLAKE3 of each member.
        4 => members: [u8; 32],
        5 => signature: Blob<96>,
    }
}

impl ListRoot {
    /// Creates the root with which a member asks another one for its root. It is older than that of any list.
    pub(crate) fn request(subgroup: OverlayAddr) -> Self {
        Self { subgroup, term: 0, version: 0, members: [0; 32], signature: Blob::default() }
    }

    pub(crate) fn is_request(&self) -> bool {
        *self == Self::request(self.subgroup)
    }

    /// Returns whether this leader signed it.
    pub fn is_valid<P: Peer>(&self, keys: &dyn Keys<P>, leader: &Statement<P>) -> bool {
        self.is_signed_by(keys, &leader.contact.peer, &leader.identity)
    }

    /// Returns whether both roots have the same version but different members.
    pub fn contradicts(&self, other: &Self) -> bool {
        let version = |root: &Self| (root.subgroup, root.term, root.version);
        version(self) == version(other) && self.members != other.members
    }
}

record! {
    /// Proves that a leader has signed two lists of one version. Members that verify it depose the leader (design D9).
    pub struct EquivocationProof {
        1 => first: ListRoot,
        2 => second: ListRoot,
    }
}

record! {
    /// A member and its new place in the list.
    pub struct Moved {
        1 => peer: Blob<64>,
        2 => place: u16,
    }
}

record! {
    /// The change from one version of the list to the next.
    pub struct MemberChange<P> {
        1 => subgroup: OverlayAddr,
        2 => term: u64,
        /// The new version.
        3 => version: u64,
        4 => removed: List<Blob<64>, MAX_MEMBERS>,
        /// New statements. Each replaces the member's old one, or goes to the end.
        5 => added: List<Shared<Statement<P>>, MAX_MEMBERS>,
        /// The leader's signature over the whole new list.
        6 => signature: Blob<96>,
        /// Moves to apply in order, after removals and additions.
        7 => moved: List<Moved, MAX_MEMBERS>,
    }
}

record! {
    /// Asks for the whole list, because the sender has missed a version.
    pub struct AskMembers {
        1 => subgroup: OverlayAddr,
    }
}

record! {
    /// The sender leaves the subgroup.
    pub struct LeaveSubgroup {
        1 => subgroup: OverlayAddr,
    }
}

record! {
    /// The sender no longer leads. It is not a multicast neighbour until it greets again.
    pub struct SteppedDown {}
}

record! {
    /// Tells the next candidate that the leader of this term is dead.
    pub struct Suspect {
        1 => subgroup: OverlayAddr,
        2 => term: u64,
    }
}

record! {
    /// A neighbour of this member in the circle gets no answer from it (design D14). The receiver should check its own link.
    pub struct SilentMember<P> {
        1 => subgroup: OverlayAddr,
        2 => member: Contact<P>,
    }
}

record! {
    /// The leader's order to a candidate to lead from now on. The table has gone ahead (paths paper §4).
    pub struct Lead {
        1 => subgroup: OverlayAddr,
        2 => term: u64,
        /// Whether the old leader leaves the subgroup.
        3 => leaving: bool,
    }
}

record! {
    /// The leader's request to join another subgroup, because this one is too small (paths paper §2).
    ///
    /// With the same subgroup in `to`, the request names its new leader.
    pub struct MoveTo<P> {
        1 => subgroup: OverlayAddr,
        2 => to: OverlayAddr,
        3 => leader: Contact<P>,
    }
}

impl<P> MoveTo<P> {
    /// Names the new leader of the same subgroup.
    pub(super) fn new_leader(subgroup: OverlayAddr, leader: Contact<P>) -> Self {
        Self { subgroup, to: subgroup, leader }
    }
}

record! {
    /// A leader's entry in the registry and at other leaders.
    pub struct LeaderRow<P> {
        1 => statement: Shared<Statement<P>>,
        2 => term: u64,
        /// Number of members, including the leader but no guests.
        3 => size: u16,
        /// Number of members at which it is full.
        4 => full: u16,
        /// The leader's signature.
        5 => signature: Blob<96>,
    }
}

impl<P: Peer> LeaderRow<P> {
    /// Returns whether the leader signed the row, and its statement is valid.
    pub fn is_valid(&self, keys: &dyn Keys<P>, cost: &JoinCost, unix: u64) -> bool {
        let leader = &self.statement;
        leader.is_valid(keys, cost, unix) && self.is_signed_by(keys, &leader.contact.peer, &leader.identity)
    }
}

record! {
    /// Asks another leader to become a multicast neighbour (design D13).
    pub struct LeaderHello<P> {
        1 => row: LeaderRow<P>,
        2 => answer: bool,
    }
}

record! {
    /// Asks a peer for its pass to a circle (design D28).
    pub struct AskPasses {
        /// A hash of the network's secret and both peers.
        1 => proof: [u8; 16],
        /// Whether the sender also wants the passes of the receiver's friends.
        2 => friends: bool,
        /// Further peers whose passes it wants.
        3 => peers: List<Blob<64>, MAX_MEMBERS>,
    }
}

record! {
    /// Passes of members of a circle.
    pub struct Passes<P> { 1 => passes: List<Pass<P>, MAX_PASSES_AT_ONCE> }
}

record! {
    /// Asks a member for its removals, unless it has the same as the sender.
    pub struct CompareRemovals {
        /// A hash over the sender's removals, if it has any.
        1 => digest: Option<[u8; 8]>,
        2 => answer: bool,
    }
}

record! {
    /// Codes that members have taken back.
    pub struct Removals { 1 => removals: List<Removal, MAX_PASSES_AT_ONCE> }
}

record! {
    /// Says which leader a member of a circle follows, if any (design D29).
    pub struct Vote<P> {
        1 => subgroup: Option<OverlayAddr>,
        2 => leader: Option<Contact<P>>,
        /// Whether the sender wants the receiver's vote.
        3 => asks: bool,
    }
}

choice! {
    /// The messages of subgroups.
    pub enum SubgroupMessage<P> {
        0 => AskSubgroup(AskSubgroup),
        1 => SubgroupInfo(SubgroupInfo<P>),
        2 => Join(JoinSubgroup<P>),
        3 => Redirect(Redirect),
        4 => Members(MemberList<P>),
        5 => Change(MemberChange<P>),
        6 => AskMembers(AskMembers),
        7 => Leave(LeaveSubgroup),
        8 => Suspect(Suspect),
        9 => LeaderHello(LeaderHello<P>),
        10 => Compare(ListRoot),
        11 => EquivocationProof(EquivocationProof),
        12 => Lead(Lead),
        13 => MoveTo(MoveTo<P>),
        /// Tells multicast neighbours about a subgroup's new leader. A size of 0 means that the subgroup has ended.
        14 => LeaderNews(LeaderRow<P>),
        /// Tells multicast neighbours that the sender no longer leads.
        15 => SteppedDown(SteppedDown),
        /// Reports a neighbour on the member list that does not answer.
        16 => SilentMember(SilentMember<P>),
        17 => AskPasses(AskPasses),
        18 => Passes(Passes<P>),
        19 => CompareRemovals(CompareRemovals),
        20 => Removals(Removals),
        21 => Vote(Vote<P>),
        /// A message for the part `line`.
        22 => Line(LineMessage),
    }
}

impl<P> SubgroupMessage<P> {
    /// Returns whether a peer that leads nothing sends this message, as after a restart.
    pub(super) fn is_from_newcomer(&self) -> bool {
        matches!(
            self,
            Self::AskSubgroup(_) | Self::SubgroupInfo(_) | Self::Join(_) | Self::Leave(_) | Self::SteppedDown(_)
        )
    }
}

choice! {
    /// Requests to the registry, sent as payload to an overlay address.
    pub enum RegistryRequest<P> {
        0 => Register(LeaderRow<P>),
        1 => Find(FindRows),
        2 => Unregister(Unregister),
    }
}

record! {
    /// Removes a subgroup's registration. Only its registered leader can do so.
    pub struct Unregister {
        1 => subgroup: OverlayAddr,
        2 => term: u64,
        /// The leader's signature.
        3 => signature: Blob<96>,
    }
}

impl Unregister {
    /// Creates and signs the request.
    pub fn of<P: Peer>(keys: &dyn Keys<P>, subgroup: OverlayAddr, term: u64) -> Self {
        Self { subgroup, term, signature: Blob::default() }.sign(keys)
    }

    /// Returns whether the leader in this row signed it.
    pub fn is_valid<P: Peer>(&self, keys: &dyn Keys<P>, row: &LeaderRow<P>) -> bool {
        let leader = &row.statement;
        row.term <= self.term && self.is_signed_by(keys, &leader.contact.peer, &leader.identity)
    }
}

record! {
    /// Asks for the rows at an address.
    pub struct FindRows {
        1 => most: u16,
        /// A digest of the rows that the sender knows. If it fits, the answer contains no rows.
        2 => known: Option<u64>,
    }
}

record! {
    /// The rows at an address.
    pub struct Rows<P> {
        1 => rows: List<LeaderRow<P>, MAX_ROWS>,
        /// Whether the sender already knows exactly these rows.
        2 => same: bool,
    }
}

standalone!(RegistryRequest<P>, Rows<P>);

signed!(
    Statement<P>: b"neblo 1 member statement",
    ListRoot: b"neblo 1 member list",
    LeaderRow<P>: b"neblo 1 leader",
    Unregister: b"neblo 1 unregister",
);
