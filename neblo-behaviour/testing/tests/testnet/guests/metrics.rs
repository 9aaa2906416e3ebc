//! The counters of two networks in one registry.

use std::collections::BTreeSet;

use prometheus_client::encoding::text::encode;
use prometheus_client::registry::Registry;

use super::*;

#[test]
fn a_scrape_of_two_networks_has_each_family_once() {
    run(async |net| {
        let all = start_network(&net, 4, |_| Options::default()).await;
        wait_until_ready(&net, &all).await;
        let mut registry = Registry::default();
        for (node, name) in all.iter().zip(["chat", "music"]) {
            node.with_neblo(|neblo| neblo_behaviour::register_metrics!(neblo, registry.sub_registry_with_prefix(name)));
        }
        let mut scrape = String::new();
        encode(&mut scrape, &registry).unwrap();
        println!("{scrape}");
        let mut families = BTreeSet::new();
        for family in scrape.lines().filter_map(|line| line.strip_prefix("# TYPE ")) {
            assert!(families.insert(family), "{family}");
        }
        assert!(
            families.contains("chat_neblo_swarm_dials counter") && families.contains("music_neblo_swarm_dials counter")
        );
    });
}
