//! Sends a store's requests to the owners of addresses.

use std::time::Duration;

use neblo_protocol::address::OverlayAddr;
use neblo_protocol::interface::Recipients;

use super::error::Error;
use super::message::{Request, Response, decode, encode};
use super::settings::Settings;
use crate::swarm::Handle;

#[derive(Clone)]
pub(super) struct Owners {
    pub(super) handle: Handle,
    pub(super) settings: Settings,
}

impl Owners {
    /// Returns the network's time, in seconds since 1970.
    pub(super) fn now(&self) -> u64 {
        self.handle.clock().unix_seconds().saturating_add_signed(self.handle.clock_ahead())
    }

    /// Asks the owner of a copy, again and again until it answers or the deadline has passed.
    pub(super) async fn ask(
        &self,
        copy: u8,
        to: OverlayAddr,
        request: &Request,
        deadline: Duration,
    ) -> Result<Response, Error> {
        let handle = self.handle.clone().with_deadline(deadline);
        read_response(&handle.ask_copies(Recipients::Only(copy), to, self.settings.port, encode(request)).await?)
    }

    /// Asks the owner of a copy without repeating a slow request. Repeats of large ones would clog a slow line.
    pub(super) async fn ask_once(
        &self,
        copy: u8,
        to: OverlayAddr,
        request: &Request,
        timeout: Duration,
    ) -> Result<Response, Error> {
        let response = self.handle.request(Recipients::Only(copy), self.settings.port, to, encode(request), timeout);
        read_response(&response.await?.wait().await?)
    }
}

fn read_response(bytes: &[u8]) -> Result<Response, Error> {
    match decode(bytes) {
        None => Err(Error::BadAnswer),
        Some(Response::Failed) => Err(Error::OwnerFailed),
        Some(response) => Ok(response),
    }
}
