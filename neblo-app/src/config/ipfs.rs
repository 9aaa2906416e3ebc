//! The table `[ipfs]` of `neblo.toml`.

use libp2p::Multiaddr;
use serde::{Deserialize, Serialize};

use crate::formats::codes::address;

/// Name of the table.
pub(super) const TABLE: &str = "ipfs";

/// The bootstrap peers of the public IPFS network. The last one serves networks that break the lookup of TXT records.
const PUBLIC_BOOTSTRAP: [&str; 5] = [
    "/dnsaddr/bootstrap.libp2p.io/p2p/QmNnooDu7bfjPFoTZYxMNLWUQJyrVwtbZg5gBMjTezGAJN",
    "/dnsaddr/bootstrap.libp2p.io/p2p/QmQCU2EcMqAqQPR2i9bChDtGNJchTbq5TbXJJ16u19uLTa",
    "/dnsaddr/bootstrap.libp2p.io/p2p/QmbLHAnMoJPWSCR5Zhtx6BHJX9KiKNN6tpvbUcqanj75Nb",
    "/dnsaddr/bootstrap.libp2p.io/p2p/QmcZf59bWwK5XFi76CZX8cbJ4BhTzzA3gU1ZjYZcYW3dwt",
    "/ip4/104.131.131.82/tcp/4001/p2p/QmaCpDMGvV2BGHeYERUEnRQAwe3N8SzbUtfsmvsqQLuvuJ",
];

/// Settings for meeting through IPFS.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Ipfs {
    /// Whether to find friends through the DHT and the relays of IPFS. Without a value, a code for such a circle asks the user.
    pub(crate) meet: Option<bool>,
    /// Hosts through which this node enters the DHT. It contacts them only with `meet = true`.
    #[serde(deserialize_with = "address::deserialize_all")]
    pub(crate) bootstrap: Vec<Multiaddr>,
}

impl Default for Ipfs {
    fn default() -> Self {
        Self { meet: None, bootstrap: PUBLIC_BOOTSTRAP.iter().filter_map(|address| address.parse().ok()).collect() }
    }
}

impl Ipfs {
    pub(crate) fn is_on(&self) -> bool {
        self.meet == Some(true)
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::config::Config;

    #[test]
    fn meeting_is_off_until_the_file_turns_it_on() {
        let path = Path::new("neblo.toml");
        let usual = Config::parse("lan = true", path).unwrap().ipfs;
        assert!(!usual.is_on() && usual.bootstrap.len() == PUBLIC_BOOTSTRAP.len());
        let text = "lan = true\n[ipfs]\nmeet = true\nbootstrap = []\n";
        let open = Config::parse(text, path).unwrap();
        assert!(open.ipfs.is_on() && open.ipfs.bootstrap.is_empty());
        assert!(open.lan && open.check_meeting().unwrap_err().message.contains("no secret"));
    }

    #[test]
    fn mistakes_in_the_table_are_named() {
        for (text, says) in
            [("[ipfs]\nmet = true", "line 2"), ("[ipfs]\nbootstrap = [\"/ip4/192.0.2.7/tcp/1\"]", "name a peer")]
        {
            let problem = Config::parse(text, Path::new("neblo.toml")).unwrap_err();
            assert!(problem.message.contains(says), "{}", problem.message);
        }
    }
}
