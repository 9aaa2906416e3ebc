//! Measures the catalogue beside a lookup, for docs/measurements.md.

use std::cell::Cell;

use super::*;

/// Publications that are replaced to measure the cost of one change.
const REPLACED: usize = 10;
/// The part of all publications that is replaced in a day.
const REPLACED_A_DAY: f64 = 0.05;
/// Rows that all followers together may hold. With more, only some members follow.
const ROWS_IN_MEMORY: usize = 6_400_000;

/// Counts the bytes that some peers send and receive: for the catalogue, and sealed over paths.
fn count_bytes(sim: &mut Simulation, peers: &[u32]) -> Rc<Cell<[usize; 2]>> {
    let (bytes, peers) = (Rc::<Cell<[usize; 2]>>::default(), peers.iter().copied().collect::<BTreeSet<_>>());
    let counted = bytes.clone();
    sim.watch_frames(move |sent| {
        let kind = match sent.frame {
            Frame::Directory(DirectoryMessage::Catalogue(_)) => 0,
            Frame::Path(PathMessage::Up(_) | PathMessage::Down(_)) => 1,
            _ => return,
        };
        let ends = usize::from(peers.contains(&sent.from)) + usize::from(peers.contains(&sent.to));
        if ends > 0 {
            let mut all = counted.get();
            all[kind] += ends * sent.frame.encoded_len();
            counted.set(all);
        }
    });
    bytes
}

fn measure(peers: usize, sizes: &[usize]) {
    let mut sim = Simulation::new(1, Conditions::default());
    sim.keep_events(false);
    sim.count_bytes(false);
    sim.model_idle_links(true);
    grow(&mut sim, peers, &Config::default());
    sim.run(Duration::from_secs(200));
    let mut members = list_members(&sim);
    let newcomers = members.split_off(members.len() - sizes.len());
    let most = (ROWS_IN_MEMORY / sizes.last().unwrap()).min(members.len());
    let followers: Vec<_> = (0..most).map(|nth| members[nth * members.len() / most]).collect();
    follow(&mut sim, &followers);
    let owner = |nth: usize| members[nth * 7919 % members.len()];
    let mut published = 0;
    for (rows, newcomer) in sizes.iter().copied().zip(newcomers) {
        (published..rows).for_each(|nth| publish(&mut sim, owner(nth), nth));
        published = rows;
        wait_for_rows(&mut sim, &followers, rows, 900);
        sim.run(Duration::from_secs(30));
        sim.take_answers();

        let bytes = count_bytes(&mut sim, &followers);
        sim.run(Duration::from_secs(960));
        let idle = bytes.take()[0] as f64 / followers.len() as f64 * 3600.0 / 960.0;
        let mut slowest = Duration::ZERO;
        for nth in 0..REPLACED {
            withdraw(&mut sim, owner(nth), nth);
            wait_for_rows(&mut sim, &followers, rows - 1, 20);
            publish(&mut sim, owner(nth), nth);
            slowest = slowest.max(wait_for_rows(&mut sim, &followers, rows, 20));
        }
        let replacing = bytes.take()[0] as f64 / followers.len() as f64 / REPLACED as f64;
        let hourly = idle + replacing * rows as f64 * REPLACED_A_DAY / 24.0;

        let bytes = count_bytes(&mut sim, &[newcomer]);
        follow(&mut sim, &[newcomer]);
        let (loading, first) = (wait_for_rows(&mut sim, &[newcomer], rows, 120), bytes.take()[0]);
        // The first lookup opens a path.
        look_up(&mut sim, newcomer, b"nothing");
        let began = (sim.now(), bytes.take()).0;
        let (hits, _, asked) = look_up(&mut sim, newcomer, b"file 7 ");
        assert_eq!(hits.len(), 1);
        println!(
            "{peers} peers, {asked} leaders, {} follow, {rows} publications: {hourly:.0} B an hour ({idle:.0} idle, {replacing:.0} \
             for each replaced one); found everywhere within {slowest:.2?}; first load {first} B in {loading:.2?}, {:.2} s of 10 \
             Mbit/s; a lookup takes {:.2?} and {} B",
            followers.len(),
            first as f64 / 1_250_000.0,
            sim.now().since(began),
            bytes.take()[1],
        );
    }
}

#[test]
fn fifty_peers() {
    measure(50, &[100, 1_000]);
}

#[test]
#[ignore = "takes minutes and 5 GB: cargo test -p neblo-sim --test sim catalogue::figures -- --include-ignored --nocapture"]
fn many_publications_and_peers() {
    measure(50, &[100_000]);
    measure(6_400, &[100, 1_000, 100_000]);
}
