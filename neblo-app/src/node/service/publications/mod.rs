//! Publications: from `neblo publish` to the bytes that others fetch.
//!
//! | a node | in |
//! |---|---|
//! | publishes a file or folder | `publish`, `source`, `copies`, `cleaned`; `drafts` takes those of the page |
//! | keeps publications announced | `offers`, `rows`, `announcements` |
//! | brings them back after a start | `returning` |
//! | checks their sources | `source_check`, `lost_sources` |
//! | publishes new versions of them | `new_versions` |
//! | serves their bytes to others, until they end | `serve`, `endings` |
//! | lists them | `listing` |

mod announcements;
mod cleaned;
mod copies;
mod drafts;
mod endings;
mod listing;
mod lost_sources;
mod new_versions;
pub(super) mod offers;
mod publish;
mod returning;
mod rows;
mod serve;
mod source;
mod source_check;
#[cfg(test)]
mod tests;
