//! Tests that a leader checks the heads and pages of other leaders, however they reach it.

use rand::SeedableRng;
use rand::rngs::StdRng;

use super::*;
use crate::catalogue::Home;
use crate::catalogue_rpc::CatalogueMessage;
use crate::codec::{Blob, List};
use crate::context::{Contact, Outputs};
use crate::interface::Verdict;
use crate::seal::{KeyCtx, Keys};
use crate::stand_in::StandInKeys;

type Out = Outputs<u32, Catalogue<u32>>;

const NEIGHBOUR: u32 = 1;
/// The leader of `SHARD`.
const OWNER: u32 = 2;
const SHARD: OverlayAddr = OverlayAddr(2);
const PAGE: PageName = PageName { last: u64::MAX, digest: [1; 16] };
/// The time of all news. A comparison with a neighbour of the first moment is due by then.
const NOW: Time = Time(2_000_000);

fn act_at(
    now: Time,
    leader: &mut Catalogue<u32>,
    act: impl FnOnce(&mut Catalogue<u32>, &mut CatalogueCtx<'_, u32>),
) -> Out {
    let mut out = Out::default();
    let rng = &mut StdRng::seed_from_u64(1);
    act(leader, &mut KeyCtx { now, unix: 0, rng, keys: &StandInKeys::new(0), me: &Contact::bare(0), out: &mut out });
    out
}

/// Creates a leader that knows both others, and has just asked its neighbour to compare heads.
fn create_leader() -> Catalogue<u32> {
    let mut leader = Catalogue::new(0, [0; 32]);
    act_at(Time(0), &mut leader, |leader, ctx| {
        leader.follow(ctx, Vec::new());
        let home = Home { subgroup: OverlayAddr(0), leader: &Contact::bare(0), members: &[] };
        leader.set_home(ctx, Some(home), Vec::new());
        leader.review(ctx, vec![(OverlayAddr(1), Contact::bare(NEIGHBOUR)), (SHARD, Contact::bare(OWNER))]);
        leader.set_neighbour(ctx, NEIGHBOUR, true);
    });
    assert_eq!(leader.take_due_comparisons(NOW).len(), 1);
    leader
}

/// Returns news in the owner's name. Its head stands for the single page `PAGE`.
fn sign_news(signer: u32, pages: Vec<PageName>) -> CatalogueMessage<u32> {
    let head = ShelfHead {
        leader: Contact::bare(OWNER),
        identity: Blob::new(StandInKeys::new(OWNER).identity()).unwrap(),
        subgroup: SHARD,
        version: 1,
        sealing: [2; 32],
        root: hash_pages(&[PAGE]),
        size: 1_000,
        signature: Blob::default(),
    };
    let head = head.sign(&StandInKeys::new(signer));
    CatalogueMessage::News(Box::new(ShelfNews { head, difference: None, pages: List::chop(pages) }))
}

#[test]
fn a_head_from_its_leader_or_from_a_comparison_needs_its_leaders_signature() {
    for from in [OWNER, NEIGHBOUR] {
        for signer in [NEIGHBOUR, OWNER] {
            let mut leader = create_leader();
            let news = sign_news(signer, Vec::new());
            let out = act_at(NOW, &mut leader, |leader, ctx| leader.on_message(ctx, from, news));
            assert_eq!(leader.shards.contains_key(&SHARD), signer == OWNER, "from {from}");
            let is_passed_on = out.events.iter().any(|event| matches!(event, CatalogueEvent::Multicast(_)));
            assert_eq!(is_passed_on, signer == OWNER && from == NEIGHBOUR);
        }
    }
}

#[test]
fn a_head_from_the_multicast_needs_its_leaders_signature() {
    for (signer, verdict) in [(NEIGHBOUR, Verdict::Reject), (OWNER, Verdict::Accept)] {
        let mut leader = create_leader();
        let bytes = sign_news(signer, Vec::new()).to_bytes();
        act_at(NOW, &mut leader, |leader, ctx| assert_eq!(leader.on_multicast(ctx, &bytes), verdict));
        assert_eq!(leader.shards.contains_key(&SHARD), signer == OWNER);
    }
}

#[test]
fn a_node_loads_only_pages_whose_names_match_the_signed_root() {
    for page in [PageName { digest: [9; 16], ..PAGE }, PAGE] {
        let mut leader = create_leader();
        let out = act_at(NOW, &mut leader, |leader, ctx| {
            leader.on_message(ctx, OWNER, sign_news(OWNER, Vec::new()));
            leader.on_message(ctx, OWNER, sign_news(OWNER, vec![page.clone()]));
        });
        let is_loading = out.sent.iter().any(|(_, message)| matches!(message, CatalogueMessage::AskPage(_)));
        assert_eq!(is_loading, page == PAGE);
    }
}
