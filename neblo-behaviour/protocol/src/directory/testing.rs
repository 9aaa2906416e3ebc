//! Runs a directory in tests.

use std::time::Duration;

use rand::SeedableRng;
use rand::rngs::StdRng;

use super::{Directory, DirectoryCtx, DirectoryEvent, DirectoryMessage, DirectoryTimer};
use crate::address::OverlayAddr;
use crate::context::{Contact, Sink, Time};
use crate::leader_rpc::PathEnd;
use crate::path::{Open, PathConfig, PathEvent, PathMessage, PathTimer, Paths, View};
use crate::stand_in::StandInKeys;

/// The output of a directory and its paths.
#[derive(Default)]
pub(super) struct Done {
    pub(super) sent: Vec<(u32, DirectoryMessage<u32>)>,
    pub(super) events: Vec<DirectoryEvent<u32>>,
    pub(super) over_paths: Vec<PathMessage<u32>>,
}

impl Sink<u32, Directory<u32>> for Done {
    fn send(&mut self, to: &Contact<u32>, message: DirectoryMessage<u32>) {
        self.sent.push((to.peer, message));
    }
    fn arm(&mut self, _: Duration, _: DirectoryTimer) {}
    fn emit(&mut self, event: DirectoryEvent<u32>) {
        self.events.push(event);
    }
}

impl Sink<u32, Paths<u32>> for Done {
    fn send(&mut self, _: &Contact<u32>, message: PathMessage<u32>) {
        self.over_paths.push(message);
    }
    fn arm(&mut self, _: Duration, _: PathTimer) {}
    fn emit(&mut self, _: PathEvent<u32>) {}
}

/// A path that ends at this directory in tests.
pub(super) const END: PathEnd<u32> = PathEnd { last_relay: 100, id: 1 };

/// Lets a directory act at this time.
pub(super) fn run_at(
    now: Time,
    directory: &mut Directory<u32>,
    act: impl FnOnce(&mut Directory<u32>, &mut DirectoryCtx<'_, u32>),
) -> Done {
    let config =
        PathConfig { p: 0.7, search_anew: None, max_streams: 9, max_streams_per_neighbour: 9, carry_rate: 1 << 30 };
    let (mut out, mut paths) = (Done::default(), Paths::new(config, 0));
    let mut rng: StdRng = SeedableRng::seed_from_u64(now.0);
    let (keys, me) = (&StandInKeys::new(0), &Contact::bare(directory.me));
    let mut ctx = DirectoryCtx { now, unix: 0, rng: &mut rng, keys, me, out: &mut out, paths: &mut paths };
    ctx.on_paths(|paths, ctx| {
        let subgroup = OverlayAddr(0);
        let relays = vec![Contact::bare(END.last_relay)];
        paths.set_views(
            ctx,
            vec![View { subgroup, leader: Contact::bare(0), leader_key: Some([0; 32]), relays }],
            None,
            Some(subgroup),
        );
        let open = Open { id: END.id, subgroup, resume: [0; 16], left: None };
        paths.on_message(ctx, &[0; 32], END.last_relay, PathMessage::Open(open));
    });
    act(directory, &mut ctx);
    out
}
