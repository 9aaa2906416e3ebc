//! Publications: from `neblo publish` to the bytes that others fetch.
//!
//! | a node | in |
//! |---|---|
//! | publishes a file or folder | `publish`, `scan`, `source`, `copies`, `cleaned`; `drafts` takes those of the page |
//! | applies the choices of earlier versions, and takes those back | `versions`, `upkeep` |
//! | keeps publications announced | `offers`, `rows`, `announcements` |
//! | withdraws rows that outlast their offers | `withdrawals` |
//! | brings them back after a start | `returning` |
//! | checks their sources | `source_check`, `lost_sources` |
//! | publishes new versions by itself | `new_versions` |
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
mod scan;
mod serve;
mod source;
mod source_check;
#[cfg(test)]
mod tests;
mod upkeep;
mod versions;
mod withdrawals;
