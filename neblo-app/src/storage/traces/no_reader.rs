//! Takes the place of `reader` without the feature `clean`. It warns of nothing, and vouches for nothing.

use std::io;
use std::path::Path;

use super::{Cleaning, Names, Report, Sorts};

const NO_FEATURE: &str = "this program was built without the feature `clean`";

pub(super) fn find_sorts(_: &Path) -> Sorts {
    Sorts::ALL
}

pub(crate) fn clean(_: &Path, _: &Path, _keeps_time: bool) -> io::Result<Cleaning> {
    Ok(Cleaning::Refused(NO_FEATURE.to_owned()))
}

pub(crate) fn find_refusal(_: &Path) -> Option<String> {
    Some(NO_FEATURE.to_owned())
}

pub(crate) fn find_time_taken(_: &Path) -> Option<i64> {
    None
}

pub(crate) fn check(_: &Names) -> Report {
    Report::default()
}
