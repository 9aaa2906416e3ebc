//! Remembers which files the user has deleted, renamed or moved away. Their marks stay, so that no later version brings them back.

use std::collections::{BTreeMap, BTreeSet};

use super::{Item, Mark, Mirror, Outcome, Root, State, Step, Way, list_folders_above};

impl Mirror {
    /// Whether the follower has once put these bytes at this path.
    pub(super) fn has_placed(&self, path: &str, root: &Root) -> bool {
        self.written.list_placed(path).any(|mark| mark.root == *root)
    }

    /// Leaves out the removed files that their publisher has moved since.
    pub(super) fn follow_removals(&self, items: &[Item], steps: &mut [Step]) {
        let places: BTreeSet<_> = steps.iter().map(|step| step.place.clone()).collect();
        let mut removed = BTreeMap::<Root, Vec<&str>>::new();
        for mark in self.written.iter().filter(|mark| mark.was_placed() && !places.contains(&mark.path)) {
            if !mark.exists(&self.base) && self.find_broken_link(&mark.path).is_none() {
                removed.entry(mark.root).or_default().push(&mark.path);
            }
        }
        // All empty files have the same bytes.
        for (item, step) in items.iter().zip(steps).filter(|(item, step)| step.way == Way::Staged && item.entry.len > 0)
        {
            if let Some(paths) = removed.get_mut(&item.entry.root)
                && self.written.at(&step.place).is_empty()
                && self.base.join(&step.place).symlink_metadata().is_err()
                && let Some(path) = paths.pop()
            {
                step.way = Way::Removed(path.to_owned());
            }
        }
    }

    /// Updates the marks before the follower changes anything. From then on, a missing file may be its own work. Returns the paths
    /// that the user has removed.
    pub(super) fn record_removals(
        &mut self,
        items: &[Item],
        steps: &[Step],
        outcome: &mut Outcome,
    ) -> BTreeSet<String> {
        let (mut folders, mut present, mut moved) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
        for (item, Step { place, way }) in items.iter().zip(steps) {
            match way {
                Way::Removed(from) => {
                    if self.written.list_placed(from).any(|mark| mark.state != Some(State::Removed)) {
                        outcome.removed.push(from.clone());
                    }
                    moved.extend((from != place).then_some(from));
                    self.written.replace(Mark::new(place.clone(), item.entry.root, State::Removed));
                    continue;
                }
                Way::Present => drop(present.insert(place)),
                Way::Move(_) | Way::Staged => {}
            }
            folders.extend(list_folders_above(place));
        }
        let mut removed = BTreeSet::new();
        self.written.retain(|mark| {
            if mark.exists(&self.base) {
                mark.state = Some(if present.contains(&mark.path) { State::Placed } else { State::Changing });
            } else if mark.was_placed() {
                mark.state = Some(State::Removed);
                removed.insert(mark.path.clone());
                // The publisher has put a folder in its place.
                return !moved.contains(&mark.path) && !folders.contains(mark.path.as_str());
            }
            true
        });
        removed
    }

    /// Updates the marks after the follower's last change.
    pub(super) fn settle_marks(&mut self) {
        self.written.retain(|mark| {
            if mark.exists(&self.base) {
                mark.state = Some(State::Placed);
                return true;
            }
            mark.was_placed()
        });
    }
}
