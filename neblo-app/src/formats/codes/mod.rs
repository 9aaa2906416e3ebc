//! Every link and code that users pass on.
//!
//! | text | leads to | in |
//! |---|---|---|
//! | `neblo:` | a file or folder | `link` |
//! | `neblo-follow:` | the latest version of one | `follow` |
//! | `neblo-join:` | a network | `invitation` |
//! | `neblo-address:`, `neblo-recovery:` | a circle that the user is in already | `circle` |
//! | `neblo-connect:` | an exposed port | `connect` |
//! | that, or `….neblo` | an exposed port or a listener | `service` |
//! | `/ip4/...` | a node | `address` |
//!
//! [`Scheme`] tells them apart, so that each command can name the right one. The host's `envelope` writes and reads the binary codes.

pub(crate) mod address;
pub(crate) mod circle;
pub(crate) mod connect;
pub(crate) mod follow;
pub(crate) mod invitation;
pub(crate) mod link;
pub(crate) mod service;

pub(crate) use neblo_host::code::Scheme;

/// The next step after a text with different codes or links.
const PASTE_ONE: &str = "paste only the one that is meant for you";

/// Hides the codes in an error, because they hold the circle's secret. An error may quote one that was typed in the wrong place.
pub(crate) fn hide_codes(text: &str) -> String {
    let mut text = text.to_owned();
    for scheme in [Scheme::Invitation, Scheme::Recovery] {
        let lowercase = text.to_ascii_lowercase();
        for (start, prefix) in lowercase.rmatch_indices(scheme.prefix()) {
            let start = start.saturating_add(prefix.len());
            let len = text.bytes().skip(start).take_while(u8::is_ascii_alphanumeric).count();
            if len > 0 {
                text.replace_range(start..start.saturating_add(len), "***");
            }
        }
    }
    text
}

/// Names the command that uses a link or code.
pub(crate) fn name_command(scheme: Scheme) -> &'static str {
    match scheme {
        Scheme::Invitation => "`neblo join CODE` joins a friend's network",
        Scheme::Address => "`neblo join MESSAGE` gives your node a friend's new address",
        Scheme::Recovery => "`neblo recover` makes this computer the founder",
        Scheme::Connect => "`neblo connect LINK PORT` makes the service available on a local port",
        _ => "`neblo get LINK` downloads the file or folder",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_shows_the_prefix_of_a_code_and_no_more() {
        let error = "no file /hé/NEBLO-JOIN:AEBA7, and no port neblo-join:aeba7; codes begin with neblo-join:";
        assert_eq!(
            hide_codes(error),
            "no file /hé/NEBLO-JOIN:***, and no port neblo-join:***; codes begin with neblo-join:"
        );
    }
}
