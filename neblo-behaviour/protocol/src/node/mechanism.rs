//! Chooses between the usual mechanism and the paper's.

use super::{Node, anonymity::Anonymity, paper::PaperPaths};
use crate::context::Peer;

/// The usual mechanism.
struct HardenedPaths;

impl<P: Peer> Anonymity<P> for HardenedPaths {}

impl<P: Peer> Node<P> {
    /// Returns the mechanism that all nodes of this network use.
    pub(super) fn mechanism(&self) -> &'static dyn Anonymity<P> {
        if self.config.path_policy.is_paper() { &PaperPaths } else { &HardenedPaths }
    }
}
