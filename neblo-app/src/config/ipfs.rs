//! The table `[ipfs]` of `neblo.toml`. Programs build [`Config`](super::Config) field by field, so it can get no further field.

use std::path::Path;

use libp2p::Multiaddr;
use serde::Deserialize;

use super::{Config, bootstrap_peer, explain_error, file};
use crate::{codes::address, problem::Problem};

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
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Ipfs {
    /// Whether to find friends through the DHT and the relays of IPFS. Without a value, a code may turn it on.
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
    /// Reads the table from a settings file. Both may be absent.
    pub(crate) fn load(path: &Path) -> Result<Self, Problem> {
        file::read(path)?.map_or_else(|| Ok(Self::default()), |text| Self::parse(&text, path))
    }

    pub(super) fn parse(text: &str, path: &Path) -> Result<Self, Problem> {
        #[derive(Deserialize)]
        struct File {
            #[serde(default)]
            ipfs: Ipfs,
        }
        let File { ipfs } = toml::from_str(text).map_err(|error| explain_error(text, path, &error))?;
        ipfs.bootstrap.iter().try_for_each(|address| bootstrap_peer(address).map(drop))?;
        Ok(ipfs)
    }

    pub(crate) fn is_on(&self) -> bool {
        self.meet == Some(true)
    }

    /// Refuses to meet in an open network. Anybody could derive its key from its name, and list its members.
    pub(crate) fn check(&self, config: &Config) -> Result<(), Problem> {
        if self.is_on() && config.secret.is_none() {
            return Err(Problem::usage(format!(
                "network {} has no secret, so it cannot meet through IPFS",
                config.network
            ))
            .hint("found one that has: neblo new NAME --meet-through-ipfs"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn meeting_is_off_until_the_file_turns_it_on() {
        let path = Path::new("neblo.toml");
        let usual = Ipfs::parse("lan = true", path).unwrap();
        assert!(!usual.is_on() && usual.bootstrap.len() == PUBLIC_BOOTSTRAP.len());
        let text = "lan = true\n[ipfs]\nmeet = true\nbootstrap = []\n";
        let ipfs = Ipfs::parse(text, path).unwrap();
        assert!(ipfs.is_on() && ipfs.bootstrap.is_empty());
        let open = Config::parse(text, path).unwrap();
        assert!(open.lan && ipfs.check(&open).unwrap_err().message.contains("no secret"));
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
