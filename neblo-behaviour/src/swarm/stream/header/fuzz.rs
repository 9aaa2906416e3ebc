//! Fuzzes the header of a stream with its length.

use futures::executor::block_on;
use futures::io::Cursor;
use unsigned_varint::encode;

use super::parse;
use neblo_fuzz::{Run, fuzz_tests};
use neblo_protocol::interface::StreamHeader;

fn write(header: &StreamHeader) -> Vec<u8> {
    let header = header.to_bytes();
    [encode::usize(header.len(), &mut encode::usize_buffer()), &header].concat()
}

fn fuzz(run: Run) {
    let sample = write(&StreamHeader { link: Some(9), ticket: [7; 16], version: 1, download: None, early: true });
    run.fuzz("request for a stream", &[sample], |bytes| {
        let Ok(header) = block_on(parse(&mut Cursor::new(bytes))) else { return false };
        assert_eq!(block_on(parse(&mut Cursor::new(write(&header)))), Ok(header));
        true
    });
}

fuzz_tests!(fuzz);
