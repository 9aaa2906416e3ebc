//! All that the node saves about one publication.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use super::{choices::Choices, lessor::Lessor};
use crate::{
    formats::metadata::versions::is_version_tag,
    storage::{mount::DriveLocation, store::Publication},
};

#[derive(Clone, Debug)]
pub(crate) struct Version {
    pub(crate) publication: Publication,
    pub(crate) choices: Choices,
    /// `None` if keepers must not hold a copy. Earlier releases saved none.
    pub(crate) lessor: Option<Lessor>,
    /// The user's file or folder, if the publication is a cleaned copy of it. Only earlier releases made those.
    pub(crate) original: Option<PathBuf>,
    /// Earlier releases saved none.
    pub(crate) place: Option<DriveLocation>,
    /// One of the fields could not be read, and is empty. The node then shows nothing of the publication, and saves nothing.
    pub(crate) is_unreadable: bool,
}

impl Version {
    /// The path that its user has published.
    pub(crate) fn source_path(&self) -> &Path {
        self.original.as_deref().unwrap_or(&self.publication.path)
    }

    pub(crate) fn name(&self) -> &str {
        &self.publication.metadata.name
    }

    pub(crate) fn is_cleaned(&self) -> bool {
        self.original.is_some() || self.choices.is_cleaned
    }

    /// Whether others get any of its files in another form.
    pub(crate) fn has_cleaned_files(&self) -> bool {
        self.is_cleaned() && self.choices.cleaned_files != Some(0)
    }

    /// Only that kind of cleaning has made copies of a user's files.
    pub(crate) fn is_strict(&self) -> bool {
        self.choices.is_strict || self.original.is_some()
    }

    pub(crate) fn is_unlisted(&self) -> bool {
        self.publication.metadata.is_unlisted()
    }

    pub(crate) fn has_key_of(&self, other: &Self) -> bool {
        self.lessor.as_ref().zip(other.lessor.as_ref()).is_some_and(|(one, other)| one.key == other.key)
    }

    /// Returns whether keepers may serve it until they have the `next` version. They must not if it tells more than that one.
    pub(crate) fn may_stand_in_for(&self, next: &Self) -> bool {
        let list_tags = |it: &Self| {
            let tags = it.publication.metadata.tags.clone().into_iter();
            tags.filter(|(key, _)| !is_version_tag(key)).collect::<BTreeSet<_>>()
        };
        self.has_key_of(next)
            && (self.is_cleaned() || !next.is_cleaned())
            && (self.is_strict() || !next.is_strict())
            && (!self.choices.keeps_time || next.choices.keeps_time || !next.is_cleaned())
            && (self.choices.no_dates || !next.choices.no_dates)
            && list_tags(self).is_subset(&list_tags(next))
    }
}
