//! A Bloom filter of the trigrams in a text. With it, a search skips most entries without reading their words.

/// The trigrams of one text, in 128 bits.
#[derive(Clone, Copy, Debug, Default)]
pub struct Trigrams(u128);

impl Trigrams {
    /// Takes the bytes as they are, so the caller folds their case first.
    pub fn of(text: &[u8]) -> Self {
        Self(text.array_windows().fold(0, |bits, trigram| bits | 1 << choose_bit(*trigram)))
    }

    /// Returns false if its text cannot contain the text of `part`.
    pub fn contains(self, part: Self) -> bool {
        self.0 & part.0 == part.0
    }

    /// Returns the trigrams that a text needs to contain both.
    pub fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Returns the trigrams that a text needs to contain either.
    pub fn intersection(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }
}

/// Fibonacci hashing, to seven bits.
fn choose_bit([first, second, third]: [u8; 3]) -> u32 {
    u32::from_le_bytes([first, second, third, 0]).wrapping_mul(0x9e37_79b9) >> 25
}
