//! Cleans what the node has received from the page or from standard input. Its copy is the only one that the node has, so it keeps the
//! cleaned files in its place, and no patches. All functions block on the disk.

use std::fs::{self, File};
use std::io::{self, BufReader};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use neblo_platform::paths::allow_long;

use super::{findings::Findings, scan::Scan};
use crate::{
    node::contents::Contents,
    problem::{Code, NodeProblem},
    storage::{
        content::PatchedFile,
        traces::{Cleaner, Cleaning},
    },
};

/// Bytes in one read.
const BUFFER: usize = 256 << 10;

/// The result of cleaning received files.
#[derive(Debug)]
pub(super) struct CleanedCopy {
    /// A new copy, unless the received one needs no change. That stays as it is, in case publishing fails.
    pub(super) path: PathBuf,
    pub(super) findings: Findings,
    /// Names the other files that a new copy lacks.
    pub(super) warnings: Vec<String>,
}

impl CleanedCopy {
    /// `name` is the published name. `progress` gets the bytes done and the total, and may stop the work.
    pub(super) fn make(
        received: &Scan,
        name: &str,
        cleaner: Cleaner,
        contents: &Contents,
        progress: &mut dyn FnMut(u64, u64) -> ControlFlow<()>,
    ) -> Result<Self, NodeProblem> {
        // Each file is cleaned, and then copied.
        let total = received.measure().saturating_mul(2);
        let mut done = 0u64;
        let mut advance = |len| {
            done = done.saturating_add(len);
            match progress(done, total) {
                ControlFlow::Continue(()) => Ok(()),
                ControlFlow::Break(()) => {
                    Err(NodeProblem::new(Code::Interrupted, "nobody waits for the link any more"))
                }
            }
        };
        let mut findings = Findings::default();
        let mut shared = Vec::new();
        for file in received.files() {
            let shown = if file.name.is_empty() { name } else { file.name };
            match cleaner.clean(file.path, &contents.outboards).map_err(explain)? {
                Cleaning::Done { patch, remarks } => {
                    findings.add_shared(shown, patch.is_some(), &remarks);
                    shared.push((file, patch));
                }
                Cleaning::Refused(why) => findings.add_refused(shown, &why),
            }
            advance(file.stamp.map_or(0, |stamp| stamp.len))?;
        }
        if findings.cleaned == 0 && findings.refused.is_empty() {
            return Ok(Self { path: received.path.clone(), findings, warnings: Vec::new() });
        }
        if shared.is_empty() {
            return Err(findings.explain_all_refused());
        }
        // Secrets and lock files are known by their real names.
        let path = contents.copies.choose_path(&received.path.file_name().unwrap_or_default().to_string_lossy())?;
        for (file, patch) in shared {
            let to = if file.name.is_empty() { path.clone() } else { path.join(file.name) };
            let cleaned = contents.outboards.open_patched(file.path, patch).map_err(explain)?;
            copy_file(cleaned, file.path, &to).map_err(explain)?;
            advance(file.stamp.map_or(0, |stamp| stamp.len))?;
        }
        contents.copies.sync(&path).map_err(explain)?;
        let warnings = received.folder.iter().flat_map(|folder| folder.left_out.sentences(&received.path)).collect();
        Ok(Self { path, findings, warnings })
    }
}

fn copy_file(cleaned: PatchedFile, original: &Path, to: &Path) -> io::Result<()> {
    let to = allow_long(to)?;
    fs::create_dir_all(to.parent().unwrap_or(&to))?;
    let mut copy = File::create_new(&to)?;
    io::copy(&mut BufReader::with_capacity(BUFFER, cleaned), &mut copy)?;
    copy.set_modified(original.metadata()?.modified()?)
}

fn explain(error: impl std::fmt::Display) -> NodeProblem {
    NodeProblem::failed(format!("cannot make a cleaned copy: {error}"))
        .advise("check that the disk of the data directory has room")
}
