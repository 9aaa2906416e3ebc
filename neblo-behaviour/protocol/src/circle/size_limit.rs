//! The founder's word on how many computers may be online at once. Any member may lead, so each must know it.

use super::chain::Chain;
use crate::codec::{Blob, record, to_bytes};
use crate::context::Peer;
use crate::seal::Keys;

/// Most members of any subgroup. Such a list still fits a frame with its guests.
pub(crate) const MAX_SUBGROUP_SIZE: usize = 150;

record! {
    /// Raises the number of members at which a circle is full. The largest one counts.
    pub struct SizeLimit {
        1 => by: Chain,
        2 => members: u8,
        3 => signature: Blob<96>,
    }
}

impl SizeLimit {
    /// Signs a limit. Returns `None` unless `by` leads to one of the founder's own computers.
    pub(super) fn sign<P: Peer>(keys: &dyn Keys<P>, by: &Chain, members: usize) -> Option<Self> {
        let unsigned = Self { by: by.clone(), members: members.try_into().ok()?, signature: Blob::default() };
        let is_allowed = unsigned.is_allowed();
        is_allowed.then(|| Some(Self { signature: Blob::new(keys.sign(&unsigned.write_signed()))?, ..unsigned }))?
    }

    pub(super) fn is_valid<P: Peer>(&self, keys: &dyn Keys<P>) -> bool {
        self.is_allowed()
            && keys.verify_key(self.by.member(), &self.write_signed(), &self.signature)
            && self.by.is_valid(keys)
    }

    fn is_allowed(&self) -> bool {
        let is_founders = self.by.steps.len() <= 1 && self.by.steps.iter().all(|step| step.people == 0);
        is_founders && usize::from(self.members) <= MAX_SUBGROUP_SIZE
    }

    fn write_signed(&self) -> Vec<u8> {
        [b"neblo 1 size limit".as_slice(), &to_bytes(&Self { signature: Blob::default(), ..self.clone() })].concat()
    }
}
