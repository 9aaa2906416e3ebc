//! The address of a listener, and its forms as text.

use std::fmt;
use std::str::FromStr;

use data_encoding::{BASE32_NOPAD, HEXLOWER_PERMISSIVE};
use libp2p_core::{Multiaddr, multiaddr::Protocol};

use super::greeting::Password;

/// The last label of an address.
pub(super) const SUFFIX: &str = ".neblo";
/// Bytes of the checksum.
const CHECKSUM: usize = 4;
/// Length of the longest address: 52 characters for the key, 32 for password and checksum, and the rest.
const MAX_TEXT: usize = 52 + 1 + 32 + SUFFIX.len();
/// Begins the link of a service of release 0.2.6: `neblo-service:<key, 64 hex digits>/<name>`.
const SERVICE_SCHEME: &str = "neblo-service:";

/// Leads to one [`Listener`](super::Listener). It holds the listener's key, so nobody else can answer for it.
///
/// As text, it has the form of a host name, such as `4mzh…qa.k7d2c5a.neblo`. So it fits into a URL. As a multiaddr, it is `/unix/` and that
/// text. Both parse back, and a checksum finds damage.
///
/// The address of an [unlisted](super::ListenOptions::unlisted) listener also holds a password. **Do not give such a URL to a browser or
/// to another HTTP client,** which would send the address to a name server.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Address {
    key: [u8; 32],
    password: Option<Password>,
}

/// The error for a text that is no [`Address`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this is not the address of a NEBLO listener, or it is damaged: copy it again")]
#[non_exhaustive]
pub struct AddressError;

impl AddressError {
    /// Returns whether trying again can help. It never does, because the text stays the same.
    pub fn is_retryable(&self) -> bool {
        false
    }
}

impl From<AddressError> for std::io::Error {
    fn from(error: AddressError) -> Self {
        Self::new(std::io::ErrorKind::InvalidInput, error)
    }
}

impl Address {
    /// Creates the address of the publication with this key.
    pub(crate) fn new(key: [u8; 32], password: Option<Password>) -> Self {
        Self { key, password }
    }

    /// Creates the address of a publication with a description.
    ///
    /// Anybody can list a key beside another description. The password then differs, so that hit does not lead to the key's owner.
    pub(super) fn for_description(key: [u8; 32], payload: &[u8]) -> Self {
        Self::new(key, blake3::derive_key("neblo 1 description password", payload).first_chunk().copied())
    }

    /// Reads the link of a service. A listener with the same name has the same key.
    fn from_service_link(link: &str) -> Option<Self> {
        let (key, _name) = link.trim().strip_prefix(SERVICE_SCHEME)?.split_at_checked(64)?;
        let key = HEXLOWER_PERMISSIVE.decode(key.as_bytes()).ok()?;
        Some(Self::new(key.try_into().ok()?, None))
    }

    /// Returns the key of its publication.
    pub(crate) fn key(&self) -> [u8; 32] {
        self.key
    }

    /// Returns the password. That of a listed service is all zeros.
    pub(crate) fn password(&self) -> Password {
        self.password.unwrap_or_default()
    }

    /// Returns the payload of an unlisted service. It tells nothing but the key.
    pub(crate) fn tag(&self) -> Vec<u8> {
        blake3::derive_key("neblo 1 unlisted service", &self.key).into()
    }

    /// Returns the address for a swarm that uses the [`Transport`](super::Transport).
    pub fn to_multiaddr(&self) -> Multiaddr {
        // With `/dns`, a second transport would send it to a name server.
        Protocol::Unix(self.to_string().into()).into()
    }

    fn compute_checksum(&self) -> [u8; CHECKSUM] {
        let fields = [&self.key[..], self.password.as_ref().map_or(&[], |password| password)].concat();
        let [a, b, c, d, ..] = blake3::derive_key("neblo 1 listener address", &fields);
        [a, b, c, d]
    }
}

impl fmt::Debug for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Address").finish_non_exhaustive()
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let encode = |bytes: &[u8]| BASE32_NOPAD.encode(bytes).to_ascii_lowercase();
        let rest: Vec<u8> = self.password.into_iter().flatten().chain(self.compute_checksum()).collect();
        write!(f, "{}.{}{SUFFIX}", encode(&self.key), encode(&rest))
    }
}

impl FromStr for Address {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, AddressError> {
        if let Some(address) = Self::from_service_link(text) {
            return Ok(address);
        }
        let text = Some(text.trim()).filter(|text| text.len() <= MAX_TEXT).ok_or(AddressError)?.to_ascii_lowercase();
        let (key, rest) = text.strip_suffix(SUFFIX).and_then(|labels| labels.split_once('.')).ok_or(AddressError)?;
        let decode = |label: &str| BASE32_NOPAD.decode(label.to_ascii_uppercase().as_bytes()).map_err(|_| AddressError);
        let (key, rest) = (decode(key)?.try_into().map_err(|_| AddressError)?, decode(rest)?);
        let (password, checksum) = rest.split_last_chunk().ok_or(AddressError)?;
        let password = (!password.is_empty()).then(|| password.try_into()).transpose().map_err(|_| AddressError)?;
        Some(Self { key, password }).filter(|address| address.compute_checksum() == *checksum).ok_or(AddressError)
    }
}

impl TryFrom<&Multiaddr> for Address {
    type Error = AddressError;

    /// Reads a multiaddr, with any number of `/p2p/` at its end. Programs append that to addresses that have it already.
    fn try_from(multiaddr: &Multiaddr) -> Result<Self, AddressError> {
        let mut parts = multiaddr.iter();
        match parts.next() {
            Some(Protocol::Unix(text)) if parts.all(|part| matches!(part, Protocol::P2p(_))) => text.parse(),
            _ => Err(AddressError),
        }
    }
}

#[cfg(test)]
mod tests {
    use libp2p_identity::PeerId;
    use neblo_fuzz::{Run, fuzz_tests};

    use super::*;

    fn list_samples() -> [Address; 2] {
        [Address::new([7; 32], None), Address::new([7; 32], Some([9; 16]))]
    }

    #[test]
    fn an_address_parses_back_as_text_and_as_multiaddr() {
        for address in list_samples() {
            let text = address.to_string();
            assert!(text.split('.').all(|label| label.len() < 64), "it is a host name");
            assert_eq!(format!(" {}\n", text.to_uppercase()).parse(), Ok(address.clone()));
            let add_peer = |multiaddr: &Multiaddr| Some(multiaddr.clone().with(Protocol::P2p(PeerId::random())));
            for multiaddr in std::iter::successors(Some(address.to_multiaddr()), add_peer).take(3) {
                assert_eq!(multiaddr.to_string().parse::<Multiaddr>().unwrap(), multiaddr);
                assert_eq!(Address::try_from(&multiaddr), Ok(address.clone()));
            }
            assert_eq!(Address::try_from(&address.to_multiaddr().with(Protocol::P2pCircuit)), Err(AddressError));
            assert!(!format!("{address:?}").contains(&text[..8]), "addresses stay out of logs");
        }
    }

    #[test]
    fn the_link_of_a_service_is_an_address() {
        let link = format!("neblo-service:{}/phone book", "a7".repeat(32));
        assert_eq!(link.parse(), Ok(Address::new([0xa7; 32], None)));
        assert_eq!(link.replacen("a7", "7", 1).parse::<Address>(), Err(AddressError));
    }

    #[test]
    fn each_changed_or_missing_character_is_noticed() {
        for text in list_samples().map(|address| address.to_string()) {
            for at in 0..text.len() {
                let other = if &text[at..=at] == "b" { "c" } else { "b" };
                for damaged in [[&text[..at], other, &text[at + 1..]].concat(), [&text[..at], &text[at + 1..]].concat()]
                {
                    assert_eq!(damaged.parse::<Address>(), Err(AddressError), "{damaged}");
                }
            }
        }
    }

    fn fuzz(run: Run) {
        run.fuzz_text("address of a listener", &list_samples().map(|address| address.to_string()), |text| {
            let Ok(address) = text.parse::<Address>() else { return false };
            assert_eq!(address.to_string().parse(), Ok(address));
            true
        });
    }

    fuzz_tests!(fuzz);
}
