//! Only invited nodes get in, and a code can be taken back.

use neblo_protocol::interface::Failure;
use neblo_protocol::node::Frame;
use neblo_protocol::subgroup::SubgroupMessage;

use super::*;

#[test]
fn a_stranger_gets_nothing_but_a_question() {
    let mut friends = Friends::gather(4_100, 5, Config::default());
    let sent = Rc::<RefCell<Vec<Frame<u32>>>>::default();
    let to_strangers = sent.clone();
    friends.sim.watch_frames(move |sent| {
        if sent.from < 5 && sent.to >= 5 {
            to_strangers.borrow_mut().push(sent.frame.clone());
        }
    });
    // Both know the network's name. One has a circle of its own, and the other none.
    let other_founder = friends.join(Chain::found(&StandInKeys::new(5)), 0);
    let open = friends.sim.join(Config::default(), &[1]);
    friends.sim.run(Duration::from_secs(120));
    assert!(sent.borrow().len() > 1);
    for frame in sent.borrow().iter() {
        assert!(matches!(frame, Frame::Subgroup(SubgroupMessage::AskPasses(_))), "{frame:?}");
    }
    for stranger in [other_founder, open] {
        assert_eq!(friends.sim.node(stranger).address(), None);
    }
    assert_eq!(friends.describe(0).nodes.len(), 4);
}

#[test]
fn a_forged_code_lets_nobody_in() {
    let mut friends = Friends::gather(4_101, 4, Config::default());
    let forger = StandInKeys::new(4);
    let invite = Chain::found(&forger).invite(&forger, &code_keys(9), [0; 16], 1).unwrap();
    let mut chain = invite.accept(&code_keys(9), &forger.identity()).unwrap();
    chain.founder = friends.chains[0].founder.clone();
    let forger = friends.join(chain, 0);
    friends.sim.run(Duration::from_secs(60));
    assert_eq!(friends.sim.node(forger).address(), None);
    assert!((0..4).all(|peer| !friends.sim.node(peer).admits(forger)));
}

#[test]
fn nodes_behind_one_code_are_too_few_to_share() {
    let mut friends = Friends::found(4_102, Config::default());
    for _ in 0..6 {
        friends.invite(0, 1, 1);
        friends.sim.run(Duration::from_millis(300));
    }
    friends.wait_until_together(&[0, 1, 2, 3, 4, 5, 6], 30);
    let token = announce(&mut friends.sim, 3, b"photo");
    assert!(matches!(friends.sim.answers(3, token), [Answer::Failed(Failure::TooWeak { members: 2 })]));
    assert!(!friends.sim.node(0).status().ready);

    // A code for five counts as the two who have come.
    let class = [(); 2].map(|()| friends.invite(0, 2, 5));
    friends.wait_until_together(&[0, 3, class[0], class[1]], 30);
    assert_eq!(friends.sim.node(3).status().anonymity_set, 4);
    let token = announce(&mut friends.sim, 3, b"photo");
    let is_announced = |sim: &Simulation| matches!(sim.answers(3, token), [Answer::Announced(_)]);
    assert!(friends.sim.run_until(Duration::from_secs(10), is_announced));
}

#[test]
fn a_code_is_taken_back_with_all_who_came_through_it() {
    for seed in seeds(4_110..4_116) {
        let mut friends = Friends::gather(seed, 7, Config::default());
        // The next leader is among those that go.
        let guests = [20, 21].map(|code| friends.invite(1, code, 0));
        friends.wait_until_together(&[0, guests[0], guests[1]], 30);
        friends.sim.run(Duration::from_secs(2));
        friends.sim.kill(0);
        friends.wait_until_together(&[1, 2, 3, 4, 5, 6], 30);
        friends.restart(0);
        friends.wait_until_together(&[0, 1, 2, 3, 4, 5, 6], 60);
        assert_eq!(leader_of(&friends.sim, 0), Some(1), "seed {seed}");

        // Nobody can take back a code above or beside itself.
        friends.remove(guests[0], 1);
        friends.remove(2, 3);
        friends.sim.run(Duration::from_secs(5));
        friends.wait_until_together(&[0, 1, 2, 3, 4, 5, 6, guests[0], guests[1]], 1);

        friends.sim.kill(6);
        friends.remove(0, 1);
        friends.sim.run(Duration::from_secs(1));
        let (staying, removed) = ([0, 2, 3, 4, 5], [1, guests[0], guests[1]]);
        for peer in staying {
            assert!(removed.iter().all(|removed| !friends.sim.node(peer).admits(*removed)), "seed {seed}");
        }
        friends.wait_until_together(&staying, 20);

        // A friend who was away learns it from the others, although the founder has gone.
        friends.sim.kill(0);
        friends.restart(6);
        friends.restart(1);
        let late = friends.invite(0, 1, 1);
        friends.sim.command(late, |_| Command::AddKnownPeers { known: vec![contact(2)] });
        friends.sim.run(Duration::from_secs(30));
        friends.wait_until_together(&[2, 3, 4, 5, 6], 60);
        assert_eq!(friends.sim.node(6).status().members, 5, "seed {seed}");
        assert!(!friends.sim.node(6).admits(1) && !friends.sim.node(2).admits(late), "seed {seed}");
        assert!(friends.describe(1).is_removed && !friends.describe(2).is_removed, "seed {seed}");
    }
}

#[test]
fn a_closed_code_keeps_all_who_came_through_it_even_behind_its_inviters_back() {
    for seed in seeds(4_160..4_168) {
        let mut friends = Friends::gather(seed, 4, Config::default());
        // A second computer uses the code of friend 1 while the founder is away.
        friends.sim.kill(0);
        let missed = friends.invite(0, 1, 1);
        friends.sim.command(missed, |_| Command::AddKnownPeers { known: vec![contact(2)] });
        friends.wait_until_together(&[1, 2, 3, missed], 90);
        friends.sim.run(Duration::from_secs(2));
        [1, 2, 3, missed].into_iter().for_each(|peer| friends.sim.kill(peer));

        // The founder is alone when it closes the code. So it refuses the second computer at first.
        friends.restart(0);
        friends.sim.run(Duration::from_secs(10));
        friends.close(0, 1);
        let late = friends.invite(0, 1, 1);
        friends.restart(missed);
        friends.sim.command(missed, |_| Command::AddKnownPeers { known: vec![contact(0)] });
        friends.sim.run(Duration::from_secs(20));
        assert!(friends.describe(late).is_latecomer && friends.describe(missed).is_latecomer, "seed {seed}");

        [1, 2].into_iter().for_each(|peer| friends.restart(peer));
        friends.wait_until_together(&[0, 1, 2, missed], 60);
        assert!(!friends.describe(missed).is_removed, "seed {seed}");

        // A friend who was away learns it from the others, although the founder has gone.
        friends.sim.kill(0);
        friends.restart(3);
        friends.wait_until_together(&[1, 2, 3, missed], 60);
        friends.sim.command(late, |_| Command::AddKnownPeers { known: vec![contact(3)] });
        friends.sim.run(Duration::from_secs(30));
        assert!([1, 2, 3, missed].iter().all(|peer| !friends.sim.node(*peer).admits(late)), "seed {seed}");
        assert!(friends.describe(late).is_removed, "seed {seed}");
    }
}

#[test]
fn a_latecomer_whom_an_uninformed_member_lets_in_keeps_no_member_out() {
    for seed in seeds(4_170..4_186) {
        let (mut friends, uninformed, others) = (Friends::gather(seed, 5, Config::default()), 4, [0, 1, 2, 3]);
        friends.sim.filter_frames(move |sent| sent.to != uninformed || !matches!(sent.frame, Frame::Closing(_)));
        friends.close(0, 1);
        friends.sim.run(Duration::from_secs(2));
        others.iter().for_each(|peer| friends.sim.kill(*peer));
        friends.sim.run(Duration::from_secs(60));
        let late = friends.invite(0, 1, 1);
        friends.sim.filter_frames(move |sent| {
            ![uninformed, late].contains(&sent.to) || !matches!(sent.frame, Frame::Closing(_))
        });
        friends.sim.command(late, |_| Command::AddKnownPeers { known: vec![contact(uninformed)] });
        friends.wait_until_together(&[uninformed, late], 90);
        if seed % 2 == 1 {
            // The latecomer then runs the ring, and leads.
            friends.sim.kill(uninformed);
            friends.sim.run(Duration::from_secs(60));
            friends.restart(uninformed);
            friends.wait_until_together(&[uninformed, late], 60);
        }
        others.iter().for_each(|peer| friends.restart(*peer));
        friends.wait_until_together(&[0, 1, 2, 3, uninformed], 60);
        let are_ready = |sim: &Simulation| others.iter().all(|peer| sim.node(*peer).status().ready);
        assert!(friends.sim.run_until(Duration::from_secs(30), are_ready), "seed {seed}");
        assert!(others.iter().all(|peer| !friends.sim.node(*peer).admits(late)), "seed {seed}");
    }
}

#[test]
fn two_halves_of_a_circle_find_each_other_again() {
    for seed in seeds(4_120..4_132) {
        let people = 4 + seed as u32 % 9;
        let mut friends = Friends::gather(seed, people, Config::default());
        let halves = (0..people).map(|peer| (peer % 2) as u8).collect();
        friends.sim.set_conditions(Conditions { partition: halves, ..Conditions::default() });
        friends.sim.run(Duration::from_secs(120));
        assert_ne!(leader_of(&friends.sim, 0), leader_of(&friends.sim, 1), "seed {seed}");
        friends.sim.set_conditions(Conditions::default());
        friends.wait_until_together(&(0..people).collect::<Vec<_>>(), 90);
    }
}

#[test]
fn a_circle_comes_together_after_all_were_off() {
    for seed in seeds(4_140..4_152) {
        let people = 2 + seed as u32 % 11;
        let all: Vec<_> = (0..people).collect();
        let mut friends = Friends::gather(seed, people, Config::default());
        all.iter().for_each(|peer| friends.sim.kill(*peer));
        friends.sim.run(Duration::from_secs(60));
        all.iter().for_each(|peer| friends.restart(*peer));
        friends.wait_until_together(&all, 30);
    }
}

#[test]
fn a_closing_costs_a_large_circle_a_few_frames_for_each_member() {
    const MEMBERS: u32 = 30;
    let mut friends = Friends::gather(4_190, MEMBERS, Config::default());
    let frames = Rc::<RefCell<u32>>::default();
    let counted = frames.clone();
    friends.sim.watch_frames(move |sent| *counted.borrow_mut() += u32::from(matches!(sent.frame, Frame::Closing(_))));
    friends.close(0, 1);
    friends.sim.run(Duration::from_secs(2));
    assert!((0..MEMBERS).all(|peer| friends.knows_closing(peer, 1)));
    assert!(*frames.borrow() <= 3 * MEMBERS, "{} frames", frames.borrow());
}

#[test]
fn a_closing_reaches_a_member_of_a_large_circle_although_signer_and_leader_leave_it_out() {
    for seed in seeds(4_191..4_195) {
        let mut friends = Friends::gather(seed, 20, Config::default());
        let leader = leader_of(&friends.sim, 0).unwrap();
        let left_out = if leader == 5 { 6 } else { 5 };
        friends.sim.filter_frames(move |sent| {
            sent.to != left_out || ![0, leader].contains(&sent.from) || !matches!(sent.frame, Frame::Closing(_))
        });
        friends.close(0, 1);
        friends.sim.run(Duration::from_secs(5));
        assert!(!friends.knows_closing(left_out, 1), "seed {seed}: the story needs a member that no flood reaches");
        friends.sim.run(Duration::from_secs(60));
        assert!(friends.knows_closing(left_out, 1), "seed {seed}");
    }
}
