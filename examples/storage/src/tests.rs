use super::*;

fn options() -> Options {
    Options::parse_from(["storage"])
}

#[test]
fn no_block_is_lost_while_nodes_die_join_and_leave() {
    neblo_testing::run(async |net| {
        net.set_delay(std::time::Duration::from_millis(50));
        let wiring = Wiring::Testnet(net);
        assert_eq!(run(&wiring, &Options { nodes: 24, blocks: 120, rounds: 1, ..options() }).await.unwrap(), 0);
    });
}

#[test]
fn without_copies_a_block_dies_with_its_owner() {
    neblo_testing::run(async |net| {
        let wiring = Wiring::Testnet(net);
        let mut world = World::start(&wiring, 6, 1, StdRng::seed_from_u64(1)).await.unwrap();
        world.store(60, 100).await.unwrap();
        world.kill(3);
        assert!(world.read().await < 60);
    });
}

#[test]
fn impossible_options_are_refused() {
    neblo_testing::run(async |net| {
        let wiring = Wiring::Testnet(net);
        let error = run(&wiring, &Options { kill: 3, ..options() }).await.unwrap_err().to_string();
        assert!(error.contains("fewer than --copies 3"), "{error}");
        assert!(run(&wiring, &Options { copies: 9, ..options() }).await.is_err());
        assert!(run(&wiring, &Options { size: 65536, ..options() }).await.is_err());
    });
}
