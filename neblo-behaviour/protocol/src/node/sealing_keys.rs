//! Rotates the key for requests, handovers and flights to this node. A stolen key then cannot decrypt older traffic.

use std::time::Duration;

use super::{Node, Step, part};
use crate::context::{Peer, Time};

/// A member renews its statement at the same interval.
const ROTATION_INTERVAL: Duration = Duration::from_secs(12 * 3_600);
/// Time for which the former key still works, while the others learn the new one.
const GRACE_PERIOD: Duration = Duration::from_secs(3_600);

pub(super) struct SealingKeys {
    /// The X25519 secret.
    pub(super) secret: [u8; 32],
    pub(super) public: [u8; 32],
    former: Option<[u8; 32]>,
    created: Option<Time>,
}

impl SealingKeys {
    pub(super) fn new(secret: [u8; 32], public: [u8; 32]) -> Self {
        Self { secret, public, former: None, created: None }
    }

    /// Lists the secrets that work now.
    pub(super) fn list_secrets(&self) -> Vec<[u8; 32]> {
        [self.secret].into_iter().chain(self.former).collect()
    }
}

impl<P: Peer> Node<P> {
    /// Draws a new key, or forgets the former one, if that is due.
    pub(super) fn rotate_sealing_key(&mut self, step: &mut Step<'_, P>) {
        let age = step.now.since(*self.sealing.created.get_or_insert(step.now));
        if age >= ROTATION_INTERVAL {
            let (secret, public) = self.keys.generate(step.rng);
            let new = SealingKeys { secret, public, former: None, created: Some(step.now) };
            let former = std::mem::replace(&mut self.sealing, new);
            self.set_former_secret(Some(former.secret));
            part!(self, step, |ctx| self.subgroups.set_sealing_key(ctx, public));
            part!(self, step, |ctx| self.catalogue.set_sealing_key(ctx, public));
            self.update_flights(step);
        } else if age >= GRACE_PERIOD {
            self.set_former_secret(None);
        }
    }

    fn set_former_secret(&mut self, former: Option<[u8; 32]>) {
        self.sealing.former = former;
        self.paths.set_former_secret(former);
        self.directory.former_secret = former;
        self.topics.secrets = [Some(self.sealing.secret), former];
    }
}
