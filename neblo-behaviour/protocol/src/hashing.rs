//! BLAKE3 in its key derivation mode. Each purpose has its own context, so the same bytes never give the same hash for two purposes.

use blake3::Hasher;

/// Creates a hasher with this context. The first call computes the context's key.
macro_rules! hasher {
    ($context:literal) => {{
        static CONTEXT: std::sync::LazyLock<blake3::hazmat::ContextKey> =
            std::sync::LazyLock::new(|| blake3::hazmat::hash_derive_key_context($context));
        <blake3::Hasher as blake3::hazmat::HasherExt>::new_from_context_key(&CONTEXT)
    }};
}
pub(crate) use hasher;

/// Returns the first bytes of a hash, at most 32.
pub(crate) fn finish<const N: usize>(hasher: &Hasher) -> [u8; N] {
    const { assert!(N <= blake3::OUT_LEN) };
    let mut first = [0; N];
    first.iter_mut().zip(hasher.finalize().as_bytes()).for_each(|(to, from)| *to = *from);
    first
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_equal_those_of_derive_key() {
        let mut hasher = hasher!("neblo 1 test");
        hasher.update(b"some").update(b"thing");
        assert_eq!(finish::<32>(&hasher), blake3::derive_key("neblo 1 test", b"something"));
        assert_eq!(finish::<8>(&hasher), blake3::derive_key("neblo 1 test", b"something")[..8]);
    }
}
