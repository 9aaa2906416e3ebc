//! Downloads: from `neblo get` to the finished file or folder.
//!
//! | a node | in |
//! |---|---|
//! | chooses what to fetch, and where to | `get`, `latest`, `request`, `destination` |
//! | starts, resumes and ends downloads | `running`, `disk_limit` |
//! | follows a link, version after version | `follow` |
//! | reuses the data of an earlier version | `earlier` |
//! | runs one | `fetch`, `folder`; `standard_output` sends it to a command |
//! | finds its publishers, or waits for them | `publishers`, `lookups`, `away` |
//! | moves it to a faster path | `moving_stream` |
//! | waits for its drive | `drives` |
//! | lists and stops downloads | `transfers`, `progress` |

mod away;
mod destination;
mod disk_limit;
mod drives;
mod earlier;
mod fetch;
mod folder;
mod follow;
mod get;
mod latest;
mod lookups;
mod moving_stream;
mod progress;
mod publishers;
mod request;
pub(super) mod running;
mod standard_output;
mod transfers;
