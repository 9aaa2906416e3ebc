//! Messages of the transfer protocol and their limits.

use std::io;

use futures::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::{
    formats::cbor::{self, CborError},
    storage::content::Root,
};

/// Longest message in bytes, without its length prefix.
pub(crate) const MAX_MESSAGE: usize = 1024;

/// Messages from a requester.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Request {
    /// Requests these bytes.
    #[serde(rename = "w")]
    Window(Window),
    /// Ends the transfer.
    #[serde(rename = "d")]
    Done,
}

/// A range of content.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Window {
    #[serde(rename = "r", with = "crate::formats::cbor::byte_array")]
    pub(super) root: Root,
    /// Expected length of the content.
    #[serde(rename = "l")]
    pub(super) len: u64,
    #[serde(rename = "s")]
    pub(super) start: u64,
    #[serde(rename = "e")]
    pub(super) end: u64,
    /// Whether to send the attributes of the files too.
    #[serde(rename = "a", default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) attributes: bool,
    /// Whether the answer may leave out groups of zeros.
    #[serde(rename = "z", default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) packed: bool,
}

/// Messages from a publisher.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Response {
    /// A slice of this length follows.
    #[serde(rename = "w")]
    Slice(u32),
    /// A slice and attributes of these lengths follow. Sent only if the attributes were requested.
    #[serde(rename = "a")]
    Described(u32, u32),
    /// A slice of this length follows, without the groups of zeros that the two halves of [`ZeroGroups`] name. The lower half comes
    /// first. Sent only if the request allows it.
    #[serde(rename = "z")]
    Packed(u32, u64, u64),
    /// The window is refused; no slice follows.
    #[serde(rename = "n")]
    Refused(Status),
    /// The answer to [`Request::Done`].
    #[serde(rename = "b")]
    Bye,
}

/// The reason why a publisher refuses a window. It tells the requester only whether to try another publisher.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum Status {
    /// The root is not part of this publication, or the publication has ended.
    #[serde(rename = "o")]
    #[error("its publisher stopped sharing it")]
    NotOffered,
    /// The root has another length.
    #[serde(rename = "l")]
    #[error("the publisher has this root with another length; the link or search result is wrong")]
    WrongLength,
    /// The published file changed or is gone.
    #[serde(rename = "c")]
    #[error("the publisher's file has changed or is gone")]
    SourceLost,
    /// The range is invalid.
    #[serde(rename = "r")]
    #[error("the publisher refuses the range that was asked for")]
    BadRange,
    /// The publisher cannot read the file at the moment.
    #[serde(rename = "u")]
    #[error("the publisher cannot read its file at the moment")]
    Unavailable,
    /// A reason from a newer version.
    #[serde(other, rename = "?")]
    #[error("the publisher refuses, for a reason that this version does not know")]
    Other,
}

/// The reason why a stream cannot be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum WireError {
    /// The stream broke.
    #[error("the stream broke: {0}")]
    Io(#[from] io::Error),
    /// The other side sent invalid data.
    #[error("the other side broke the protocol: {0}")]
    Cbor(#[from] CborError),
    /// The other side sent a message of the wrong size or at the wrong time.
    #[error("the other side broke the protocol: {0}")]
    Protocol(&'static str),
}

/// Length of an encoded refusal, with its prefix.
pub(super) const REFUSAL_LEN: usize = 9;

/// Reads the refusal at the end of a slice that was cut off.
///
/// A publisher may have to stop within a slice. It then sends the reason, and ends the stream.
pub(super) fn find_refusal(cut_off: &[u8]) -> Option<Status> {
    let (prefix, message) = cut_off.last_chunk::<REFUSAL_LEN>()?.split_first_chunk()?;
    match cbor::decode(message, MAX_MESSAGE) {
        Ok(Response::Refused(status)) if u32::from_be_bytes(*prefix) as usize == message.len() => Some(status),
        _ => None,
    }
}

/// Reads a message. `None` if the stream ends before it.
pub(crate) async fn read<R: AsyncRead + Unpin, T: DeserializeOwned>(stream: &mut R) -> Result<Option<T>, WireError> {
    let mut prefix = [0; 4];
    let mut filled = 0;
    while let Some(rest) = prefix.get_mut(filled..).filter(|rest| !rest.is_empty()) {
        match stream.read(rest).await? {
            0 if filled == 0 => return Ok(None),
            0 => return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into()),
            n => filled = filled.saturating_add(n),
        }
    }
    let len = usize::try_from(u32::from_be_bytes(prefix)).unwrap_or(usize::MAX);
    if len > MAX_MESSAGE {
        return Err(WireError::Protocol("a message is longer than 1 KiB"));
    }
    let mut bytes = vec![0; len];
    stream.read_exact(&mut bytes).await?;
    Ok(Some(cbor::decode(&bytes, MAX_MESSAGE)?))
}

/// Writes a message, without flushing.
pub(crate) async fn write<W: AsyncWrite + Unpin, T: Serialize>(stream: &mut W, message: &T) -> Result<(), WireError> {
    let body = cbor::encode(message, MAX_MESSAGE)?;
    let len = u32::try_from(body.len()).map_err(|_| WireError::Protocol("message too long"))?;
    let mut bytes = Vec::with_capacity(body.len().saturating_add(4));
    bytes.extend_from_slice(&len.to_be_bytes());
    bytes.extend_from_slice(&body);
    stream.write_all(&bytes).await?;
    Ok(())
}

#[cfg(test)]
mod unit_tests {
    use super::*;
    use futures::{executor::block_on, io::Cursor};
    use neblo_fuzz::{Run, fuzz_tests};
    use proptest::prelude::*;

    fn window(end: u64, attributes: bool, packed: bool) -> Window {
        Window { root: [1; 32], len: end, start: 0, end, attributes, packed }
    }

    #[test]
    fn a_message_longer_than_the_limit_is_refused_before_it_is_read() {
        let mut stream = Cursor::new(1025u32.to_be_bytes().to_vec());
        let error = block_on(read::<_, Request>(&mut stream)).unwrap_err();
        assert!(matches!(error, WireError::Protocol(_)));
    }

    #[test]
    fn the_end_between_messages_is_no_error_and_within_one_it_is() {
        assert!(block_on(read::<_, Request>(&mut Cursor::new(vec![]))).unwrap().is_none());
        for cut in [1, 4, 6] {
            let mut bytes = Vec::new();
            block_on(write(&mut bytes, &Request::Window(window(9, false, false)))).unwrap();
            bytes.truncate(cut);
            assert!(block_on(read::<_, Request>(&mut Cursor::new(bytes))).is_err());
        }
    }

    #[test]
    fn the_reason_at_the_end_of_a_slice_is_found() {
        for status in [Status::NotOffered, Status::SourceLost, Status::Unavailable] {
            let mut slice = vec![7; 100];
            block_on(write(&mut slice, &Response::Refused(status))).unwrap();
            assert_eq!(slice.len(), 100 + REFUSAL_LEN);
            for cut in [100, 99, 1, 0] {
                assert_eq!(find_refusal(&slice[cut..]), Some(status));
            }
            assert_eq!(find_refusal(&slice[101..]), None);
            assert_eq!(find_refusal(&slice[..108]), None);
        }
    }

    #[test]
    fn a_reason_of_a_later_version_is_still_a_refusal() {
        #[derive(Serialize)]
        enum Later {
            #[serde(rename = "n")]
            Refused(&'static str),
        }
        let mut bytes = Vec::new();
        block_on(write(&mut bytes, &Later::Refused("z"))).unwrap();
        let read = block_on(read::<_, Response>(&mut Cursor::new(bytes))).unwrap();
        assert_eq!(read, Some(Response::Refused(Status::Other)));
    }

    #[test]
    fn messages_keep_their_bytes() {
        let root = "01".repeat(32);
        let plain = format!("a16177a461725820{root}616c09617300616509");
        let with_options = format!("a16177a661725820{root}616c096173006165096161f5617af5");
        for (golden, has_options) in [(&plain, false), (&with_options, true)] {
            let window = Request::Window(window(9, has_options, has_options));
            let bytes = cbor::encode(&window, MAX_MESSAGE).unwrap();
            assert_eq!(&hex::encode(&bytes), golden);
            assert_eq!(cbor::decode::<Request>(&bytes, MAX_MESSAGE).unwrap(), window);
        }
        for (response, golden) in [
            (Response::Slice(1000), "a161771903e8"),
            (Response::Refused(Status::SourceLost), "a1616e6163"),
            (Response::Bye, "6162"),
            (Response::Described(1000, 7), "a16161821903e807"),
            (Response::Packed(1000, 7, 1), "a1617a831903e80701"),
        ] {
            assert_eq!(hex::encode(cbor::encode(&response, MAX_MESSAGE).unwrap()), golden);
        }
    }

    proptest! {
        #[test]
        fn hostile_bytes_never_panic(bytes: Vec<u8>) {
            let mut framed = (bytes.len() as u32).to_be_bytes().to_vec();
            framed.extend_from_slice(&bytes);
            let _ = block_on(read::<_, Request>(&mut Cursor::new(&framed)));
            let _ = block_on(read::<_, Response>(&mut Cursor::new(&framed)));
        }
    }

    fn fuzz_messages<T>(run: Run, parser: &str, samples: &[T])
    where
        T: Serialize + DeserializeOwned + PartialEq + std::fmt::Debug,
    {
        let encode = |message: &T| {
            let mut bytes = Vec::new();
            block_on(write(&mut bytes, message)).unwrap();
            bytes
        };
        let samples: Vec<_> = samples.iter().map(encode).collect();
        run.fuzz(parser, &samples, |bytes| {
            let Ok(Some(message)) = block_on(read::<_, T>(&mut Cursor::new(bytes))) else { return false };
            let again = block_on(read::<_, T>(&mut Cursor::new(encode(&message))));
            assert_eq!(again.unwrap(), Some(message));
            true
        });
    }

    fn fuzz(run: Run) {
        let window = |is_new| Request::Window(window(9_000, is_new, is_new));
        fuzz_messages(run, "transfer request", &[window(false), window(true), Request::Done]);
        let refused = Response::Refused(Status::SourceLost);
        let (described, packed) = (Response::Described(1_000, 7), Response::Packed(1_000, 7, u64::MAX));
        let responses = [Response::Slice(1_000), described, packed, refused, Response::Bye];
        fuzz_messages(run, "transfer response", &responses);
    }

    fuzz_tests!(fuzz);
}
