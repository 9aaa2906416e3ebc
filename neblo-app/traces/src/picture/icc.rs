//! Colour profiles. A screenshot has the profile of its monitor, with a model, a serial number and a date. No byte moves, and no colour changes.

use std::ops::Range;

use memchr::memmem;

use crate::bytes::{Fields, is_among};

/// The place of the signature in the header.
const SIGNATURE_AT: usize = 36;
/// The number of tags follows the header, and then their table.
const TABLE_AT: usize = 132;
const ENTRY: usize = 12;
/// Little CMS reads no more.
const MAX_TAGS: usize = 100;
/// Tags that name a device or its calibration.
const DROPPED: &str = "mmod dmnd dmdd meta calt targ ndin vcgt vcgp aarg aagg aabg DevD CIED";
/// Only the profile of one device has these. Its description names that device too.
const OF_ONE_DEVICE: &str = "mmod meta calt ndin vcgt";
/// The description "-", in the types of version 2 and of version 4.
const NAMELESS: [&[u8]; 2] =
    [b"desc\0\0\0\0\0\0\0\x02-\0", b"mluc\0\0\0\0\0\0\0\x01\0\0\0\x0cenUS\0\0\0\x02\0\0\0\x1c\0-"];

/// Cleans each profile that lies among other bytes.
pub(crate) fn scrub_all(bytes: &mut [u8]) {
    let mut from = 0;
    while let Some(found) = memmem::find(bytes.skip(from + SIGNATURE_AT), b"acsp") {
        let profile = &mut bytes[from + found..];
        from += found + scrub(profile).max(1);
    }
}

/// Cleans a profile that lies in pieces.
pub(crate) fn scrub_pieces(bytes: &mut [u8], pieces: &[Range<usize>]) {
    let mut profile: Vec<u8> = pieces.iter().flat_map(|it| &bytes[it.clone()]).copied().collect();
    scrub(&mut profile);
    pieces.iter().cloned().flatten().zip(profile).for_each(|(at, byte)| bytes[at] = byte);
}

/// Cleans the profile at the start of `bytes`. Returns its length, or 0 if there is none.
pub(crate) fn scrub(bytes: &mut [u8]) -> usize {
    let is_class = bytes.cut(12, 4).is_ok_and(|it| is_among(it, "mntr scnr prtr link spac abst nmcl"));
    let length = bytes.read_be(0, 4).unwrap_or(0).min(bytes.len());
    if !is_class || !bytes.has_at(SIGNATURE_AT, b"acsp") || length < TABLE_AT {
        return 0;
    }
    let profile = &mut bytes[..length];
    // The date, the maker and model of the device, and the hash of the profile.
    [24..36, 48..56, 84..100].into_iter().for_each(|field| profile.zero(field));
    let count = profile.read_be(TABLE_AT - 4, 4).unwrap_or(0);
    if let Some(table) =
        profile.cut(TABLE_AT, count.saturating_mul(ENTRY)).ok().filter(|_| count <= MAX_TAGS).map(<[u8]>::to_vec)
    {
        drop_tags(profile, &table);
    }
    length
}

fn drop_tags(profile: &mut [u8], table: &[u8]) {
    let locate = |entry: &[u8]| {
        let [start, length] = [4, 8].map(|at| entry.read_be(at, 4).unwrap_or(0));
        start.max(TABLE_AT + table.len())..start.saturating_add(length)
    };
    let is_of_one_device = table.chunks(ENTRY).any(|it| is_among(&it[..4], OF_ONE_DEVICE));
    let is_dropped = |entry: &&[u8]| is_among(&entry[..4], DROPPED) || is_of_one_device && entry.starts_with(b"dscm");
    let (dropped, kept): (Vec<_>, Vec<_>) = table.chunks(ENTRY).partition(is_dropped);
    // Tags may share their data.
    let is_shared =
        |data: &Range<usize>| kept.iter().map(|it| locate(it)).any(|it| it.start < data.end && data.start < it.end);
    dropped.iter().map(|it| locate(it)).filter(|it| !is_shared(it)).for_each(|data| profile.zero(data));
    for data in kept.iter().filter(|it| is_of_one_device && it.starts_with(b"desc")).map(|it| locate(it)) {
        let nameless = NAMELESS.iter().find(|it| profile.has_at(data.start, &it[..4]) && it.len() <= data.len());
        profile.zero(data.start.saturating_add(8)..data.end);
        if let Some(nameless) = nameless
            && let Ok(place) = profile.cut_mut(data.start, nameless.len())
        {
            place.copy_from_slice(nameless);
        }
    }
    let new = [&(kept.len() as u32).to_be_bytes()[..], &kept.concat(), &vec![0; ENTRY * dropped.len()]].concat();
    profile[TABLE_AT - 4..][..new.len()].copy_from_slice(&new);
}
