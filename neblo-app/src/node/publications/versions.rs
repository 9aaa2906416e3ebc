//! The earlier versions of a path. Every new version passes their guard, takes over their choices, and may take them back.

use std::path::Path;

use rand::Rng;

use super::ledger::{Choices, Later, Lessor, UNREADABLE, Version};
use crate::{
    formats::{
        codes::link::Kind,
        metadata::{
            Metadata,
            signed::Signer,
            unlisted::UNLISTED_TAG,
            versions::{MAX_EARLIER, is_version_tag},
        },
    },
    model::{PublishRequest, write_warning},
    problem::{Code, NextStep, NodeProblem},
    storage::{
        mount::Drive,
        store::{Publication, Store},
    },
};

/// The reason why a publication is not offered while its drive is unmounted.
pub(super) const DRIVE_MISSING: &str = "its drive is not there";

/// Decodes a column that may be empty. Returns `None` if it cannot be read.
fn decode<T>(saved: Option<Option<String>>, decode: impl Fn(&str) -> Option<T>) -> Option<Option<T>> {
    saved?.map_or(Some(None), |saved| decode(&saved).map(Some))
}

impl Version {
    pub(super) fn read(store: &Store, publication: Publication) -> Self {
        let saved = store.read_details(publication.row).unwrap_or_default();
        let choices = decode(saved.choices, |saved| serde_json::from_str::<Choices>(saved).ok());
        let place = decode(saved.place, |saved| serde_json::from_str(saved).ok());
        let (lessor, original) = (decode(saved.lease, Lessor::decode), saved.original);
        // Each release that saves a lease also saves choices.
        let has_lost_choices = matches!((&choices, &lessor), (Some(None), Some(Some(_))));
        let is_unreadable =
            has_lost_choices || choices.is_none() || place.is_none() || lessor.is_none() || original.is_none();
        let (choices, lessor) = (choices.flatten().unwrap_or_default(), lessor.flatten());
        Self { publication, choices, lessor, original: original.flatten(), place: place.flatten(), is_unreadable }
    }

    /// Refuses to build on choices that the node cannot read.
    pub(super) fn check_readable(&self) -> Result<(), NodeProblem> {
        match self.is_unreadable {
            true => Err(NodeProblem::failed(format!("cannot publish {} again: {UNREADABLE}", self.name()))),
            false => Ok(()),
        }
    }

    /// Looks whether the user's files are on the drive where they were. Blocks on the disk.
    pub(super) fn compare_drive(&self) -> Drive {
        let path = self.source_path();
        let folder = if self.publication.metadata.kind == Kind::File { path.parent().unwrap_or(path) } else { path };
        self.place.as_ref().map_or(Drive::Same, |before| Drive::compare(folder, before))
    }

    /// Whether a new version of its path with these options may take it back, or end its copies.
    pub(super) fn may_end_with(&self, options: &PublishRequest) -> bool {
        let is_always_replaced = self.is_strict() || self.choices.follow || self.choices.is_later;
        let is_replaced = options.again || options.replace || options.follow || options.clean || options.is_unlisted();
        is_always_replaced || is_replaced || options.no_copies || options.no_dates && !self.choices.no_dates
    }

    /// Refuses a new version that may come from other files than the user means. Blocks on the disk.
    pub(super) fn check_drive(&self, options: &PublishRequest) -> Result<(), NodeProblem> {
        let why = match self.compare_drive() {
            _ if options.moved => return Ok(()),
            Drive::Missing => DRIVE_MISSING,
            // A user who names a path means the drive that is there, unless followers would take it for the old one.
            Drive::Other if options.again || self.choices.follow => "another drive has its path",
            Drive::Unknown if options.is_automatic => "another folder has its path",
            Drive::Same | Drive::Other | Drive::Unknown => return Ok(()),
        };
        Err(NodeProblem::new(Code::NotFound, format!("cannot publish {}: {why}", self.source_path().display()))
            .next(NextStep::ConfirmMove))
    }
}

/// The publications of one path, oldest first.
#[derive(Clone, Debug, Default)]
pub(super) struct Versions(pub(super) Vec<Version>);

impl Versions {
    /// `real_path` is `path` without symbolic links.
    pub(super) fn read(store: &Store, path: &Path, real_path: &Path) -> Result<Self, NodeProblem> {
        Ok(Self(store.versions_of(path, real_path)?.into_iter().map(|it| Version::read(store, it)).collect()))
    }

    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = &Version> {
        self.0.iter()
    }

    pub(super) fn named<'a>(&'a self, name: &str) -> impl DoubleEndedIterator<Item = &'a Version> {
        self.iter().filter(move |it| it.name() == name)
    }

    /// Finds the version that a request continues: the last one with its name, or else the last of all.
    pub(super) fn find_last(&self, options: &PublishRequest) -> Option<&Version> {
        options.name.as_deref().and_then(|name| self.named(name).next_back()).or(self.0.last())
    }

    /// Completes a request with the choices of the last version. Returns a sentence for each one that its user may have forgotten.
    pub(super) fn apply_choices(&self, options: &mut PublishRequest) -> Result<Vec<String>, NodeProblem> {
        self.iter().try_for_each(Version::check_readable)?;
        let last = self.find_last(options);
        if options.again {
            let is_meant = |it: &&Version| options.name.as_deref().is_none_or(|name| it.name() == name);
            let Version { publication, choices, .. } = last.filter(is_meant).ok_or_else(explain_unpublished)?;
            options.unlisted = options.is_unlisted();
            options.tags =
                publication.metadata.tags.clone().into_iter().filter(|(key, _)| !is_version_tag(key)).collect();
            options.name = Some(publication.metadata.name.clone());
            options.allow_weak |= publication.allow_weak;
            (options.hidden, options.secrets, options.follow) = (choices.hidden, choices.secrets, choices.follow);
            options.no_clean |= choices.no_clean && !options.clean;
            options.dates |= choices.wants_dates && !choices.no_dates;
        }
        let mut kept = Vec::new();
        if let Some(last) = last {
            if last.is_unlisted() && !options.listed && !options.is_unlisted() {
                if options.follow {
                    return Err(NodeProblem::usage("it is unlisted, and only what is listed can be followed")
                        .next(NextStep::ListToFollow));
                }
                options.tags.push((UNLISTED_TAG.0.to_owned(), UNLISTED_TAG.1.to_owned()));
                kept.push(write_warning("unlisted, as before", &NextStep::List));
            }
            if last.is_strict() && !options.no_clean && !options.clean {
                options.clean = true;
                kept.push(write_warning("cleaned, as before", &NextStep::StopCleaning));
            }
            if last.choices.keeps_time && options.cleans() && options.keep_time.is_none() {
                options.keep_time = Some(true);
                kept.push(write_warning("with the time taken, as before", &NextStep::RemoveTimeTaken));
            }
            if last.choices.no_copies && !options.copies && !options.no_copies {
                options.no_copies = true;
                kept.push(write_warning("without copies, as before", &NextStep::AllowCopies));
            }
            if last.choices.is_later && options.later.is_none() {
                options.later = Some(true);
                kept.push(write_warning("for the next batch, as before", &NextStep::PublishNow));
            }
        }
        options.no_dates |= !options.dates;
        if options.is_later() && self.iter().any(|it| !it.choices.is_later) {
            return Err(explain_published_openly());
        }
        prepare_for_batch(options)?;
        let name = last.filter(|_| !options.again).map(Version::name);
        Ok(kept.into_iter().filter_map(|how| Some(format!("{} stays {how}", name?))).collect())
    }

    /// Begins the choices of a new version. It is followed if the last one was.
    pub(super) fn begin_choices(&self, options: &PublishRequest, metadata: &Metadata, rng: &mut impl Rng) -> Choices {
        let mut earlier = Vec::new();
        for before in self.iter().rev() {
            // The root of an unlisted version would let everybody fetch it.
            let listed = (!before.is_unlisted()).then_some(&before.publication.metadata.root);
            for root in listed.into_iter().chain(&before.choices.earlier) {
                if *root != metadata.root && !earlier.contains(root) {
                    earlier.push(*root);
                }
            }
        }
        earlier.truncate(MAX_EARLIER);
        let same_name = || self.named(&metadata.name).map(|it| &it.choices);
        let is_listed = !metadata.is_unlisted();
        let follow = is_listed && (options.follow || same_name().any(|it| it.follow));
        // Everybody has seen the key of a listed version, so an unlisted one needs another.
        let signers = self.named(&metadata.name).filter(|it| is_listed || it.is_unlisted());
        let signer = signers.filter_map(|it| it.choices.signer.clone()).max_by_key(|it| it.number);
        let needs_signer = follow || metadata.kind == Kind::Collection;
        Choices {
            follow,
            declined: !is_listed || self.iter().any(|it| it.choices.declined),
            no_dates: options.no_dates,
            wants_dates: !options.no_dates,
            no_clean: !options.cleans(),
            is_strict: options.clean,
            keeps_time: options.cleaner().is_some_and(|cleaner| cleaner.keeps_time),
            no_copies: options.no_copies,
            is_later: options.is_later(),
            has_previews: is_listed && metadata.kind == Kind::Collection,
            hidden: options.hidden,
            secrets: options.secrets,
            earlier,
            signer: if needs_signer { Some(signer.unwrap_or_else(|| Signer::random(rng))) } else { None },
            ..Choices::default()
        }
    }

    /// Issues the lease of a new version, unless its user has forbidden copies or was never asked.
    pub(super) fn issue_lease(
        &self,
        options: &PublishRequest,
        metadata: &Metadata,
        today: u32,
        rng: &mut impl Rng,
    ) -> Option<Lessor> {
        let earlier = self.named(&metadata.name).rev().find_map(|it| it.lessor.as_ref());
        let is_allowed = !options.no_copies && !metadata.is_unlisted() && (!options.again || earlier.is_some());
        let mut lessor = is_allowed.then(|| Lessor::issue(earlier, today, rng))?;
        lessor.later = options.is_later().then_some(Later { allow_weak: options.allow_weak, batch: None });
        Some(lessor)
    }

    /// Lists the versions that a new one replaces. Each comes with a warning if it has told more than the new one.
    pub(super) fn list_replaced(&self, now: &Version, again: bool) -> Vec<(&Version, Option<String>)> {
        let judge = |before: &Version| {
            let (name, has_name) = (before.name(), before.name() == now.name());
            let warn = |how| {
                Some(format!(
                    "the earlier version of {name}, {how}, is no longer shared; anybody who has fetched it keeps it"
                ))
            };
            match (before.is_strict(), now.is_strict()) {
                (false, true) if before.is_cleaned() => Some(warn("which was cleaned less strictly")),
                (false, true) => Some(warn("which was not cleaned")),
                _ if has_name && now.is_unlisted() && !before.is_unlisted() => Some(warn("which was listed")),
                (is_strict, _) => {
                    (has_name && (is_strict || again || now.choices.follow || before.choices.is_later)).then_some(None)
                }
            }
        };
        let others = self.iter().filter(|it| it.publication.row != now.publication.row);
        others.filter_map(|before| Some((before, judge(before)?))).collect()
    }
}

/// Refuses the choices that a publication for later cannot have, and hides its dates.
pub(super) fn prepare_for_batch(options: &mut PublishRequest) -> Result<(), NodeProblem> {
    let why = match () {
        () if !options.is_later() => return Ok(()),
        () if options.is_unlisted() || options.no_copies => "a keeper must hold and list it",
        () if options.dates && !options.no_dates => "the dates of its files would tell when you handed it over",
        () => {
            options.no_dates = true;
            return Ok(());
        }
    };
    Err(NodeProblem::usage(format!("cannot publish it later: {why}")).next(NextStep::PublishNow))
}

pub(super) fn explain_published_openly() -> NodeProblem {
    NodeProblem::usage("cannot publish it later: you share it already, and the others have seen who was online then")
        .advise("stop sharing it first, and choose another name")
}

pub(super) fn explain_unpublished() -> NodeProblem {
    NodeProblem::new(Code::NotFound, "this node does not publish that").next(NextStep::ListPublications)
}
