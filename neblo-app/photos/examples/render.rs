//! Writes a thumbnail of each photo, and prints the time: `render OUTPUT_FOLDER PHOTO...`

use std::path::PathBuf;
use std::time::Instant;

use neblo_photos::{Size, render};

fn main() -> std::io::Result<()> {
    let mut paths = std::env::args_os().skip(1).map(PathBuf::from);
    let (folder, began, mut count) = (paths.next().unwrap_or_default(), Instant::now(), 0);
    for path in paths {
        let name = format!("{}.jpg", path.file_name().unwrap_or_default().display());
        match render(&std::fs::read(&path)?, Size::Thumbnail, 512 << 20) {
            Some(jpeg) => std::fs::write(folder.join(name), jpeg).map(|()| count += 1)?,
            None => eprintln!("{} has no thumbnail", path.display()),
        }
    }
    println!("{count} thumbnails in {:.1?}", began.elapsed());
    Ok(())
}
