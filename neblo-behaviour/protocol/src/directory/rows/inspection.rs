//! Read access to a leader's rows and to a candidate's copy of them, for tests.

use super::Row;
use crate::context::Peer;
use crate::directory::Directory;
use crate::leader_rpc::PathEnd;

impl<P: Peer> Directory<P> {
    /// Lists the rows of this leader. Each has its number, its payload, and the ends of its paths that count as working.
    #[doc(hidden)]
    pub fn list_rows(&self) -> Vec<(u64, Vec<u8>, Vec<PathEnd<P>>)> {
        let list_ends =
            |row: &Row<P>| row.paths().filter(|path| path.is_working()).map(|path| path.return_path.end).collect();
        self.rows.rows.iter().map(|(number, row)| (*number, row.payload(), list_ends(row))).collect()
    }

    /// Lists the numbers of the rows in this candidate's copy.
    #[doc(hidden)]
    pub fn list_copied_rows(&self) -> Vec<u64> {
        self.replica.iter().flat_map(|replica| replica.rows.keys()).copied().collect()
    }
}
