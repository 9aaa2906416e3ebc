//! Keeps other users of this computer away from a loopback port.

use std::net::SocketAddr;

use neblo_platform::{
    connections::{Owner, find_owner},
    terminal::find_user_id,
};
use tokio::sync::Semaphore;

use crate::tasks;

/// Root can read the node's files anyway.
const ROOT: u32 = 0;

/// A lookup may read a table of the system. Further ones wait, so that a flood of connections takes no more threads.
static LOOKUPS: Semaphore = Semaphore::const_new(2);

/// Returns whether a connection comes from this user, or from `guest`. `None` if the system does not tell: only Linux does.
pub(crate) async fn is_from_own_user(client: SocketAddr, server: SocketAddr, guest: Option<u32>) -> Option<bool> {
    let _turn = LOOKUPS.acquire().await;
    match tasks::spawn_blocking(move || find_owner(client, server)).await {
        Ok(Owner::Unknown) => None,
        Ok(Owner::User(user)) => Some([Some(ROOT), find_user_id(), guest].contains(&Some(user))),
        _ => Some(false),
    }
}
