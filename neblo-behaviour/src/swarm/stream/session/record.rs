//! One encrypted record.
//!
//! It starts with a clear byte for its size. A Noise message fills the rest: type (1 byte), length (2 bytes, big-endian), data, zeroes.
//! Each direction changes its key every 65,536 records.

use std::io::{self, ErrorKind};

use super::Session;

/// Size of a small record on the wire.
pub(crate) const SMALL: usize = 1024;
/// Size of a large record on the wire.
pub(crate) const LARGE: usize = 16 * 1024;

const TAG: usize = 16;
/// Type and length at the start of the plaintext.
pub(super) const HEAD: usize = 3;

/// Data bytes in a record of `total` bytes.
pub(super) const fn capacity(total: usize) -> usize {
    total - 1 - TAG - HEAD
}

/// Returns the padding that a flush adds to this many bytes.
pub(crate) fn count_padding(bytes: usize) -> usize {
    match bytes % capacity(LARGE) {
        0 => 0,
        rest if rest <= capacity(SMALL) => capacity(SMALL) - rest,
        rest => capacity(LARGE) - rest,
    }
}

/// A record with data.
pub(super) const DATA: u8 = 0;
/// The sender has written everything.
pub(super) const FIN: u8 = 1;
/// The sender has read everything up to the FIN.
pub(super) const ACK: u8 = 2;

/// Records in one direction before its key changes. Tests use a low value to cover the change.
const REKEY_EVERY: u64 = if cfg!(test) { 16 } else { 65_536 };

fn broken(what: &'static str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, what)
}

impl<S> Session<S> {
    /// Seals a record into `output`, which must have room.
    pub(super) fn seal(&mut self, kind: u8) -> io::Result<()> {
        let len = if kind == DATA { std::mem::take(&mut self.staged_len) } else { 0 };
        let mut control = [0; SMALL - 1 - TAG];
        let (size, plain) = if kind != DATA {
            (SMALL, &mut control[..])
        } else if len <= capacity(SMALL) {
            (SMALL, &mut self.staged[..SMALL - 1 - TAG])
        } else {
            (LARGE, &mut self.staged[..LARGE - 1 - TAG])
        };
        plain[0] = kind;
        plain[1..HEAD].copy_from_slice(&(len as u16).to_be_bytes());
        plain[HEAD + len..].fill(0);
        let record = &mut self.output.room()[..size];
        record[0] = u8::from(size == LARGE);
        self.noise.write_message(plain, &mut record[1..]).map_err(io::Error::other)?;
        self.output.add(size);
        self.sent += 1;
        if self.sent.is_multiple_of(REKEY_EVERY) {
            self.noise.rekey_outgoing();
        }
        Ok(())
    }

    /// Opens the next complete record of `input` and acts on it. Data ends up in `plain`.
    pub(super) fn open(&mut self) -> io::Result<bool> {
        let input = self.input.filled();
        let size = match input.first() {
            None => return Ok(false),
            Some(0) => SMALL,
            Some(1) => LARGE,
            Some(_) => return Err(broken("a record of unknown size")),
        };
        let Some(record) = input.get(1..size) else { return Ok(false) };
        // Nobody opens a record before the data of the last one has left `plain`.
        let plain = self.plain.room();
        let len = self.noise.read_message(record, plain).map_err(|_| broken("a record that was changed on its way"))?;
        let (kind, data) = (plain[0], usize::from(u16::from_be_bytes([plain[1], plain[2]])));
        self.input.remove(size);
        self.received += 1;
        if self.received.is_multiple_of(REKEY_EVERY) {
            self.noise.rekey_incoming();
        }
        if len != size - 1 - TAG || data > capacity(size) {
            return Err(broken("a record with a wrong length"));
        }
        match kind {
            DATA if !self.fin_received => {
                self.plain.add(HEAD + data);
                self.plain.remove(HEAD);
            }
            FIN if !self.fin_received => {
                (self.fin_received, self.must_acknowledge) = (true, true);
                self.wakers.reader.wake();
                self.wakers.closer.wake();
            }
            ACK if self.fin_sent && !self.fin_acknowledged => {
                self.fin_acknowledged = true;
                self.wakers.closer.wake();
            }
            _ => return Err(broken("a record out of place")),
        }
        Ok(true)
    }
}
