//! Downloads: from `neblo get` to the finished file or folder.
//!
//! | a node | in |
//! |---|---|
//! | chooses what to fetch, and where to | `get`, `latest`, `request`, `destination` |
//! | starts, resumes and ends downloads | `running`, `disk_limit` |
//! | runs one | `fetch`, `folder`; `standard_output` sends it to a command |
//! | finds its publishers, or waits for them | `publishers`, `lookups`, `away` |
//! | moves it to a faster path | `moving_stream` |
//! | waits for its drive | `drives` |
//! | lists and stops downloads | `transfers`, `progress` |

mod away;
mod destination;
mod disk_limit;
mod drives;
mod fetch;
mod folder;
mod get;
mod latest;
mod lookups;
mod moving_stream;
mod progress;
pub(super) mod publishers;
mod request;
pub(super) mod running;
mod standard_output;
mod transfers;
