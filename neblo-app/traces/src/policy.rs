//! Decides which files need cleaning.

use std::io;

use crate::Options;
use crate::bytes::{Fields, Source, is_among};
use crate::error::RAW;
use crate::kind::{Kind, START};
use crate::scan::Scan;

/// What a search has found in a file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Finding {
    Nothing,
    /// A place, a name or a camera.
    Traces,
    /// A song or another recording that tells no place. Its artist is not its owner.
    Song,
    /// A photo or film that tells nothing, as far as it can be read.
    Picture,
    /// A document that tells nothing, but cannot be read to its end.
    Unsearched,
}

/// Whether a file is cleaned without a search. Cameras and programs leave more in photos and films than any search knows.
pub(crate) fn is_photo(kind: Kind) -> bool {
    matches!(
        kind,
        Kind::Jpeg | Kind::Png | Kind::WebP | Kind::Gif | Kind::Tiff | Kind::Bmp | Kind::Psd | Kind::BoxedJpeg
    )
}

/// Fails only if the disk does.
pub(crate) fn search(from: &mut dyn Source) -> io::Result<Finding> {
    let start = from.read_at(0, START)?;
    let kind = Kind::detect(&start);
    match kind {
        Kind::Text | Kind::BareJxl | Kind::Font | Kind::Unknown => return Ok(Finding::Nothing),
        // Each one names its camera.
        Kind::Unread(RAW) => return Ok(Finding::Traces),
        _ => {}
    }
    let mut scan = Scan::search(from, Options::default());
    if let Some(error) = scan.failure.take_if(|error| error.raw_os_error().is_some()) {
        return Err(error);
    }
    let is_whole = scan.failure.is_none();
    let is_sound = match kind {
        Kind::Sound | Kind::Ogg | Kind::Wave => true,
        // An audio book has a picture for each chapter.
        Kind::Mp4 => is_whole && !scan.has_picture || start.cut(8, 4).is_ok_and(|it| is_among(it, "M4A M4B M4P")),
        _ => false,
    };
    Ok(match kind {
        _ if is_sound && !scan.traces.place => Finding::Song,
        _ if !scan.traces.is_empty() => Finding::Traces,
        _ if kind == Kind::Mp4 || is_photo(kind) => Finding::Picture,
        Kind::Unread(_) => Finding::Nothing,
        _ if is_whole => Finding::Nothing,
        _ => Finding::Unsearched,
    })
}

/// Whether a file in an archive is a song, which keeps its tags.
pub(crate) fn is_song(bytes: &[u8]) -> bool {
    let may_be = matches!(Kind::detect(bytes), Kind::Sound | Kind::Ogg | Kind::Wave | Kind::Mp4);
    may_be && search(&mut io::Cursor::new(bytes)).is_ok_and(|found| found == Finding::Song)
}
