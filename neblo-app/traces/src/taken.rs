//! The time at which a photo or film was taken.

use std::io::BufReader;

use exif::{DateTime, In, Tag, Value};
use time::{Date, Month};

use crate::bytes::{Fields, Source};
use crate::media::boxes;

/// Seconds from 1904, where films begin to count, to 1970.
const FILM_EPOCH: i64 = 2_082_844_800;
/// A film's header is among its first boxes, and first within its own.
const MAX_BOXES: usize = 16;

pub(crate) fn read(file: &mut dyn Source) -> Option<i64> {
    read_film(file).or_else(|| read_photo(file))
}

fn read_photo(file: &mut dyn Source) -> Option<i64> {
    file.rewind().ok()?;
    let read = exif::Reader::new().continue_on_error(true).read_from_container(&mut BufReader::new(file));
    let exif = read.or_else(|error| error.distill_partial_result(|_| {})).ok()?;
    let read_text = |tag| match &exif.get_field(tag, In::PRIMARY)?.value {
        Value::Ascii(texts) => texts.first(),
        _ => None,
    };
    let mut taken = DateTime::from_ascii(read_text(Tag::DateTimeOriginal)?).ok()?;
    let _has_no_zone = read_text(Tag::OffsetTimeOriginal).map(|zone| taken.parse_offset(zone));
    let day = Date::from_calendar_date(taken.year.into(), Month::try_from(taken.month).ok()?, taken.day).ok()?;
    let time = day.with_hms(taken.hour, taken.minute, taken.second).ok()?.assume_utc().unix_timestamp();
    Some(time - 60 * i64::from(taken.offset.unwrap_or(0)))
}

fn read_film(file: &mut dyn Source) -> Option<i64> {
    let (size, mut start) = (file.measure().ok()?, 0);
    for _ in 0..MAX_BOXES {
        let header = boxes::read_header(&file.read_at(start, 16).ok()?, size - start).ok()?;
        if &header.kind == b"mvhd" {
            let body = file.read_at(start + header.length, 12).ok()?;
            let seconds = body.read_u64(4, if body.has_at(0, &[1]) { 8 } else { 4 }).ok()?;
            // A device that knows no time writes the beginning of one of the two epochs.
            return Some(i64::try_from(seconds).ok()? - FILM_EPOCH).filter(|it| *it > 0);
        }
        start += if &header.kind == b"moov" { header.length } else { header.size };
    }
    None
}
