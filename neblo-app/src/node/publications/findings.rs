//! What cleaning has found in the files of a source, and the words for it.

use std::collections::BTreeMap;

use super::{reading::Reading, scan::ScannedFile};
use crate::{
    problem::{NextStep, NodeProblem},
    storage::{
        content::Stamp,
        traces::{Refused, describe_refused, list_examples},
    },
};

/// It knows files by their paths inside the source, and a single file by its published name.
#[derive(Clone, Debug, Default)]
pub(super) struct Findings {
    /// The number of files that others get in another form.
    pub(super) cleaned: usize,
    pub(super) refused: Refused,
    pub(super) refused_stamps: BTreeMap<String, Stamp>,
    /// The files that go as they are, although they tell a place, a name or a camera.
    pub(super) revealing: Vec<String>,
    /// The files that each remark is about.
    remarks: BTreeMap<String, Vec<String>>,
}

impl Findings {
    pub(super) fn add(&mut self, file: ScannedFile<'_>, reading: &Reading) {
        match reading {
            Reading::Shared { hashed, reveals, remarks } => {
                self.add_shared(file.name, hashed.patch.is_some(), remarks);
                if *reveals {
                    self.revealing.push(file.name.to_owned());
                }
            }
            Reading::HeldBack(why) => {
                self.add_refused(file.name, why);
                self.refused_stamps.extend(file.stamp.map(|stamp| (file.name.to_owned(), stamp)));
            }
        }
    }

    pub(super) fn add_shared(&mut self, name: &str, is_cleaned: bool, remarks: &[String]) {
        self.cleaned += usize::from(is_cleaned);
        for remark in remarks {
            self.remarks.entry(remark.clone()).or_default().push(name.to_owned());
        }
    }

    pub(super) fn add_refused(&mut self, name: &str, why: &str) {
        self.refused.entry(why.to_owned()).or_default().push(name.to_owned());
    }

    /// Adds the findings of the cleaning that came before the files were read.
    pub(super) fn after(self, cleaning: Self) -> Self {
        Self { revealing: self.revealing, ..cleaning }
    }

    pub(super) fn describe_remarks(&self) -> Vec<String> {
        self.remarks.iter().filter_map(|(remark, names)| Some(format!("{}: {remark}", list_examples(names)?))).collect()
    }

    /// Explains that no file is left to share.
    pub(super) fn explain_all_refused(&self) -> NodeProblem {
        let refused: Vec<_> = describe_refused(&self.refused).collect();
        NodeProblem::failed(format!("nothing is shared; {}", refused.join("; "))).next(NextStep::PublishUncleaned)
    }
}
