//! Fuzzes the lengths of frames.

use futures::executor::block_on;
use futures::future::poll_fn;
use futures::io::Cursor;
use unsigned_varint::encode;

use super::{FrameReader, ReadError};
use neblo_fuzz::{Run, fuzz_tests};

fn frame(len: usize) -> Vec<u8> {
    let mut frame = encode::usize(len, &mut encode::usize_buffer()).to_vec();
    frame.resize(frame.len() + len, 7);
    frame
}

fn fuzz(run: Run) {
    run.fuzz("lengths of frames", &[[frame(3), frame(700), frame(0)].concat()], |bytes| {
        let mut reader = FrameReader::new(Cursor::new(bytes));
        let mut read = 0;
        loop {
            match block_on(poll_fn(|cx| reader.poll_next(cx))) {
                Ok(frame) => read += frame.len(),
                Err(end) => {
                    assert!(read <= bytes.len());
                    return end == ReadError::Closed;
                }
            }
        }
    });
}

fuzz_tests!(fuzz);
