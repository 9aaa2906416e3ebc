//! Runs the test kit on a thread beside a story. So a story needs no `await`, and virtual time stands still between its steps.

use std::cell::RefCell;
use std::sync::{Once, mpsc};
use std::thread;
use std::time::Duration;

use futures::future::LocalBoxFuture;
use neblo_platform::signals::Signals;
use neblo_testing::Testnet;
use tokio::task::LocalSet;

use super::Computer;
use crate::{problem::Code, tasks};

/// Virtual time jumps to the next timer even if a socket has bytes. So each step through a node's socket takes up to this long.
const SOCKET_DELAY: Duration = Duration::from_millis(5);
/// The stack of a program's main thread, on which the commands usually run.
const STACK_SIZE: usize = 8 << 20;

type Step = Box<dyn for<'a> FnOnce(&'a Testnet) -> LocalBoxFuture<'a, ()> + Send>;

thread_local! {
    /// Leads to the kit of this thread's story.
    static STEPS: RefCell<Option<mpsc::SyncSender<Step>>> = const { RefCell::new(None) };
}

/// The kit of this thread's story. Dropping it ends all nodes.
pub(crate) struct Kit(Option<thread::JoinHandle<()>>);

impl Kit {
    /// Starts it with the usual seed, or with `NEBLO_SEED`.
    pub(crate) fn start() -> Self {
        Self::start_with(|steps| neblo_testing::run(async |net| take_steps(net, &steps).await))
    }

    pub(crate) fn with_seed(seed: u64) -> Self {
        Self::start_with(move |steps| neblo_testing::run_seeds([seed], async |net| take_steps(net, &steps).await))
    }

    fn start_with(run: impl FnOnce(mpsc::Receiver<Step>) + Send + 'static) -> Self {
        exit_on_signals();
        let (sender, steps) = mpsc::sync_channel(1);
        assert!(STEPS.replace(Some(sender)).is_none(), "a story has one network at a time");
        Self(Some(thread::Builder::new().stack_size(STACK_SIZE).spawn(|| run(steps)).unwrap()))
    }
}

impl Drop for Kit {
    fn drop(&mut self) {
        STEPS.take();
        let ended = self.0.take().unwrap().join();
        assert!(ended.is_ok() || thread::panicking(), "the kit has panicked");
    }
}

async fn take_steps(net: Testnet, steps: &mpsc::Receiver<Step>) {
    let clock = net.clock().clone();
    tasks::spawn(async move {
        loop {
            clock.sleep(SOCKET_DELAY).await;
        }
    });
    let taking = async {
        // Blocking here stops all nodes, and the clock.
        for step in steps {
            step(&net).await;
        }
        Computer::remove_all();
    };
    LocalSet::new().run_until(taking).await;
}

/// Runs one step on the kit, and waits for its result.
#[track_caller]
pub(super) fn on_kit<T: Send + 'static>(step: impl AsyncFnOnce(&Testnet) -> T + Send + 'static) -> T {
    let (sender, result) = mpsc::sync_channel(1);
    let step: Step = Box::new(|net| Box::pin(async move { sender.send(step(net).await).unwrap() }));
    STEPS.with_borrow(|steps| steps.as_ref().expect("the story has a kit").send(step)).expect("the kit runs");
    result.recv().expect("the step does not panic")
}

/// The commands catch Ctrl-C for the whole process. Without this, it would no longer end the tests.
fn exit_on_signals() {
    static STARTED: Once = Once::new();
    STARTED.call_once(|| {
        thread::spawn(|| {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            runtime.block_on(async { Signals::listen_without_hangup().unwrap().wait_for_signal().await });
            std::process::exit(Code::Interrupted.exit().into());
        });
    });
}
