//! Decides what a publisher shows, and when. It has no clock, disk or network.
//!
//! Each publication has one `Record`. [`apply`] takes it with an event and the situation, and returns actions.
//!
//! | it decides | in |
//! |---|---|
//! | whether a publication has a row now | `rows` |
//! | what follows from a check of its source | `sources` |
//! | when keepers get it, and serve it alone | `keepers` |
//! | what keepers must drop, and when they hear of it | `revocations`, `urgent_revocations` |

mod choices;
mod keepers;
mod lessor;
mod record;
mod revocations;
mod rows;
mod sources;
mod step;
#[cfg(test)]
mod tests;
mod urgent_revocations;
mod version;

use rand::Rng;

pub(super) use self::choices::Choices;
pub(super) use self::lessor::{Ending, Later, Lessor, Predecessor};
pub(super) use self::record::{Record, UNREADABLE};
use self::step::Step;
pub(super) use self::step::{Action, Doubt, Event, Finding, Job, Losses, Round, Situation, SourceState, VisitError};
pub(super) use self::version::Version;

pub(super) fn apply(record: &mut Record, event: Event, at: &Situation<'_>, rng: &mut dyn Rng) -> Vec<Action> {
    if let Event::Read(version) = &event
        && !record.is_unsaved
    {
        record.version.clone_from(version);
    }
    let describe = |it: &Version| (it.publication.secret_key, it.publication.state, it.lessor.clone());
    let (before, is_last) = (describe(&record.version), matches!(event, Event::Ended(_)));
    record.is_among_few = at.is_among_few && !at.has_consent(&record.version.publication);
    let mut step = Step { record, at, rng, actions: Vec::new() };
    match event {
        Event::Read(_) => {}
        Event::Published => step.record.is_checked = true,
        Event::Round(round) => {
            step.record.due_at = None;
            step.wake_tomorrow();
            step.revoke_if_removed();
            step.end_wait_if_due();
            step.review_keepers(round);
            step.check_waiting_edits();
        }
        Event::Left => step.begin_wait(),
        Event::Looked { is_unchanged } => step.record.wait.iter_mut().for_each(|it| it.is_unchanged = is_unchanged),
        Event::Joined { is_listed } => step.on_joined(is_listed),
        Event::NewKeyListed => step.finish_key_change(),
        Event::AnnouncementFailed(reason) => step.on_announcement_failed(reason),
        Event::Suspected => step.check_if_unexplained(),
        Event::Checked { edition, finding } => step.on_checked(edition, finding),
        Event::CheckOverdue => step.record.doubt = Some(Doubt::Overdue),
        Event::SourceSwitched => step.check_before_showing(),
        Event::Obstacle(obstacle) => step.record.obstacle = obstacle,
        Event::Rescanned { digest, note, refused } => {
            let choices = step.change_choices();
            (choices.digest, choices.note, choices.refused) = (digest, note, refused);
        }
        Event::Inspected(names) => step.change_choices().revealing = Some(names),
        Event::PreviewsFailed(has_failed) => step.record.have_previews_failed = has_failed,
        Event::HasPreviews(has_previews) => step.change_choices().has_previews = has_previews,
        Event::FollowChosen(follow) => step.on_follow_chosen(follow),
        Event::Restricted { no_dates, no_copies } => step.restrict(no_dates, no_copies),
        Event::Visited(id, keeper, result) => step.on_visited(id, keeper, result),
        Event::DepositBegan(keeper) => step.on_deposit_began(keeper),
        Event::DepositEnded(result) => step.on_deposit_ended(result),
        Event::Superseded(withdrawn) => {
            let served = step.supersede(&withdrawn);
            step.actions.push(Action::PassOn(served));
        }
        Event::Inherited(served) => {
            step.record.version.lessor.iter_mut().for_each(|it| it.predecessors.extend(&served));
            step.revoke_predecessors_if_deposited();
        }
        Event::BatchDeclined => step.record.version.lessor.iter_mut().for_each(|lessor| lessor.later = None),
        Event::ConsentWithdrawn => step.withdraw_consent(),
        Event::Ended(ending) => step.end(ending),
    }
    if !is_last {
        step.update_row();
        let has_changed = std::mem::take(&mut step.record.is_unsaved) || describe(&step.record.version) != before;
        let version = &step.record.version;
        step.actions.extend((has_changed && !version.is_unreadable).then(|| Action::Save(Box::new(version.clone()))));
    }
    // A crash must leave no row whose key is lost.
    step.actions.sort_by_key(|action| matches!(action, Action::Announce(..) | Action::Start(_)));
    step.actions
}
