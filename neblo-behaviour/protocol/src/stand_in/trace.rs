//! Hashes all events of a run, so that tests can compare two runs.
//!
//! The hash is fast, and the same on every machine. It does not resist attackers.

use std::hash::Hasher;

/// A hash over the events of a run.
#[derive(Clone, Copy, Debug, Default)]
pub struct Trace(u64);

impl Trace {
    /// Adds a number.
    pub fn add(&mut self, value: u64) {
        // The odd multiplier spreads each bit upwards, and the rotation brings the high bits down again.
        self.0 = (self.0.rotate_left(23) ^ value).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }

    /// Returns the hash so far.
    pub fn value(self) -> u64 {
        self.0 ^ (self.0 >> 32)
    }
}

impl Hasher for Trace {
    fn finish(&self) -> u64 {
        self.value()
    }
    fn write(&mut self, bytes: &[u8]) {
        for chunk in bytes.chunks(8) {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            self.add(u64::from_le_bytes(word));
        }
    }
    fn write_u8(&mut self, value: u8) {
        self.add(u64::from(value));
    }
    fn write_u32(&mut self, value: u32) {
        self.add(u64::from(value));
    }
    fn write_u64(&mut self, value: u64) {
        self.add(value);
    }
    fn write_u128(&mut self, value: u128) {
        self.add(value as u64);
        self.add((value >> 64) as u64);
    }
    fn write_usize(&mut self, value: usize) {
        self.add(value as u64);
    }
}
