//! Takes the place of `reader` without the feature `clean`. It warns of nothing, and vouches for nothing.

use std::io;
use std::path::Path;

use super::{Cleaning, Names, Report, Sorts};

pub(super) fn find_sorts(_: &Path) -> Sorts {
    Sorts::ALL
}

pub(crate) fn clean(_: &Path, _: &Path) -> io::Result<Cleaning> {
    Ok(Cleaning::Refused("this program was built without the feature `clean`".to_owned()))
}

pub(crate) fn check(_: &Names) -> Report {
    Report::default()
}
