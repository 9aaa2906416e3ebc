//! The limit on open files and sockets.

/// The limit to ask for if the system states no maximum. It still refuses some values. This one works on macOS.
#[cfg(unix)]
const WITHOUT_MAXIMUM: u64 = 10_240;

/// Raises the limit as far as the system allows and returns it, or `None` if there is no limit. Many systems start with
/// 1,024 for old programs, but allow a thousand times as many.
pub fn raise_limit() -> Option<u64> {
    #[cfg(unix)]
    {
        use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
        let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
        let highest = maximum.unwrap_or(WITHOUT_MAXIMUM);
        if current.is_some_and(|current| current < highest)
            && let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: Some(highest), maximum })
        {
            tracing::debug!(target: "neblo", %error, "the limit on open files stays as it is");
        }
        getrlimit(Resource::Nofile).current
    }
    #[cfg(windows)]
    {
        None
    }
}

/// Returns whether an error says that this process has reached its limit.
pub fn is_at_limit(error: &std::io::Error) -> bool {
    #[cfg(unix)]
    let code = rustix::io::Errno::MFILE.raw_os_error();
    // `WSAEMFILE`.
    #[cfg(windows)]
    let code = 10_024;
    error.raw_os_error() == Some(code)
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;
    use rustix::process::{Resource, getrlimit};

    #[test]
    fn the_limit_is_as_high_as_the_system_allows() {
        let raised = raise_limit();
        match getrlimit(Resource::Nofile).maximum {
            None => assert!(raised.is_none_or(|raised| raised >= WITHOUT_MAXIMUM), "{raised:?}"),
            maximum => assert_eq!(raised, maximum),
        }
    }
}
