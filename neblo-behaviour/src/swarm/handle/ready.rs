//! Waits until the network is ready, and finds out what is missing.

use std::{sync::Arc, time::Duration};

use neblo_protocol::client::AnonymitySet;
use neblo_protocol::interface::{Command, Consent, Details, Failure, Purpose, Status};

use super::{Handle, Request};
use crate::swarm::crowd::Trust;

/// Time limit for the node's status. A polled swarm answers at once.
const STATUS_WITHIN: Duration = Duration::from_secs(5);
/// Members that every path needs, even a weak one.
const LEAST_WEAK: usize = 2;

/// # Wait for the network
///
/// A new member needs a few seconds until its anonymous paths are ready. The methods below wait for that themselves, for a minute at most.
impl Handle {
    /// Returns a handle that does not count people in any of its calls, such as [`listen`](Self::listen), [`dial`](Self::dial) and
    /// [`ready`](Self::ready). A [pause](crate::net::Pause) that you have chosen still holds.
    ///
    /// Below four people, every member can then tell what it does, also one who joins later. So use it for tests, and for what need not
    /// hide. For a user's consent, call [`allow_weak_anonymity`](Self::allow_weak_anonymity).
    #[must_use]
    pub fn with_weak_anonymity(self, allow: bool) -> Self {
        Self { trust: Trust::from_choice(allow), ..self }
    }

    /// Returns a handle that accepts fewer than four people while this consent holds. Somebody must [watch](Self::watch) the node.
    #[must_use]
    pub(crate) fn with_consent(self, consent: Arc<Consent>) -> Self {
        Self { trust: Trust::Named(consent), ..self }
    }

    /// Takes back what [`with_consent`](Self::with_consent) has allowed to offers. Listeners have a policy of their own.
    pub(crate) fn end_consent_of_offers(&self) {
        self.shared.offers.lock().end_consents();
        self.shared.waker.wake();
    }

    /// Returns whether this handle accepts fewer than four people now.
    pub(crate) fn allows_weak(&self) -> bool {
        self.trust.holds(&self.shared.crowd.lock().company)
    }

    /// Returns a handle with another time limit than a minute for the calls that wait for the network, such as [`offer`](Self::offer),
    /// [`search`](Self::search), [`dial`](Self::dial) and [`ask`](Self::ask).
    #[must_use]
    pub fn with_deadline(mut self, deadline: Duration) -> Self {
        self.deadline = deadline;
        self
    }

    /// Returns the time limit of this handle's calls.
    pub(crate) fn deadline(&self) -> Duration {
        self.deadline
    }

    /// Lets everything that this node does go on among fewer than four people, as long as the user trusts all who are online.
    ///
    /// Call it once the user has agreed, because so few can tell who does what. The consent names the members that the node knows now.
    /// It does not hold while anybody else is online, so ask again then. If the node knows nobody yet, it names the first two that it
    /// meets. It lifts no [pause](crate::net::Pause) that you have chosen.
    ///
    /// # Errors
    ///
    /// - [`Closed`](Failure::Closed): the node has stopped.
    /// - [`NotPolled`](Failure::NotPolled): no task polls the swarm.
    pub async fn allow_weak_anonymity(&self) -> Result<(), Failure> {
        self.submit(Request::Notify(Command::AllowWeak)).await
    }

    /// Does the same as [`allow_weak_anonymity`](Self::allow_weak_anonymity), for the members that a saved consent names.
    ///
    /// # Errors
    ///
    /// The same as for [`allow_weak_anonymity`](Self::allow_weak_anonymity).
    pub(crate) async fn set_consent(&self, consent: Consent) -> Result<(), Failure> {
        self.submit(Request::Notify(Command::SetConsent { consent })).await
    }

    /// Undoes [`allow_weak_anonymity`](Self::allow_weak_anonymity). Streams that have begun go on.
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
    /// - [`NoSubgroups`](Failure::NoSubgroups): the node has only the ring. The call fails once the node has joined that.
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
            Err(_) => Err(self.explain_timeout(self.allows_weak()).await),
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
    find_missing_for(status, details, allow_weak || details.allows_weak)
}

/// Returns the people who are online if they are too few, whatever the user has agreed to. Without a subgroup, the count from `before` stays.
pub(super) fn count_too_few(status: &Status, details: &Details, before: Option<usize>) -> Option<usize> {
    let most = AnonymitySet::LEAST - 1;
    match find_missing_for(status, details, false)? {
        _ if details.exclusion.is_some() => Some(1),
        Failure::TooFewRelays { relays, .. } => Some((relays + AnonymitySet::NON_CARRIERS).min(most)),
        _ if status.members == 0 => before,
        Failure::TooWeak { members } => Some(members.max(1)),
        Failure::LeadsAlone => Some(status.anonymity_set.clamp(1, most)),
        Failure::NoPath => None,
        _ => before,
    }
}

/// Counts the people who are online with this node's user. In an open network, a leader also counts the subgroup that will hide it.
pub(super) fn count_people(status: &Status, details: &Details) -> usize {
    let in_other_subgroup = if status.carriers > 0 { status.carriers + AnonymitySet::NON_CARRIERS } else { 0 };
    details.people.unwrap_or(status.members.max(in_other_subgroup)).max(status.anonymity_set).max(1)
}

fn find_missing_for(status: &Status, details: &Details, allow_weak: bool) -> Option<Failure> {
    if details.exclusion.is_some() {
        return details.exclusion.clone();
    }
    if status.address.is_none() {
        return Some(Failure::NotSubscribed);
    }
    if details.is_ring_only {
        return Some(Failure::NoSubgroups);
    }
    match details.relay_shortage {
        Some(Failure::TooFewRelays { relays: 1.., .. }) if allow_weak => {}
        Some(_) => return details.relay_shortage.clone(),
        None => {}
    }
    // A leader joins another subgroup as a guest when it first needs a path. `carriers` counts the members there.
    let is_hidden = count_people(status, details) >= AnonymitySet::LEAST
        && (status.anonymity_set >= AnonymitySet::LEAST
            || status.carriers >= AnonymitySet::LEAST - AnonymitySet::NON_CARRIERS);
    if status.ready && is_hidden {
        return None;
    }
    let members = status.members.max(status.anonymity_set).max(1);
    let people = details.people.unwrap_or(members).max(1);
    match allow_weak {
        true if members < LEAST_WEAK => Some(Failure::TooFew { members }),
        true if status.paths_ready.contains(&Purpose::Publishing) || status.is_leader => None,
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
