//! The first request of a stream. It can travel with the handshake, which saves a round trip.

use neblo_behaviour::internal::MAX_EARLY_DATA;
use serde::{Deserialize, Serialize};

use super::wire::Window;
use crate::{formats::cbor, storage::content::Root};

/// Longest request in bytes.
const MAX_LEN: usize = MAX_EARLY_DATA;

/// A request for a publication's own content. The publisher knows the root, so the request leaves it out.
#[derive(Debug, Serialize, Deserialize)]
struct Short {
    #[serde(rename = "l")]
    len: u64,
    #[serde(rename = "s")]
    start: u64,
    #[serde(rename = "e")]
    end: u64,
    #[serde(rename = "a", default, skip_serializing_if = "std::ops::Not::not")]
    attributes: bool,
}

/// The first request of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct EarlyRequest(pub(super) Window);

impl EarlyRequest {
    /// The content that it asks for.
    pub(crate) fn root(&self) -> &Root {
        &self.0.root
    }

    /// Encodes the request for a publication of [`root`](Self::root).
    pub(crate) fn encode(&self) -> Vec<u8> {
        let Window { len, start, end, attributes, .. } = self.0;
        // Three numbers always fit. Without early data, the request is sent later.
        cbor::encode(&Short { len, start, end, attributes }, MAX_LEN).unwrap_or_default()
    }

    /// Decodes a request to a publication of `root`. `None` if there is no valid one.
    pub(crate) fn decode(bytes: &[u8], root: Root) -> Option<Self> {
        let Short { len, start, end, attributes } = cbor::decode(bytes, MAX_LEN).ok()?;
        Some(Self(Window { root, len, start, end, attributes, packed: false }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use neblo_fuzz::{Run, fuzz_tests};

    fn request(end: u64, attributes: bool) -> EarlyRequest {
        EarlyRequest(Window { root: [1; 32], len: end, start: 0, end, attributes, packed: false })
    }

    #[test]
    fn requests_read_back_and_their_form_is_stable() {
        for (end, attributes, golden) in [(9, false, "a3616c09617300616509"), (9, true, "a4616c096173006165096161f5")] {
            let bytes = request(end, attributes).encode();
            assert_eq!(hex::encode(&bytes), golden);
        }
        for end in [1, u64::MAX] {
            let request = request(end, true);
            assert_eq!(EarlyRequest::decode(&request.encode(), [1; 32]), Some(request));
        }
    }

    fn fuzz(run: Run) {
        let samples = [request(9, false), request(1 << 40, true)].map(|request| request.encode());
        run.fuzz("early request", &samples, |bytes| {
            let Some(request) = EarlyRequest::decode(bytes, [1; 32]) else { return false };
            assert_eq!(EarlyRequest::decode(&request.encode(), [1; 32]), Some(request));
            true
        });
    }

    fuzz_tests!(fuzz);
}
