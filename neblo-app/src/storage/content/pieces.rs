//! Frees a long list piece by piece while it is read.
//!
//! The manifest of a folder has up to 32 MiB. Decoded, it takes even more, so both should not be in memory together.

use std::io::{self, BufRead, BufReader, Cursor, Read};

/// Number of pieces. Splitting copies one piece at a time, so it needs an eighth more memory.
const PIECES: usize = 8;

/// Iterates over a list and frees the parts that were read.
pub(crate) fn consume<T>(list: Vec<T>) -> impl Iterator<Item = T> {
    split(list).into_iter().rev().flatten()
}

/// Reads bytes and frees the parts that were read.
pub(super) fn consume_bytes(list: Vec<u8>) -> impl BufRead {
    BufReader::new(Pieces(split(list).into_iter().map(Cursor::new).collect()))
}

/// Splits a list. The last piece comes first.
fn split<T>(mut list: Vec<T>) -> Vec<Vec<T>> {
    let len = (list.len() / PIECES).saturating_add(1);
    let mut pieces = Vec::with_capacity(PIECES);
    while list.len() > len {
        pieces.push(list.split_off(list.len().saturating_sub(len)));
        list.shrink_to_fit();
    }
    pieces.push(list);
    pieces
}

/// Pieces to read, the last one first.
struct Pieces(Vec<Cursor<Vec<u8>>>);

impl Read for Pieces {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while let Some(piece) = self.0.last_mut() {
            match piece.read(buffer)? {
                0 => drop(self.0.pop()),
                read => return Ok(read),
            }
        }
        Ok(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_keeps_its_order() {
        for len in [0, 1, 7, 8, 9, 100, 50_000] {
            let list: Vec<u8> = (0..len).map(|i| (i / 3) as u8).collect();
            assert_eq!(consume(list.clone()).collect::<Vec<_>>(), list);
            let mut read = Vec::new();
            consume_bytes(list.clone()).read_to_end(&mut read).unwrap();
            assert_eq!(read, list);
        }
    }
}
