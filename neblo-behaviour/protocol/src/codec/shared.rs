//! Shared values and their digests.

use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use super::{Reader, Wire, WireError, Writer, to_bytes};

/// A value that its clones share, together with its digest.
#[derive(Debug)]
pub struct Shared<T>(Arc<WithDigest<T>>);

#[derive(Debug)]
struct WithDigest<T> {
    /// Empty until somebody asks for it.
    digest: OnceLock<[u8; 32]>,
    value: T,
}

impl<T> Clone for Shared<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T> From<T> for Shared<T> {
    fn from(value: T) -> Self {
        Self(Arc::new(WithDigest { digest: OnceLock::new(), value }))
    }
}

impl<T> Deref for Shared<T> {
    type Target = T;
    fn deref(&self) -> &T {
        &self.0.value
    }
}

impl<T: PartialEq> PartialEq for Shared<T> {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || **self == **other
    }
}

impl<T: Eq> Eq for Shared<T> {}

impl<T: std::hash::Hash> std::hash::Hash for Shared<T> {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        (**self).hash(state);
    }
}

/// Returns the BLAKE3 hash of the encoded value. It is computed once.
pub(crate) fn digest_of<T: Wire>(shared: &Shared<T>) -> &[u8; 32] {
    shared.0.digest.get_or_init(|| *blake3::hash(&to_bytes(&**shared)).as_bytes())
}

impl<T: Wire> Wire for Shared<T> {
    fn put(&self, writer: &mut Writer) {
        (**self).put(writer);
    }
    fn get(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        T::get(reader).map(Self::from)
    }
}
