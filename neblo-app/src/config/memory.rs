//! Shares of this computer's memory. A node must also run on a Raspberry Pi with 1 GB.

use neblo_platform::memory::measure_memory;

use super::MIN_MEMORY;

/// The most bytes for each purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MemoryShares {
    /// The default of `limits.memory`.
    pub(crate) buffers: u64,
    /// The blocks of what the user looks at.
    pub(crate) cache: u64,
    /// The pixels of one photo. The most is enough for the 108 million of some phones.
    pub(crate) pixels: u64,
}

impl MemoryShares {
    pub(crate) fn measure() -> Self {
        Self::divide(measure_memory().unwrap_or(u64::MAX))
    }

    /// Leaves more than half of a small computer to the catalogue and to other programs.
    fn divide(memory: u64) -> Self {
        let share = |part: u64, most_mib: u64| ((memory / part) >> 20).min(most_mib) << 20;
        Self { buffers: share(8, 512).max(MIN_MEMORY), cache: share(16, 128).max(MIN_MEMORY), pixels: share(4, 512) }
    }
}

#[test]
fn a_small_computer_gets_small_shares() {
    let in_mib = |memory| {
        let MemoryShares { buffers, cache, pixels } = MemoryShares::divide(memory);
        [buffers, cache, pixels].map(|bytes| bytes >> 20)
    };
    assert_eq!([256 << 20, 1 << 30, u64::MAX].map(in_mib), [[64, 64, 64], [128, 64, 256], [512, 128, 512]]);
}
