//! A user's consent to weak anonymity names the members whom it trusts (design D18).

use std::collections::BTreeSet;

/// Most others in a circle that is too small to hide anybody.
const MOST_OTHERS: usize = 2;

/// The other members of a node's network, by their ids.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Company {
    /// Those in the node's subgroups now.
    pub online: Vec<Vec<u8>>,
    /// All that it knows in its circle. In an open network, it knows only those that are online.
    pub known: Vec<Vec<u8>>,
}

/// The members among whom a user accepts weak anonymity. The default trusts nobody.
///
/// It names computers. A member's invitation does not show whether it was for her own laptop or for a newcomer.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Consent {
    /// Their ids.
    pub trusted: BTreeSet<Vec<u8>>,
    /// It was given before the node knew anybody. So it names the first two others that the node meets.
    pub is_open: bool,
}

impl Consent {
    /// Returns the consent of a user who trusts everybody whom the node knows now.
    pub fn name(company: &Company) -> Self {
        Self { trusted: company.known.iter().cloned().collect(), is_open: company.known.is_empty() }
    }

    /// Returns what remains of a consent that was saved without names. Nobody can tell whom it meant once the circle has grown.
    pub fn name_if_few(company: &Company) -> Self {
        if company.known.len() <= MOST_OTHERS { Self::name(company) } else { Self::default() }
    }

    /// Returns the consent of a user who has agreed again.
    #[must_use]
    pub fn renew(&self, company: &Company) -> Self {
        let mut renewed = Self::name(company);
        renewed.trusted.extend(self.trusted.iter().cloned());
        renewed.is_open = renewed.trusted.is_empty();
        renewed
    }

    /// Lets an open consent name those whom the node has met, or closes it if they are too many.
    pub fn update(&mut self, company: &Company) {
        self.is_open = self.has_room_for(company);
        if self.is_open {
            self.trusted.extend(company.known.iter().cloned());
        }
    }

    /// Returns whether nobody is online whom it does not trust.
    pub fn holds(&self, company: &Company) -> bool {
        self.has_room_for(company) || company.online.iter().all(|member| self.trusted.contains(member))
    }

    /// Returns whether it trusts all whom the node knows, online or not.
    pub fn trusts_all(&self, company: &Company) -> bool {
        self.has_room_for(company) || company.known.iter().all(|member| self.trusted.contains(member))
    }

    fn has_room_for(&self, company: &Company) -> bool {
        if !self.is_open {
            return false;
        }
        let others: BTreeSet<_> = self.trusted.iter().chain(&company.known).chain(&company.online).collect();
        others.len() <= MOST_OTHERS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn create_company(online: &[u8], known: &[u8]) -> Company {
        let encode = |ids: &[u8]| ids.iter().map(|id| vec![*id]).collect();
        Company { online: encode(online), known: encode(known) }
    }

    #[test]
    fn a_consent_holds_only_among_those_who_were_known() {
        let consent = Consent::name(&create_company(&[1], &[1, 2]));
        assert!(consent.holds(&create_company(&[1, 2], &[1, 2, 3])));
        assert!(!consent.holds(&create_company(&[1, 3], &[1, 2, 3])));
        assert!(consent.renew(&create_company(&[3], &[3])).holds(&create_company(&[1, 3], &[1, 3])));
    }

    #[test]
    fn a_consent_of_a_node_that_knows_nobody_names_only_the_first_two() {
        let mut consent = Consent::name(&Company::default());
        for member in [1, 2, 3] {
            let company = create_company(&[member], &[member]);
            assert_eq!(consent.holds(&company), member < 3);
            consent.update(&company);
        }
        assert!(consent.holds(&create_company(&[1, 2], &[1, 2, 3])));
        assert!(!consent.holds(&create_company(&[3], &[3])));
    }

    #[test]
    fn a_consent_without_names_ends_in_a_circle_of_four() {
        let is_kept = |known| Consent::name_if_few(&create_company(&[], known)).holds(&create_company(&[1], known));
        assert!(is_kept(&[1, 2]));
        assert!(!is_kept(&[1, 2, 3]));
    }
}
