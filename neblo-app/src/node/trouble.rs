//! Finds out what cuts a node off. Most often it is this computer or its network, and more nodes would not help then.

use libp2p::Multiaddr;
use neblo_behaviour::swarm::address::{ip, is_loopback};

use super::{
    datadir::{DataDir, IDENTITY_FILE},
    net::Net,
};
use crate::{
    config::Config,
    problem::{Code, Problem, quote},
};

/// Explains what cuts this node off, if it knows that.
pub(super) fn find_trouble(net: &Net, data: &DataDir, config: &Config) -> Option<Problem> {
    find_local_trouble(net, data, config).or_else(|| {
        let remembered = data.remembered();
        let is_known = remembered.known.get(&config.network).is_some_and(|known| !known.is_empty());
        (is_known && net.connected() == 0).then(|| {
            unreachable("none of your friends can be reached").hint(
                "check this computer's network connection. If it works, the friend whose computer connects you is away: your node joins the others by \
                 itself once one of them can be reached",
            )
        })
    })
}

/// The same for causes on this computer alone.
pub(super) fn find_local_trouble(net: &Net, data: &DataDir, config: &Config) -> Option<Problem> {
    find_twin(net, data).or_else(|| {
        (net.connected() == 0 && is_offline(&config.listen, &net.addresses())).then(|| {
            unreachable("this computer has no network connection")
                .hint("connect it to a network; the node then joins the others by itself")
        })
    })
}

/// Explains that another node runs with this identity.
pub(super) fn find_twin(net: &Net, data: &DataDir) -> Option<Problem> {
    net.has_twin().then(|| {
        let file = quote(&data.path().join(IDENTITY_FILE));
        unreachable("another node runs with the same identity, and the two cut each other off").hint(format!(
            "was this computer or its data directory copied? Stop one of the two nodes, delete its identity, here {file}, and start it \
             again: it gets a new one"
        ))
    })
}

/// Whether the computer has lost all addresses but those that only itself can reach.
fn is_offline(wanted: &[Multiaddr], now: &[Multiaddr]) -> bool {
    let is_local = |address: &Multiaddr| is_loopback(address) || ip(address).is_none();
    !wanted.iter().all(is_local) && now.iter().all(is_local)
}

fn unreachable(message: &str) -> Problem {
    Problem::new(Code::Unreachable, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_node_that_wants_a_network_can_be_offline() {
        let parse = |all: &[&str]| all.iter().map(|address| address.parse().unwrap()).collect::<Vec<Multiaddr>>();
        let (any, loopback) = (parse(&["/ip4/0.0.0.0/tcp/0", "/ip6/::/tcp/0"]), parse(&["/ip4/127.0.0.1/tcp/1"]));
        assert!(is_offline(&any, &loopback) && is_offline(&any, &[]));
        assert!(!is_offline(&loopback, &loopback));
        assert!(!is_offline(&any, &parse(&["/ip4/127.0.0.1/tcp/1", "/ip4/192.168.1.7/tcp/1"])));
    }
}
