//! The kinds of links and codes.

use crate::pasted::clean;

/// A kind of link or code. Its prefix shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scheme {
    Invitation,
    Connect,
    Follow,
    Content,
}

impl Scheme {
    /// Secret kinds come first, so that a text with several counts as secret.
    const ALL: [Self; 4] = [Self::Invitation, Self::Connect, Self::Follow, Self::Content];

    pub(crate) const fn prefix(self) -> &'static str {
        match self {
            Self::Invitation => "neblo-join:",
            Self::Connect => "neblo-connect:",
            Self::Follow => "neblo-follow:",
            Self::Content => "neblo:",
        }
    }

    /// Names the command that uses it.
    pub(crate) fn hint(self) -> &'static str {
        match self {
            Self::Invitation => "`neblo join CODE` joins a friend's network",
            Self::Connect => "`neblo connect LINK PORT` makes the service available on a local port",
            Self::Follow | Self::Content => "`neblo get LINK` downloads the file or folder",
        }
    }

    /// Finds the kind of link or code in a pasted text, also of a damaged one.
    pub(crate) fn find(text: &str) -> Option<Self> {
        let text = clean(text).to_ascii_lowercase();
        Self::ALL.into_iter().find(|scheme| text.contains(scheme.prefix()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_is_found_in_pasted_text() {
        for scheme in Scheme::ALL {
            let loud = scheme.prefix().to_uppercase().replace('-', "\u{2011}").replace(':', "\u{ff1a}");
            assert_eq!(Scheme::find(&format!("here: <{loud}aeah>")), Some(scheme));
        }
        assert_eq!(Scheme::find("neblo:5f1c and neblo-join:aeah"), Some(Scheme::Invitation));
        assert_eq!(Scheme::find("neblo join"), None);
    }
}
