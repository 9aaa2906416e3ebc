//! The files that a browser may show. Their endings decide, not their publishers or their bytes.

use crate::formats::metadata::extension_of;

/// Returns the media type under which a browser gets a stranger's file. Types that can run scripts, such as HTML and SVG, have none.
pub(crate) fn choose_media_type(name: &str) -> Option<&'static str> {
    Some(match extension_of(name).as_str() {
        "jpg" | "jpeg" => "image/jpeg",
        "png" => "image/png",
        "gif" => "image/gif",
        "webp" => "image/webp",
        "avif" => "image/avif",
        "bmp" => "image/bmp",
        "mp4" | "m4v" | "mov" => "video/mp4",
        "webm" | "mkv" => "video/webm",
        "mp3" => "audio/mpeg",
        "m4a" => "audio/mp4",
        "aac" => "audio/aac",
        "flac" => "audio/flac",
        "ogg" | "opus" => "audio/ogg",
        "wav" => "audio/wav",
        "pdf" => "application/pdf",
        "txt" | "md" | "csv" | "log" => "text/plain; charset=utf-8",
        _ => return None,
    })
}

/// Returns whether a file begins like a playlist. A player would fetch the addresses in it, which tells their owner who watches.
pub(crate) fn is_playlist(beginning: &[u8]) -> bool {
    memchr::memmem::find(beginning.get(..1024).unwrap_or(beginning), b"#EXTM3U").is_some()
}
