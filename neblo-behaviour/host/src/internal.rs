//! What only `neblo-app` and the tests of NEBLO need. No promise covers it.

use crate::error::Error;
use crate::host::{Host, Joined};

/// The text form that all codes share.
pub mod envelope {
    pub use crate::code::envelope::*;
}

/// Cleans pasted text.
pub mod pasted {
    pub use crate::code::pasted::*;
}

/// Joins like [`Host::join`], but goes on trying with a refused code. A removed member still hands over its revocations.
pub async fn join_despite_refusal(host: &Host, on_wait: impl FnMut()) -> Result<Joined, Error> {
    host.join_despite_refusal(on_wait).await
}
