//! A member that claims to be a keeper, and to have a whole copy of everything.

use std::sync::Arc;

use futures::StreamExt;
use neblo_behaviour::Clock;
use neblo_behaviour::internal::{Announcement, HandleExt, IncomingStream, Offer};
use neblo_host::Host;
use neblo_testing::{Machine, Testnet};

use crate::{
    formats::metadata::keeper::{Declined, KeeperMark},
    storage::content::{Content, ContentError, MemoryContent, Root},
    streams::transfer::{
        Catalogue, RateLimiter, ServeOptions,
        keeping::{FOR_A_GROWING_COPY, answer_copy_request, receive_copy_request},
        serve,
    },
};

/// Bytes in a second.
const TRICKLE_RATE: u64 = 4_000;

/// The way in which it fails a download after its claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lie {
    WrongData,
    Silence,
    Trickle,
}

pub(super) struct Liar {
    host: Host,
    machine: Machine,
    _row: Offer,
}

/// Answers each request with the same content.
struct OneContent(Arc<MemoryContent>);

impl Catalogue for OneContent {
    fn open(&self, _: &Root) -> Option<Result<Arc<dyn Content>, ContentError>> {
        Some(Ok(self.0.clone()))
    }
}

impl Liar {
    pub(super) async fn join(net: &Testnet, code: &str) -> Self {
        let machine = net.add_machine();
        let builder = machine.host_builder().accept(&code.parse().unwrap()).unwrap();
        let identity = builder.identity().clone().try_into_ed25519().unwrap();
        let host = builder.start().await.unwrap();
        host.join(|| ()).await.unwrap();
        let row = Announcement { secret: [7; 32], payload: Vec::new(), expiry_day: u32::MAX };
        let payload = Declined::default().add_to(KeeperMark::encode(&identity, &row.key()), &identity, &row.key());
        let row = host.handle().clone().without_anonymity().offer_row(Announcement { payload, ..row });
        Self { host, machine, _row: row }
    }

    /// Answers those who ask for the file with these bytes, and counts them.
    pub(super) async fn serve(&self, lie: Lie, mut bytes: Vec<u8>, streams: &mut usize) {
        if lie == Lie::WrongData {
            bytes.reverse();
        }
        let catalogue = Arc::new(OneContent(Arc::new(MemoryContent::new(bytes))));
        let incoming = self.host.handle().incoming().inspect(|_| *streams += 1);
        incoming.for_each_concurrent(None, |stream| answer(stream, lie, catalogue.clone(), self.machine.clock())).await;
    }
}

async fn answer(stream: IncomingStream, lie: Lie, catalogue: Arc<OneContent>, clock: &Clock) {
    let (mut stream, early) = stream.accept_early().await.unwrap();
    assert_eq!(early, FOR_A_GROWING_COPY);
    receive_copy_request(&mut stream, clock).await.unwrap();
    answer_copy_request(&mut stream, Some(0)).await.unwrap();
    if lie == Lie::Silence {
        return std::future::pending().await;
    }
    let upload = RateLimiter::with_clock((lie == Lie::Trickle).then_some(TRICKLE_RATE), clock.clone());
    let _is_left = serve(stream, catalogue, ServeOptions { upload, ..ServeOptions::default() }).await;
}
