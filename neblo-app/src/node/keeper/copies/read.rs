//! Opens the files of one copy for a requester. The folder also has those of other versions, and perhaps withdrawn ones.

use std::ops::Range;
use std::sync::{Arc, OnceLock};

use super::Copies;
use crate::{
    formats::metadata::{
        kept_copy::{CopyState, KeptCopy},
        lease::LeaseId,
    },
    storage::{
        content::{Attributes, Content, ContentError, MAX_SMALL, Root},
        kept_files::KeptFiles,
    },
};

pub(in crate::node::keeper) struct CopyReader {
    copies: Arc<Copies>,
    pub(in crate::node::keeper) copy: Arc<KeptCopy>,
    pub(in crate::node::keeper) files: KeptFiles,
    /// The roots of a folder's files, sorted, with their attributes. A stream that only lists the folder never needs it.
    index: OnceLock<Vec<(Root, Attributes)>>,
}

impl Copies {
    /// Opens a copy, if it is served today. A damaged folder still serves its other files. It does not touch the disk.
    pub(in crate::node::keeper) fn read(self: &Arc<Self>, id: LeaseId, today: u32) -> Option<CopyReader> {
        let reader = self.read_growing(id, today)?;
        let row = self.ledger().describe_row(&reader.copy, today)?;
        (row.is_whole || reader.copy.is_folder()).then_some(reader)
    }

    /// Does the same for a copy that needs no row, because it is being fetched.
    pub(in crate::node::keeper) fn read_growing(self: &Arc<Self>, id: LeaseId, today: u32) -> Option<CopyReader> {
        let (folder, copy) = self.attached().zip(self.find(id))?;
        let is_live = self.ledger().is_live(&copy, today);
        let is_served = is_live && !copy.is_hidden && !self.is_withdrawn(id, &copy.root());
        is_served.then(|| CopyReader {
            copies: self.clone(),
            copy,
            files: folder.find(&id.key),
            index: OnceLock::new(),
        })
    }

    /// Returns whether a file of a version is taken back. It asks the catalogue too, so it needs no round.
    pub(in crate::node::keeper) fn is_withdrawn(&self, id: LeaseId, root: &Root) -> bool {
        let leases = self.leases.read();
        leases.find_revocation(id).is_some()
            || leases.find_changes(id).is_some_and(|changes| changes.is_withdrawn(root))
            || self.find(id).is_none_or(|copy| !copy.is_shared() || copy.withdrawn.contains(root))
    }

    /// Records that a file could not be served. The keeper mends it, and its publisher returns meanwhile.
    pub(in crate::node::keeper) fn record_failure(&self, id: LeaseId, root: &Root, fault: Fault) {
        // A missing disk is no damage. The next round notices it.
        let Some(folder) = self.attached().filter(|it| self.is_there(it) && !self.is_withdrawn(id, root)) else {
            return;
        };
        let files = folder.find(&id.key);
        // An unfinished copy has no trees yet.
        if fault == Fault::Tree && self.find(id).is_some_and(|copy| copy.state != CopyState::Fetching) {
            files.discard_tree(root);
        }
        let is_corrupt = fault == Fault::Bytes && files.measure(root).is_some_and(|len| len > MAX_SMALL);
        self.update(id, |copy| {
            if fault == Fault::Unknown {
                copy.check_round = 0;
            } else if copy.state == CopyState::Whole {
                tracing::warn!(target: "neblo", "a copy for others is damaged, and is fetched again");
                copy.state = CopyState::Damaged;
            }
            copy.corrupt.extend(is_corrupt.then_some(*root));
        });
    }
}

/// The reason why a file could not be served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::node::keeper) enum Fault {
    Missing,
    Bytes,
    Tree,
    /// The disk has failed to read it, perhaps only once.
    Unknown,
}

impl Fault {
    pub(in crate::node::keeper) fn read(error: &ContentError) -> Option<Self> {
        match error {
            ContentError::SourceGone { .. } => Some(Self::Missing),
            ContentError::SourceChanged { .. } => Some(Self::Bytes),
            ContentError::OutboardDamaged { .. } => Some(Self::Tree),
            ContentError::Cancelled | ContentError::BadRange { .. } => None,
            _ => Some(Self::Unknown),
        }
    }
}

impl CopyReader {
    /// Finds the attributes of a file in the folder. `None` if it has no such file.
    fn find_file(&self, root: &Root) -> Option<Attributes> {
        let index = self.index.get_or_init(|| {
            let manifest = self.copy.is_folder().then(|| self.files.read_manifest(&self.copy.root())).flatten();
            let attributes = self.files.read_attributes(&self.copy.root());
            let attributes = attributes.into_iter().chain(std::iter::repeat(Attributes::default()));
            let mut index: Vec<_> =
                manifest.iter().flat_map(|it| it.files()).map(|it| it.root).zip(attributes).collect();
            index.sort_by_key(|(root, _)| *root);
            index
        });
        let at = index.binary_search_by_key(root, |(root, _)| *root).ok()?;
        index.get(at).map(|(_, attributes)| *attributes)
    }

    /// Opens a file, if it belongs to this version and is not withdrawn.
    pub(in crate::node::keeper) fn open(&self, root: &Root) -> Option<Result<Arc<dyn Content>, ContentError>> {
        self.open_growing(root, None)
    }

    /// Does the same, but takes the `arriving` content in place of the file.
    pub(in crate::node::keeper) fn open_growing(
        &self,
        root: &Root,
        arriving: Option<Arc<dyn Content>>,
    ) -> Option<Result<Arc<dyn Content>, ContentError>> {
        let (id, copies) = (self.copy.id(), self.copies.clone());
        let is_offered =
            (*root == self.copy.root() || self.find_file(root).is_some()) && !copies.is_withdrawn(id, root);
        let open = || arriving.map_or_else(|| self.files.open(root), Ok);
        is_offered.then(|| Ok(Arc::new(RevocableContent { content: open()?, copies, id }) as _))
    }

    pub(in crate::node::keeper) fn read_attributes(&self, root: &Root) -> Vec<Attributes> {
        if *root == self.copy.root() { self.files.read_attributes(root) } else { Vec::from_iter(self.find_file(root)) }
    }
}

/// An open file that ends as soon as it is withdrawn.
struct RevocableContent {
    content: Arc<dyn Content>,
    copies: Arc<Copies>,
    id: LeaseId,
}

impl Content for RevocableContent {
    fn root(&self) -> Root {
        self.content.root()
    }

    fn len(&self) -> u64 {
        self.content.len()
    }

    fn encode(&self, range: Range<u64>, out: &mut Vec<u8>) -> Result<(), ContentError> {
        if self.copies.is_withdrawn(self.id, &self.root()) {
            return Err(ContentError::Cancelled);
        }
        self.content.encode(range, out)
    }
}
