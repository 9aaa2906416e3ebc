//! The kinds of links and codes.

use super::pasted::clean;

/// A kind of link or code. Its prefix shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Scheme {
    /// A code that leads to a network.
    Invitation,
    /// A link to a service.
    Connect,
    /// A link to the latest version of a file or folder.
    Follow,
    /// A link to a file or folder.
    Content,
    /// A founder's recovery text.
    Recovery,
    /// A message with the present addresses of a circle.
    Address,
}

impl Scheme {
    /// Secret kinds come first, so that a text with several counts as secret.
    const ALL: [Self; 6] =
        [Self::Recovery, Self::Invitation, Self::Connect, Self::Address, Self::Follow, Self::Content];

    /// Returns how such a text begins.
    pub const fn prefix(self) -> &'static str {
        match self {
            Self::Invitation => "neblo-join:",
            Self::Connect => "neblo-connect:",
            Self::Follow => "neblo-follow:",
            Self::Content => "neblo:",
            Self::Recovery => "neblo-recovery:",
            Self::Address => "neblo-address:",
        }
    }

    /// Finds the kind of link or code in a pasted text, also of a damaged one.
    pub fn find(text: &str) -> Option<Self> {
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
