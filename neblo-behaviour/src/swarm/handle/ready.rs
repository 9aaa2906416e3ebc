//! Waits until the network is ready, and finds out what is missing.

use std::time::Duration;

use neblo_protocol::client::AnonymitySet;
use neblo_protocol::interface::{Command, Details, Failure, Purpose, Status};

use super::{Handle, Request};

/// Time limit for the node's status. A polled swarm answers at once.
const STATUS_WITHIN: Duration = Duration::from_secs(5);
/// Members that every path needs, even a weak one.
const LEAST_WEAK: usize = 2;

/// # Wait for the network
///
/// A new member needs a few seconds until its anonymous paths are ready. The methods below wait for that themselves, for a minute at most.
impl Handle {
    /// Returns a handle that accepts a subgroup of fewer than four members in all its calls, such as [`listen`](Self::listen),
    /// [`dial`](Self::dial) and [`ready`](Self::ready).
    ///
    /// In such a small group, other members can tell who does what. Use it for tests and among friends.
    #[must_use]
    pub fn with_weak_anonymity(mut self, allow: bool) -> Self {
        self.allow_weak = allow;
        self
    }

    /// Returns a handle with another time limit than a minute for [`ready`](Self::ready), [`serve`](Self::serve), [`open`](Self::open),
    /// [`ask`](Self::ask) and [`announce`](Self::announce).
    #[must_use]
    pub fn with_deadline(mut self, deadline: Duration) -> Self {
        self.deadline = deadline;
        self
    }

    /// Returns the time limit of this handle's calls.
    pub fn deadline(&self) -> Duration {
        self.deadline
    }

    /// Accepts a subgroup of fewer than four members for everything that this node does from now on, also over other handles.
    ///
    /// Use it once the user has agreed: in such a subgroup, others can tell who does what. While it has more members, this changes
    /// nothing.
    ///
    /// # Errors
    ///
    /// - [`Closed`](Failure::Closed): the node has stopped.
    /// - [`NotPolled`](Failure::NotPolled): no task polls the swarm.
    pub async fn allow_weak_anonymity(&self) -> Result<(), Failure> {
        self.submit(Request::Notify(Command::AllowWeak)).await
    }

    /// Undoes [`allow_weak_anonymity`](Self::allow_weak_anonymity). Offers and streams that have begun go on.
    ///
    /// Posts that wait for a batch lose the consent of their handles too. The node repeats them only among four people.
    ///
    /// # Errors
    ///
    /// - [`Closed`](Failure::Closed): the node has stopped.
    /// - [`NotPolled`](Failure::NotPolled): no task polls the swarm.
    pub async fn refuse_weak_anonymity(&self) -> Result<(), Failure> {
        self.submit(Request::Notify(Command::RefuseWeak)).await
    }

    /// Waits until this node can offer and use services. You may call it again after a failure.
    ///
    /// # Errors
    ///
    /// The failure says what is missing:
    ///
    /// - [`NotSubscribed`](Failure::NotSubscribed): the node has not joined a network.
    /// - [`TooWeak`](Failure::TooWeak), [`TooFew`](Failure::TooFew): the subgroup has too few members.
    /// - [`TooFewRelays`](Failure::TooFewRelays): this node can connect to too few of them. The call waits only if swarms lack room.
    /// - [`Invalid`](Failure::Invalid): the node cannot work in this swarm. The call does not wait then.
    /// - [`LeadsAlone`](Failure::LeadsAlone): this node is a leader, and no other subgroup is large enough to hide it.
    /// - [`CircleFull`](Failure::CircleFull): the circle has no room for this computer.
    /// - [`CodeRefused`](Failure::CodeRefused), [`Removed`](Failure::Removed): this node needs a new code. The call does not wait then.
    /// - [`NoPath`](Failure::NoPath): no anonymous path was ready in time.
    /// - [`NotPolled`](Failure::NotPolled): no task polls the swarm.
    pub async fn ready(&self) -> Result<(), Failure> {
        let waiting = async {
            let mut watcher = self.watch().await?;
            while let Some(missing) = watcher.find_missing() {
                if !missing.is_retryable() {
                    return Err(missing);
                }
                watcher.changed().await?;
            }
            Ok(())
        };
        match self.clock().timeout(self.deadline, waiting).await {
            Ok(ready) => ready,
            Err(_) => Err(self.explain_timeout(self.allow_weak).await),
        }
    }

    /// Returns the reason why a call did not succeed before its deadline.
    pub(crate) async fn explain_timeout(&self, allow_weak: bool) -> Failure {
        match self.clock().timeout(STATUS_WITHIN, self.read_missing(allow_weak)).await {
            Ok(Ok(missing)) => missing.unwrap_or(Failure::TimedOut),
            Ok(Err(failure)) => failure,
            Err(_) => Failure::NotPolled,
        }
    }

    pub(super) async fn read_missing(&self, allow_weak: bool) -> Result<Option<Failure>, Failure> {
        Ok(find_missing(&self.status().await?, &self.details().await?, allow_weak))
    }
}

/// Returns what a node still needs to offer and use services.
pub(super) fn find_missing(status: &Status, details: &Details, allow_weak: bool) -> Option<Failure> {
    if details.exclusion.is_some() {
        return details.exclusion.clone();
    }
    if status.address.is_none() {
        return Some(Failure::NotSubscribed);
    }
    let allow_weak = allow_weak || details.allows_weak;
    match details.relay_shortage {
        Some(Failure::TooFewRelays { relays: 1.., .. }) if allow_weak => {}
        Some(_) => return details.relay_shortage.clone(),
        None => {}
    }
    // A leader joins another subgroup as a guest when it first needs a path. `carriers` counts the members there.
    let is_hidden = status.anonymity_set >= AnonymitySet::LEAST
        || status.carriers >= AnonymitySet::LEAST - AnonymitySet::NON_CARRIERS;
    if status.ready && is_hidden {
        return None;
    }
    let members = status.members.max(status.anonymity_set);
    let people = details.people.unwrap_or(members);
    match allow_weak {
        true if status.paths_ready.contains(&Purpose::Publishing) || status.is_leader && members > 1 => None,
        true if members < LEAST_WEAK => Some(Failure::TooFew { members }),
        false if people < AnonymitySet::LEAST => Some(Failure::TooWeak { members: people }),
        false if status.is_leader && !is_hidden => Some(Failure::LeadsAlone),
        _ => Some(Failure::NoPath),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use neblo_protocol::address::OverlayAddr;

    #[test]
    fn each_state_names_what_is_missing() {
        let mut status = Status::default();
        let find_missing = |status: &Status, allow_weak| find_missing(status, &Details::default(), allow_weak);
        assert_eq!(find_missing(&status, true), Some(Failure::NotSubscribed));
        (status.address, status.members, status.anonymity_set) = (Some(OverlayAddr(1)), 1, 1);
        assert_eq!(find_missing(&status, true), Some(Failure::TooFew { members: 1 }));
        (status.members, status.anonymity_set) = (2, 2);
        assert_eq!(find_missing(&status, true), Some(Failure::NoPath));
        assert_eq!(find_missing(&status, false), Some(Failure::TooWeak { members: 2 }));
        (status.members, status.anonymity_set) = (5, 5);
        assert_eq!(find_missing(&status, false), Some(Failure::NoPath));
        (status.ready, status.paths_ready) = (true, vec![Purpose::Publishing]);
        assert_eq!(find_missing(&status, false), None);
        // The leader of the only subgroup hides there. It sets up paths on demand.
        (status.is_leader, status.carriers, status.paths_ready) = (true, 4, Vec::new());
        assert_eq!(find_missing(&status, false), None);
        // The only other subgroup is too small to hide a leader.
        status.paths_ready = vec![Purpose::Publishing];
        (status.is_leader, status.anonymity_set, status.carriers) = (true, 1, 0);
        assert_eq!(find_missing(&status, false), Some(Failure::LeadsAlone));
        assert_eq!(find_missing(&status, true), None);
        // Now it has four members.
        status.carriers = 2;
        assert_eq!(find_missing(&status, false), None);
    }
}
