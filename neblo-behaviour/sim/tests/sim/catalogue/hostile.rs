//! Leaders and members that lie about shards.

use neblo_protocol::catalogue::CATALOGUE_ROOM;
use neblo_protocol::catalogue_rpc::{Difference, ShelfHead, ShelfNews};
use neblo_protocol::{Blob, List};

use super::*;

/// Returns the last head that a leader has signed, as any member sees it.
fn catch_head(sim: &mut Simulation, leader: u32, members: &[u32]) -> ShelfHead<u32> {
    let caught = Rc::<RefCell<Option<ShelfHead<u32>>>>::default();
    let slot = caught.clone();
    sim.watch_frames(move |sent| match read_catalogue(sent.frame) {
        Some(CatalogueMessage::News(news)) if news.head.leader.peer == leader => {
            *slot.borrow_mut() = Some(news.head.clone())
        }
        _ => {}
    });
    let is_led = |peer: &&u32| sim.node(**peer).subgroups().home().is_some_and(|home| home.is_led_by(leader));
    let member = *members.iter().find(is_led).unwrap();
    publish(sim, member, 500);
    sim.run(Duration::from_secs(8));
    caught.take().unwrap()
}

fn create_frame(head: ShelfHead<u32>, difference: Option<Difference>) -> Frame<u32> {
    let news = ShelfNews { head, difference, pages: List::default() };
    Frame::Directory(DirectoryMessage::Catalogue(CatalogueMessage::News(Box::new(news))))
}

#[test]
fn a_leader_that_claims_all_the_room_hides_no_other_shard() {
    let (mut sim, members) = start_filled(seeds(5_100..5_101).start, 36, 12, 60);
    let (liar, others) = leaders(&sim).split_first().map(|(liar, others)| (*liar, others.to_vec())).unwrap();
    let head = catch_head(&mut sim, liar, &members);
    let is_led_by_other = |peer: &u32| !sim.node(*peer).subgroups().home().unwrap().is_led_by(liar);
    let members: Vec<_> = members.into_iter().filter(is_led_by_other).collect();
    let honest = sim.node(members[0]).catalogue().rows().filter(|(subgroup, _)| *subgroup != head.subgroup).count();
    let subgroup = head.subgroup;
    let huge = ShelfHead { version: u64::MAX, root: [9; 16], size: CATALOGUE_ROOM - 1_000, ..head }
        .sign(&StandInKeys::new(liar));
    others.iter().for_each(|leader| sim.inject(liar, *leader, create_frame(huge.clone(), None)));
    sim.run(Duration::from_secs(2));
    for peer in members {
        let catalogue = sim.node(peer).catalogue();
        assert_eq!((catalogue.state(), catalogue.count_rows()), (CatalogueState::Partial, honest));
        assert!(catalogue.rows().all(|(shard, _)| shard != subgroup));
    }
}

#[test]
fn nobody_but_its_leader_changes_a_shard() {
    let (mut sim, members) = start_filled(seeds(5_105..5_106).start, 36, 12, 20);
    let all_leaders = leaders(&sim);
    let head = catch_head(&mut sim, all_leaders[0], &members);
    let victim =
        *members.iter().find(|peer| sim.node(**peer).subgroups().home().unwrap().is_led_by(all_leaders[1])).unwrap();
    let before: Vec<_> = sim.node(victim).catalogue().rows().map(|(_, row)| row.clone()).collect();
    let invented = ShelfRow { number: 1, key: [0; 32], expiry_day: 30_000, payload: Blob::default(), is_owned: true };
    let difference = Some(Difference { added: List::chop(vec![invented]), removed: List::default() });
    // Its own leader adds a row to a real head, then changes the head. A fellow member signs a head of its own.
    sim.inject(all_leaders[1], victim, create_frame(head.clone(), difference.clone()));
    sim.inject(all_leaders[1], victim, create_frame(ShelfHead { version: u64::MAX, size: 0, ..head.clone() }, None));
    let liar = *members.iter().find(|peer| **peer != victim).unwrap();
    let own = {
        use neblo_protocol::seal::Keys;
        let keys = StandInKeys::new(liar);
        let (leader, identity) = (neblo_protocol::context::Contact::bare(liar), Blob::new(keys.identity()).unwrap());
        ShelfHead { leader, identity, size: 0, ..head }.sign(&keys)
    };
    [victim, all_leaders[1]]
        .into_iter()
        .for_each(|to| sim.inject(liar, to, create_frame(own.clone(), difference.clone())));
    sim.run(Duration::from_secs(2));
    assert!(sim.node(victim).catalogue().rows().map(|(_, row)| row).eq(&before));
    assert_eq!(sim.node(victim).catalogue().state(), CatalogueState::Whole);
}

#[test]
fn neighbours_that_send_no_pages_only_cost_time() {
    let mut sim = start_ready_network(seeds(5_110..5_111).start, 20, 75);
    let (leader, members) = (leaders(&sim)[0], list_members(&sim));
    (0..2_000).for_each(|nth| publish(&mut sim, members[nth % members.len()], nth));
    sim.run(Duration::from_secs(20));
    sim.filter_frames(move |sent| {
        sent.from == leader || !matches!(read_catalogue(sent.frame), Some(CatalogueMessage::Page(_)))
    });
    follow(&mut sim, &members);
    wait_for_rows(&mut sim, &members, 2_000, 15);
}
