//! Finds links in lines of text, such as notes, a mail, or the output of `neblo search`.

use std::collections::{BTreeMap, BTreeSet};

use super::{Inside, Kind, Link, Target, Wanted, has_root};
use crate::{formats::codes::follow::FollowLink, problem::NodeProblem};

/// Most lines of one link. The longest link has 2,048 characters, and mail programs wrap at about 70.
const MAX_LINES: usize = 32;
/// So many characters show that a link begins.
const START_LEN: usize = 20;

/// Returns the `neblo-follow:` links, and all others.
pub(crate) fn find_links(lines: &[String]) -> Result<(Vec<String>, Vec<Wanted>), NodeProblem> {
    let lines: Vec<_> = lines.iter().flat_map(|line| line.split_terminator('\r')).flat_map(split_line).collect();
    let (mut followed, mut found, mut rest) = (Vec::new(), Vec::new(), &lines[..]);
    while let Some(line) = rest.first() {
        // A link ends at the latest where the next one begins.
        let is_next = |line: &String| FollowLink::is_meant(line) || line.to_lowercase().contains("neblo:");
        let count = 1 + rest.iter().take(MAX_LINES).skip(1).take_while(|line| !is_next(line)).count();
        let readings = (1..=count).filter_map(|count| Some((count, rest.get(..count)?.join("\n"))));
        let used = if FollowLink::is_meant(line) {
            let (count, link) = choose(readings.map(|(count, text)| (count, text.parse::<FollowLink>())), |_| true)?;
            followed.push(link.to_string());
            count
        } else if begins_link(line, rest.get(1)) {
            let readings = readings.map(|(count, text)| (count, Wanted::read(&text)));
            let (count, wanted) = choose(readings, |wanted| !is_root(wanted))?;
            found.push(wanted);
            count
        } else {
            1
        };
        rest = rest.get(used..).unwrap_or_default();
    }
    if let Some(first) = lines.first().filter(|_| followed.is_empty() && found.is_empty()) {
        found.push(Wanted::read(first)?);
    }
    Ok((followed, remove_repeats(found)))
}

/// Returns what a folder's link means if a mail program has moved its path to the next line. Only the folder's list can confirm that.
pub(crate) fn guess_wrapped_path(lines: &[String], wanted: &Wanted) -> Option<Wanted> {
    let Wanted::Whole(Target::Link(folder @ Link { kind: Kind::Collection, .. })) = wanted else { return None };
    let link = folder.short().to_string();
    let at = lines.iter().position(|line| line.trim_end().ends_with(&link))?;
    let next = lines.get(at + 1)?.trim_start_matches(['>', ' ']).trim_end();
    let word = next.split(' ').next()?.trim_end_matches(|sign: char| !sign.is_alphanumeric());
    // A plain word is more likely prose, and a line with columns is the next hit of `neblo search`.
    if !word.contains(['.', '/']) || word.contains(':') || next.contains("  ") {
        return None;
    }
    Inside::read(&format!("{link}{next}")).map(Wanted::Inside)
}

/// Gives each of several links in a line a line of its own. Such a link ends with its word.
fn split_line(line: &str) -> Vec<String> {
    let lower = line.to_ascii_lowercase();
    let is_start = |at: &usize| {
        let word = lower.get(*at..).and_then(|rest| rest.get(..rest.len().min(START_LEN))).unwrap_or_default();
        word.starts_with("neblo-follow:") || (word.starts_with("neblo:") && has_root(word))
    };
    let starts: Vec<_> = lower.match_indices("neblo").map(|(at, _)| at).filter(is_start).collect();
    if starts.len() < 2 {
        return vec![line.to_owned()];
    }
    let ends = starts.iter().skip(1).copied().chain([line.len()]);
    let cut = |(start, end): (&usize, usize)| {
        let word = line.get(*start..end)?.split(|c: char| c.is_whitespace() || "<>\"".contains(c)).next()?;
        Some(word.trim_end_matches(|c: char| ",;.:!?'|*`()[]".contains(c)).to_owned())
    };
    starts.iter().zip(ends).filter_map(cut).collect()
}

/// Whether a plain link or a root begins in this line, possibly a damaged one. A subject line may name NEBLO too.
fn begins_link(line: &str, next: Option<&String>) -> bool {
    let digits = |word: &str| word.bytes().filter(u8::is_ascii_hexdigit).count();
    let is_wrapped = |next: &String| !has_root(next) && has_root(&format!("{line}\n{next}"));
    has_root(line) || next.is_some_and(is_wrapped) || line.split_whitespace().any(|word| digits(word) >= 32)
}

/// Chooses the shortest reading that `is_whole`, or else the shortest valid one.
fn choose<T>(
    readings: impl Iterator<Item = (usize, Result<T, impl Into<NodeProblem>>)>,
    is_whole: impl Fn(&T) -> bool,
) -> Result<(usize, T), NodeProblem> {
    let mut best: Option<Result<(usize, T), NodeProblem>> = None;
    for (count, reading) in readings {
        match reading {
            Ok(link) if is_whole(&link) => return Ok((count, link)),
            Ok(link) if !matches!(best, Some(Ok(_))) => best = Some(Ok((count, link))),
            Err(problem) if best.is_none() => best = Some(Err(problem.into())),
            _ => {}
        }
    }
    best.unwrap_or_else(|| Err(NodeProblem::usage("there is no link")))
}

fn is_root(wanted: &Wanted) -> bool {
    matches!(wanted, Wanted::Whole(Target::Root(_)))
}

/// `neblo search` prints a root and then its link, which has the name too.
fn remove_repeats(all: Vec<Wanted>) -> Vec<Wanted> {
    let (mut kept, mut seen, mut places) = (Vec::new(), BTreeSet::new(), BTreeMap::new());
    for new in all.into_iter().filter(|it| seen.insert(it.to_string())) {
        let place = if let Wanted::Whole(target) = &new {
            *places.entry(*target.root()).or_insert(kept.len())
        } else {
            kept.len()
        };
        match kept.get_mut(place) {
            Some(_) if is_root(&new) => {}
            Some(old) if is_root(old) => *old = new,
            _ => kept.push(new),
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::problem::Code;

    fn find(text: &str) -> Result<Vec<String>, Code> {
        let (followed, found) =
            find_links(&text.lines().map(str::to_owned).collect::<Vec<_>>()).map_err(|it| it.code)?;
        Ok(followed.into_iter().chain(found.iter().map(ToString::to_string)).collect())
    }

    #[test]
    fn links_are_found_between_other_lines() {
        let (one, other) = ("ab".repeat(32), "cd".repeat(32));
        let link = format!("neblo:{one}?net=n&len=1&name=a");
        let text = format!("# holiday\na  1 B  text/plain\n  root {one}\n  {link}\n  year=2026\n{other}\n{one}");
        assert_eq!(find(&text).unwrap(), [link, other]);
        assert_eq!(find("holiday.mp4"), Err(Code::Usage));
        assert_eq!(
            find(&format!("{one}\nneblo:{}", "cd".repeat(20))),
            Err(Code::Usage),
            "a damaged link is not skipped"
        );
    }

    #[test]
    fn several_links_in_a_line_never_mean_their_folder() {
        let folder = Link { network: "n".into(), root: [7; 32], len: 99, name: "trip".into(), kind: Kind::Collection };
        let (a, b) = (format!("{}a.jpg", folder.short()), format!("{}b.jpg", folder.short()));
        for between in [" and ", " ", ",", ", ", "\t", "\r", "> <"] {
            assert_eq!(find(&format!("Look: {a}{between}{b}")).unwrap(), [a.clone(), b.clone()], "{between:?}");
            assert!(Wanted::read(&format!("{a}{between}{b}")).is_err(), "{between:?}");
        }
        assert_eq!(find(&format!("see 1/2: {a}")).unwrap(), [&*a]);
        assert_eq!(find(&a.replace("trip", "trap")), Err(Code::Usage), "the name is damaged");
    }

    #[test]
    fn only_a_line_that_looks_like_a_path_may_continue_a_folders_link() {
        let folder = Link { network: "n".into(), root: [7; 32], len: 99, name: "trip".into(), kind: Kind::Collection };
        let (link, whole) = (folder.short().to_string(), Wanted::Whole(Target::Link(folder)));
        let continues = |next: &str| guess_wrapped_path(&[format!("see {link}"), next.into()], &whole).is_some();
        for next in ["a.jpg", "> day/a.jpg is nice", "a.jpg)."] {
            assert!(continues(next), "{next}");
        }
        for next in ["Thanks.", "Yours, Ann", "a.jpg  1 B  image/jpeg", "https://example.org/", &link] {
            assert!(!continues(next), "{next}");
        }
    }

    #[test]
    fn wrapped_links_are_read_in_a_mail() {
        let link = Link {
            network: "our-photos".into(),
            root: [7; 32],
            len: 99,
            name: "our holiday.mp4".into(),
            kind: Kind::File,
        };
        let follow = FollowLink { network: link.network.clone(), key: [9; 32], is_unlisted: false }.to_string();
        for (width, line_break) in [(20, "\n"), (40, "\n> "), (72, "=\n")] {
            let wrap = |text: &str| {
                text.as_bytes().chunks(width).map(String::from_utf8_lossy).collect::<Vec<_>>().join(line_break)
            };
            let mail = format!(
                "Subject: NEBLO: a film\nHere:\n{}\nand\n{}\nYours, Ann",
                wrap(&link.short().to_string()),
                wrap(&follow)
            );
            assert_eq!(find(&mail).unwrap(), [follow.clone(), link.to_string()], "{mail}");
        }
    }
}
