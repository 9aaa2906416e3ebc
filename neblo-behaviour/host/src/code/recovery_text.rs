//! `neblo-recovery:` texts, which make another computer the founder of a circle.
//!
//! Version 1 has these fields: version, flags, the founder's secret key, the network's secret, join cost and subgroup size if flags say
//! so, name, title if flags say so, and addresses of friends as binary multiaddrs. Name, title and addresses start with their length.

use std::{fmt, str::FromStr};

use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};
use neblo_behaviour::internal::address::is_circuit;
use neblo_protocol::cost::MAX_JOIN_COST;

use super::FounderKey;
use super::envelope::{Fields, push_field};
use super::network::{Network, NetworkSecret, is_network_name, is_title};
use super::{CodeError, Scheme, paper};
use crate::address::find_dialable_peer;

const VERSION: u8 = 1;
const FLAG_PAPER_POLICY: u8 = 1;
/// Set if join cost or subgroup size are not the default.
const FLAG_SETTINGS: u8 = 2;
/// Set if the title differs from the name.
const FLAG_TITLE: u8 = 4;
const FLAG_IPFS: u8 = 8;
/// Longest title that is worth copying by hand. The name replaces a longer one.
const MAX_TITLE: usize = 35;
/// Most addresses. Each takes half a line.
const MAX_ADDRESSES: usize = 2;

/// The founder's key and the circle's settings, in a few lines for paper. **Anybody who has it is the founder.**
///
/// Parse it from typed text. Case, spaces and look-alike letters do not matter, and each line may have one slip.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveryText {
    pub(crate) key: FounderKey,
    pub(crate) network: Network,
    pub(crate) title: String,
    pub(crate) meets: bool,
    /// Where friends were reachable. Peer ids would double the text's length.
    pub(crate) addresses: Vec<Multiaddr>,
}

impl RecoveryText {
    /// Leaves out what would make the text too long.
    pub(crate) fn shortened(mut self) -> Self {
        if self.title.len() > MAX_TITLE {
            self.title.clone_from(&self.network.name);
        }
        self.addresses.retain(is_direct);
        self.addresses.truncate(MAX_ADDRESSES);
        while self.encode().len() > paper::MAX_BYTES && self.addresses.pop().is_some() {}
        self
    }

    /// Returns the settings of its circle.
    pub fn network(&self) -> &Network {
        &self.network
    }

    /// Returns whether the members meet through IPFS.
    pub fn meets(&self) -> bool {
        self.meets
    }

    /// Returns the addresses at which a new computer looks for the circle.
    pub fn addresses(&self) -> &[Multiaddr] {
        &self.addresses
    }

    fn encode(&self) -> Vec<u8> {
        let Network { name, secret, join_cost, subgroup_size, has_paper_policy } = &self.network;
        let usual = Network::new("");
        let has_settings = (*join_cost, *subgroup_size) != (usual.join_cost, usual.subgroup_size);
        let has_title = self.title != *name;
        let flags = [
            (FLAG_PAPER_POLICY, *has_paper_policy),
            (FLAG_SETTINGS, has_settings),
            (FLAG_TITLE, has_title),
            (FLAG_IPFS, self.meets),
        ];
        let mut bytes = vec![VERSION, flags.iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| flag).sum()];
        bytes.extend(self.key.0);
        bytes.extend(secret.map(|secret| secret.0).unwrap_or_default());
        if has_settings {
            bytes.extend([*join_cost, *subgroup_size]);
        }
        push_field(&mut bytes, name.as_bytes());
        if has_title {
            push_field(&mut bytes, self.title.as_bytes());
        }
        self.addresses.iter().for_each(|address| push_field(&mut bytes, address.as_ref()));
        bytes
    }

    fn decode(bytes: &[u8]) -> Result<Self, CodeError> {
        let mut fields = Fields(bytes);
        let [version, flags] = fields.read_array()?;
        if version != VERSION || flags & !(FLAG_PAPER_POLICY | FLAG_SETTINGS | FLAG_TITLE | FLAG_IPFS) != 0 {
            return Err(CodeError::Newer);
        }
        let key = FounderKey(fields.read_array()?);
        let mut network = Network { secret: Some(NetworkSecret(fields.read_array()?)), ..Network::new("") };
        if flags & FLAG_SETTINGS != 0 {
            [network.join_cost, network.subgroup_size] = fields.read_array()?;
        }
        if network.join_cost > MAX_JOIN_COST || !(2..=150).contains(&network.subgroup_size) {
            return Err(CodeError::Invalid("no network has such settings"));
        }
        network.has_paper_policy = flags & FLAG_PAPER_POLICY != 0;
        network.name = fields.read_name(is_network_name)?;
        let title = if flags & FLAG_TITLE == 0 { network.name.clone() } else { fields.read_name(is_title)? };
        let mut addresses = Vec::new();
        while !fields.0.is_empty() {
            let address = Multiaddr::try_from(fields.read_field()?.to_vec()).ok().filter(is_direct);
            addresses.push(address.ok_or(CodeError::Invalid("an address is malformed"))?);
        }
        Ok(Self { key, network, title, meets: flags & FLAG_IPFS != 0, addresses })
    }
}

/// Returns whether a host can dial this address without a relay. It names no peer.
fn is_direct(address: &Multiaddr) -> bool {
    !is_circuit(address) && find_dialable_peer(&address.clone().with(Protocol::P2p(PeerId::random()))).is_some()
}

impl fmt::Display for RecoveryText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&paper::write(Scheme::Recovery, &self.encode()))
    }
}

impl FromStr for RecoveryText {
    type Err = CodeError;

    fn from_str(text: &str) -> Result<Self, CodeError> {
        Self::decode(&paper::read(Scheme::Recovery, text)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use neblo_fuzz::{Run, fuzz_tests};

    fn describe_usual() -> RecoveryText {
        let network = Network { secret: Some(NetworkSecret([2; 16])), ..Network::new("our-photos") };
        RecoveryText { key: FounderKey([1; 32]), network, title: "our-photos".into(), meets: false, addresses: vec![] }
    }

    fn describe_unusual() -> RecoveryText {
        let network = Network { join_cost: 3, subgroup_size: 8, has_paper_policy: true, ..describe_usual().network };
        let addresses = ["/dns4/example.org/tcp/4001", "/ip4/192.0.2.7/tcp/1"].map(|it| it.parse().unwrap()).into();
        RecoveryText { network, title: "Familie Müller".into(), meets: true, addresses, ..describe_usual() }
    }

    #[test]
    fn the_form_of_version_1_stays() {
        let text = "neblo-recovery:\n\
                    7M0G 0081 040G 2081 040G 2081 040G DKF3\n\
                    2081 040G 2081 040G 2081 040G 2081 6912\n\
                    0810 40G2 0810 40G2 0810 40G2 0856 9S8D\n\
                    YXBJ 5NR6 GVVM DXSV YJ7X Y000 0000 3Y4M";
        assert_eq!((describe_usual().to_string().as_str(), text.parse()), (text, Ok(describe_usual())));
        assert!(!format!("{:?}", describe_usual()).contains("1, 1"));
    }

    #[test]
    fn the_longest_text_reads_back() {
        let mut long = RecoveryText { title: "ü".repeat(60), ..describe_unusual() };
        long.network.name = "n".repeat(64);
        long.addresses = vec![format!("/dns4/{}.org/tcp/1", "a".repeat(100)).parse().unwrap(); 3];
        let short = long.shortened();
        assert_eq!((short.addresses.len(), short.to_string().parse()), (1, Ok(short)));
    }

    fn fuzz(run: Run) {
        run.fuzz("recovery text", &[describe_usual().encode(), describe_unusual().encode()], |bytes| {
            let Ok(text) = RecoveryText::decode(bytes) else { return false };
            assert_eq!(RecoveryText::decode(&text.encode()), Ok(text));
            true
        });
        // No damage may give another key.
        run.fuzz_text("typed recovery text", &[describe_usual().to_string()], |typed| {
            typed.parse().is_ok_and(|text: RecoveryText| {
                assert_eq!(text, describe_usual());
                true
            })
        });
    }

    fuzz_tests!(fuzz);
}
