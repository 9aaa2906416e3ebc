//! Tells the user what this node keeps.

use super::Keeper;
use crate::{
    api::{KeeperStatus, KeptPublication, KeptState},
    codes::link::Kind,
    metadata::Metadata,
    problem::NodeProblem,
    store::{CopyState, KeptCopy, Store},
};

impl Keeper {
    pub(crate) async fn report(&self) -> Result<KeeperStatus, NodeProblem> {
        let dir = self.folder().map(|folder| folder.0.display().to_string());
        let (copies, status) = {
            let state = self.state();
            let copies: Vec<KeptCopy> = state.copies.values().copied().collect();
            let status = KeeperStatus {
                size: state.settings.as_ref().map(|settings| settings.size),
                used: copies.iter().map(|copy| copy.space).sum(),
                trouble: state.trouble.clone().filter(|_| dir.is_some()),
                waiting: if dir.is_some() { state.waiting } else { 0 },
                no_room: if dir.is_some() { state.left_out.len() } else { 0 },
                dir,
                ..KeeperStatus::default()
            };
            (copies, status)
        };
        let network = self.node.config().network.clone();
        let describe = move |store: &Store| {
            let describe_copy = |copy: KeptCopy| {
                let metadata =
                    Metadata::decode(&store.kept_payload(copy.id).ok()??).ok().filter(Metadata::is_listed)?;
                let state = match copy.state {
                    CopyState::Fetching => KeptState::Fetching,
                    CopyState::Whole => KeptState::Kept,
                    CopyState::Damaged => KeptState::Damaged,
                    CopyState::Replaced => KeptState::Replaced,
                };
                let (link, collection) = (metadata.link(&network).to_string(), metadata.kind == Kind::Collection);
                Some(KeptPublication {
                    name: metadata.name,
                    size: metadata.size,
                    collection,
                    link,
                    state,
                    last_day: copy.last_day,
                })
            };
            let mut copies: Vec<_> = copies.into_iter().filter_map(describe_copy).collect();
            copies.sort_by(|one, other| one.name.cmp(&other.name));
            let mut refused: Vec<_> = store.refused_copies()?.into_iter().map(|it| it.name).collect();
            refused.sort();
            refused.dedup();
            Ok(KeeperStatus { copies, refused, ..status })
        };
        Ok(self.node.store().run(describe).await?)
    }
}
