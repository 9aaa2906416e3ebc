//! Names that programs for release 0.1 use.

use crate::anonymity::Subgroup;

impl Subgroup {
    /// The former name of [`rebuild_path`](Self::rebuild_path).
    #[doc(hidden)]
    pub fn open_anew(&mut self, owner: u32) {
        self.rebuild_path(owner);
    }
}
