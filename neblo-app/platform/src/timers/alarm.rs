//! A timer of the kernel that goes on while the computer sleeps.

pub(super) use system::Alarm;

#[cfg(target_os = "linux")]
mod system {
    use std::io;
    use std::os::fd::OwnedFd;
    use std::time::Duration;

    use rustix::time::{self, Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec};
    use tokio::io::{Interest, unix::AsyncFd};

    #[derive(Debug)]
    pub(crate) struct Alarm(AsyncFd<OwnedFd>);

    impl Alarm {
        #[allow(deprecated, reason = "its successor is unsafe, and this is sound for an `OwnedFd`")]
        pub(crate) fn open() -> io::Result<Self> {
            let timer = time::timerfd_create(TimerfdClockId::Boottime, TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC)?;
            AsyncFd::with_interest(timer, Interest::READABLE).map(Self)
        }

        pub(crate) fn set(&self, after: Duration) {
            // Zero would turn it off.
            let after = after.max(Duration::from_nanos(1));
            let it_value = after.try_into().unwrap_or(Timespec { tv_sec: i64::MAX, tv_nsec: 0 });
            let times = Itimerspec { it_interval: Timespec::default(), it_value };
            time::timerfd_settime(&self.0, TimerfdTimerFlags::empty(), &times).expect("timer and time are valid");
        }

        pub(crate) fn is_set(&self) -> bool {
            time::timerfd_gettime(&self.0).is_ok_and(|times| times.it_value != Timespec::default())
        }

        /// Setting it again clears its count, so nothing needs to be read.
        pub(crate) async fn wait(&self) -> io::Result<()> {
            self.0.readable().await.map(|mut guard| guard.clear_ready())
        }
    }
}

#[cfg(not(target_os = "linux"))]
mod system {
    use std::io;
    use std::time::Duration;

    #[derive(Debug)]
    pub(crate) struct Alarm(std::convert::Infallible);

    impl Alarm {
        pub(crate) fn open() -> io::Result<Self> {
            Err(io::ErrorKind::Unsupported.into())
        }

        pub(crate) fn set(&self, _: Duration) {
            match self.0 {}
        }

        pub(crate) fn is_set(&self) -> bool {
            match self.0 {}
        }

        pub(crate) async fn wait(&self) -> io::Result<()> {
            match self.0 {}
        }
    }
}
