//! Lets `bao_tree` read files at any place.

use std::{borrow::Borrow, fs::File, io};

use bao_tree::io::sync::ReadAt;

/// A file. Given a plain one, `bao_tree` maps it into memory on Windows, and a drive that is pulled out then crashes the program.
#[derive(Debug)]
pub(super) struct Positioned<F>(pub(super) F);

impl<F: Borrow<File>> ReadAt for Positioned<F> {
    fn read_at(&self, at: u64, buffer: &mut [u8]) -> io::Result<usize> {
        neblo_platform::positioned::read_at(self.0.borrow(), at, buffer)
    }
}
