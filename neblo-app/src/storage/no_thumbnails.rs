//! Takes the place of `thumbnails` without that feature. No file counts as a photo.

pub(crate) fn is_photo(_name: &str, _len: u64) -> bool {
    false
}

pub(crate) fn make_thumbnail(_photo: &[u8]) -> Option<Vec<u8>> {
    None
}
