//! Puts a node's counters into the program's Prometheus registry.

use std::sync::{Arc, Weak};

use super::Behaviour;
use super::shared::Shared;

/// Adds the counters of a [`Behaviour`] to a registry of `prometheus-client`, with the prefix `neblo`. Each scrape reads their present
/// values.
///
/// It is a macro so that it uses the program's own `prometheus-client`, which must be among the program's dependencies. No counter names a
/// peer. For two networks in one swarm, pass each a sub-registry with a prefix of its own, because a scrape may have each name only once.
///
/// ```
/// # use neblo_behaviour::{Behaviour, Config};
/// # let neblo = Behaviour::new(&libp2p::identity::Keypair::generate_ed25519(), Config::default().with_join_cost(0));
/// let mut registry = prometheus_client::registry::Registry::default();
/// neblo_behaviour::register_metrics!(&neblo, &mut registry);
/// # let music = Behaviour::new(&libp2p::identity::Keypair::generate_ed25519(), Config::default().with_join_cost(0));
/// neblo_behaviour::register_metrics!(&music, registry.sub_registry_with_prefix("music"));
/// let mut text = String::new();
/// prometheus_client::encoding::text::encode(&mut text, &registry).unwrap();
/// assert!(text.contains("neblo_swarm_dials_total 0"));
/// assert!(text.contains("music_neblo_swarm_dials_total 0"));
/// ```
#[macro_export]
macro_rules! register_metrics {
    ($behaviour:expr, $registry:expr $(,)?) => {{
        #[derive(Debug)]
        struct NebloCollector($crate::swarm::Metrics);

        impl ::prometheus_client::collector::Collector for NebloCollector {
            fn encode(&self, mut encoder: ::prometheus_client::encoding::DescriptorEncoder<'_>) -> ::std::fmt::Result {
                use ::prometheus_client::encoding::EncodeMetric;
                use ::prometheus_client::metrics::{MetricType, counter::ConstCounter};

                for (name, value) in self.0.list_counters() {
                    let help = name.replace('_', " ");
                    let counter = encoder.encode_descriptor(&name, &help, None, MetricType::Counter)?;
                    ConstCounter::new(value).encode(counter)?;
                }
                Ok(())
            }
        }

        let collector = ::std::boxed::Box::new(NebloCollector($crate::swarm::Behaviour::metrics($behaviour)));
        let registry: &mut ::prometheus_client::registry::Registry = $registry;
        registry.sub_registry_with_prefix("neblo").register_collector(collector);
    }};
}

/// Reads a node's counters from any thread, without a wait. [`register_metrics!`](crate::register_metrics) gives them to Prometheus.
#[derive(Clone, Debug)]
pub struct Metrics(Weak<Shared>);

impl Metrics {
    /// Lists the counters of [`Behaviour::status`], under names that Prometheus accepts. The list is empty once the node is gone.
    #[must_use]
    pub fn list_counters(&self) -> Vec<(String, u64)> {
        let Some(shared) = self.0.upgrade() else { return Vec::new() };
        let of_node = shared.node_counters.lock().clone();
        let counters = shared.counters.list().into_iter().chain(of_node);
        counters.map(|(words, value)| (format_name(words), value)).collect()
    }
}

fn format_name(words: &str) -> String {
    words.replace('\'', "").replace(|letter: char| !letter.is_ascii_alphanumeric(), "_")
}

impl Behaviour {
    /// Returns a reader of this node's counters.
    #[must_use]
    pub fn metrics(&self) -> Metrics {
        Metrics(Arc::downgrade(&self.shared))
    }

    /// Lets a scrape on another thread see the protocol's counters.
    pub(super) fn copy_node_counters(&self) {
        let mut copy = self.shared.node_counters.lock();
        copy.clear();
        copy.extend(self.node().list_counters());
    }
}
