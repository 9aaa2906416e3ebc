//! `neblo search`.

use std::io::IsTerminal;
use std::time::{Duration, SystemTime};

use clap::Args;
use neblo_platform::terminal::identify_terminal;
use serde::Serialize;

use super::{Env, input::read_input};
use crate::{
    formats::{codes::link::to_short, metadata::extension_of, query, units::human},
    frontend::api::{CommandSearchEvent, SearchEvent, SearchHit, SearchRequest, cut_off},
    problem::{Code, Problem},
    storage::index::Order,
};

/// Highest value of `--limit`.
const MAX_LIMIT: u16 = 1000;
/// Default of `--timeout`, in seconds.
const TIMEOUT: f64 = 7.0;
/// Files that `neblo browse` names in each folder.
const PREVIEW: usize = 3;

/// Search for shared files, also inside folders
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  neblo search                                      everything
  neblo search holiday                              a word or a part of one
  neblo search 'holiday coast'                      both words
  neblo search '\"summer holiday\" OR hol*'           a phrase, or a prefix
  neblo search 'holiday NOT draft size:>1MB type:mp4 tag:year=2026'
  neblo search -                                    then type the query

In a terminal, each hit has a number: `neblo get 3` downloads it, and
`neblo list 3` shows what is in a folder. Other programs get links.

Your node searches at home. Only --ask-leaders lets your words leave it.
Other users of this machine can see your commands, but not standard input.
The exit code is 4 if nothing matches, 5 if nobody answers, and 7 if your
node could search only a part of what is shared.")]
pub(super) struct Search {
    /// Words, "phrases", prefix*, AND/OR/NOT, size:>1MB, type:pdf, tag:k=v
    #[arg(value_name = "QUERY")]
    query: Vec<String>,
    /// Show links, roots and tags, not numbers
    #[arg(long)]
    links: bool,
    /// Maximum number of hits
    #[arg(long, value_name = "N", default_value_t = 50, value_parser = clap::value_parser!(u16).range(1..=i64::from(MAX_LIMIT)))]
    limit: u16,
    /// Seconds to wait for others
    #[arg(long, value_name = "S", default_value_t = TIMEOUT, value_parser = parse_seconds)]
    timeout: f64,
    /// Go on among fewer than 4 people, which hides little, unless somebody new joins
    #[arg(long)]
    allow_weak: bool,
    /// If your node lacks a part of the list, let others read and answer the query
    #[arg(long)]
    ask_leaders: bool,

    /// The order of `neblo browse`.
    #[arg(skip)]
    browsing: Option<Order>,
}

/// Parses a number of seconds, or a time such as `5m`.
pub(super) fn parse_seconds(text: &str) -> Result<f64, String> {
    let units = [("s", 1.0), ("m", 60.0), ("h", 3600.0)];
    let with_unit = units.iter().find_map(|(sign, unit)| Some((text.strip_suffix(*sign)?, *unit)));
    let (number, unit) = with_unit.unwrap_or((text, 1.0));
    match number.parse::<f64>().map(|number| number * unit) {
        Ok(seconds) if (0.1..=3600.0).contains(&seconds) => Ok(seconds),
        _ => Err("use 0.1 to 3600 seconds".into()),
    }
}

impl Search {
    /// Creates the search for everything, or for one kind.
    pub(super) fn for_browsing(
        kind: Option<String>,
        order: Order,
        limit: u16,
        allow_weak: bool,
        ask_leaders: bool,
    ) -> Self {
        let query = kind.map(|kind| format!("type:{kind}")).into_iter().collect();
        Self { query, links: false, limit, timeout: TIMEOUT, allow_weak, ask_leaders, browsing: Some(order) }
    }

    pub(super) async fn run(self, env: &Env) -> Result<(), Problem> {
        let query = if self.query == ["-"] {
            read_input(env.out, "type the query and press Enter", 1).await?.concat()
        } else if self.query.is_empty() {
            EVERYTHING.to_owned()
        } else {
            self.query.join(" ")
        };
        query::parse(&query).map_err(|error| explain_error(&query, &error))?;
        let has_pattern = has_pattern(&query);
        let timeout = Duration::from_secs_f64(self.timeout);
        let is_everything = query.trim() == EVERYTHING;
        let numbered = !self.links && !env.out.json() && std::io::stdout().is_terminal();
        let request = SearchRequest {
            query,
            limit: usize::from(self.limit),
            timeout_ms: u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX),
            allow_weak: self.allow_weak,
            ask_leaders: self.ask_leaders,
            numbered,
            terminal: identify_terminal(),
            order: self.browsing.unwrap_or_default(),
            looks_inside: !is_everything,
            preview: if self.browsing.is_some() || is_everything && numbered { PREVIEW } else { 0 },
            is_typing: false,
        };
        let client = env.client()?;
        env.ask_about_noticed_versions(&client).await?;
        let mut events = client.lines::<CommandSearchEvent>("/v1/search", &request).await?;
        let (mut number, today) = (0_usize, find_today());
        while let Some(CommandSearchEvent {
            event,
            since_day,
            is_outdated,
            folder: _,
            is_kept,
            inside,
            first_files,
            files,
            is_at_home,
        }) = events.next().await?
        {
            match event {
                SearchEvent::Warning { message } => env.out.say(format_args!("warning: {message}")),
                SearchEvent::Hit(hit) => {
                    number = number.saturating_add(1);
                    let shown = ShownHit { hit: &hit, since_day, kept: is_kept, inside, first_files };
                    env.out.data(&shown, |shown| {
                        if !numbered {
                            return describe(shown) + &describe_contents(shown, files, "  ", "");
                        }
                        let line = describe_in_line(number, shown, today);
                        let (mark, more) = (
                            if is_outdated { "  (older version)" } else { "" },
                            env.write_command(&format!("browse {number}")),
                        );
                        format!("{line}{mark}{}", describe_contents(shown, files, "     ", &format!(": {more}")))
                    });
                    if env.out.is_closed() {
                        return Ok(());
                    }
                }
                SearchEvent::Answered { .. } => {}
                SearchEvent::Done { hits, more, answered, asked, milliseconds } => {
                    let seconds = Duration::from_millis(milliseconds).as_secs_f64();
                    let found = if more { format!("the first {hits}") } else { format!("{hits} found") };
                    env.out.say(if numbered && hits > 0 {
                        format!("{found}; to download one: {}", env.write_command("get NUMBER"))
                    } else if numbered {
                        found
                    } else if answered == asked {
                        // Under the paper's policy, both numbers are 0.
                        format!("{found} in {seconds:.2} s")
                    } else if is_at_home {
                        format!("{found} in {seconds:.2} s; some may be missing, because the list is still loading")
                    } else {
                        format!(
                            "{found} in {seconds:.2} s; some may be missing, because {answered} of {asked} parts of the network answered"
                        )
                    });
                    if more {
                        let narrow = if self.browsing.is_some() { "use neblo search" } else { "add a word" };
                        env.out.say(format_args!("there are more; to see them, {}", advise_more(narrow, self.limit)));
                    }
                    return check_hits(hits, answered, asked).map_err(|problem| match problem.code {
                        Code::NotFound if is_everything => Problem::new(Code::NotFound, "nobody shares anything now")
                            .hint(format!("share something: {}", env.write_command("publish PATH"))),
                        Code::NotFound if has_pattern => {
                            problem.hint("`*` stands for more letters only at the end of a word")
                        }
                        _ => problem,
                    });
                }
                SearchEvent::Error(problem) => return Err(problem),
            }
        }
        Err(cut_off())
    }
}

/// The query that finds everything.
const EVERYTHING: &str = "*";

/// A hit as `--json` prints it.
#[derive(Serialize)]
struct ShownHit<'a> {
    #[serde(flatten)]
    hit: &'a SearchHit,
    #[serde(skip_serializing_if = "Option::is_none")]
    since_day: Option<u32>,
    /// Whether a keeper has it, so that its publisher need not be online.
    kept: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    inside: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    first_files: Vec<(String, u64)>,
}

impl ShownHit<'_> {
    fn write_mark(&self) -> &'static str {
        if self.kept { "  (kept)" } else { "" }
    }

    /// Writes its name, after the folder that it is in.
    fn write_name(&self) -> String {
        let above = self.inside.as_ref().map(|inside| format!("{inside}/")).unwrap_or_default();
        format!("{above}{}{}", self.hit.name, if self.hit.collection { "/" } else { "" })
    }
}

/// Lists the first of a folder's `files`, each on a new line. `more` tells how to see the others.
fn describe_contents(folder: &ShownHit<'_>, files: usize, indent: &str, more: &str) -> String {
    let lines = folder.first_files.iter().map(|(path, size)| format!("{:>10}    {path}", human(*size)));
    let others = files.saturating_sub(folder.first_files.len());
    let others = (others > 0).then(|| format!("{:>10}    and {others} more{more}", ""));
    lines.chain(others).map(|line| format!("\n{indent}{line}")).collect()
}

/// Days since 1970.
pub(super) fn find_today() -> u32 {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    u32::try_from(since.as_secs() / 86_400).unwrap_or(u32::MAX)
}

/// Describes a hit in a short line.
fn describe_in_line(number: usize, shown: &ShownHit<'_>, today: u32) -> String {
    let age = shown.since_day.map(|day| describe_age(today.saturating_sub(day))).unwrap_or_default();
    let (size, kind) = (human(shown.hit.size), name_kind(shown.hit));
    format!("{number:>3}  {size:>10}  {age:<12}  {kind:<6}  {}{}", shown.write_name(), shown.write_mark())
}

fn describe_age(days: u32) -> String {
    match days {
        0 => "today".to_owned(),
        1 => "yesterday".to_owned(),
        2..14 => format!("{days} days ago"),
        14..60 => format!("{} weeks ago", days / 7),
        _ => format!("{} months ago", days / 30),
    }
}

/// Names the kind of a hit by a word that `type:` finds.
fn name_kind(hit: &SearchHit) -> String {
    let class = hit.media_type.split('/').next().unwrap_or_default();
    match class {
        _ if hit.collection => "folder".to_owned(),
        "image" | "video" | "audio" | "text" => class.to_owned(),
        _ => extension_of(&hit.name).chars().take(6).collect(),
    }
}

fn describe(shown: &ShownHit<'_>) -> String {
    let hit = shown.hit;
    // The root of a file inside a folder is the folder's.
    let root = if shown.inside.is_none() { format!("\n  root {}", hit.root) } else { String::new() };
    let (name, size, mark) = (shown.write_name(), human(hit.size), shown.write_mark());
    let mut text = format!("{name}  {size}  {}{mark}{root}\n  {}", hit.media_type, to_short(&hit.link));
    for (key, value) in &hit.tags {
        text.push_str(&format!("\n  {key}={value}"));
    }
    text
}

/// Whether a word has a `*` before its end. It belongs to some names, such as `M*A*S*H`, but others mean any letters.
fn has_pattern(query: &str) -> bool {
    query.split_whitespace().any(|word| word.trim_end_matches('*').contains('*') && !word.starts_with("*."))
}

/// Suggests how to see the other hits.
fn advise_more(narrow: &str, limit: u16) -> String {
    match limit {
        0..MAX_LIMIT => format!("{narrow}, or --limit {}", limit.saturating_mul(10).min(MAX_LIMIT)),
        _ => narrow.to_owned(),
    }
}

fn check_hits(hits: usize, answered: u32, asked: u32) -> Result<(), Problem> {
    match (hits, answered) {
        (0, 0) if asked > 0 => Err(Problem::new(Code::Unreachable, "nobody answered in time")
            .hint("try a longer --timeout; `neblo status` shows how the node is connected")),
        (0, _) => Err(Problem::new(Code::NotFound, "nothing matches")
            .hint("use fewer or shorter words; `neblo browse` lists everything")),
        _ => Ok(()),
    }
}

/// Explains an error in a query and marks its position.
fn explain_error(query: &str, error: &query::ParseError) -> Problem {
    let mut message = error.to_string();
    if let query::ParseError::At { at, .. } = error {
        message.push_str(&format!("\n  {query}\n  {:>at$}", "^", at = *at));
    }
    Problem::usage(message).hint("`neblo search --help` explains queries")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hit_is_one_short_line() {
        let hit = |name: &str, media_type: &str, collection| SearchHit {
            name: name.into(),
            size: 2_700_000,
            media_type: media_type.into(),
            collection,
            root: String::new(),
            link: String::new(),
            tags: [("year".to_owned(), "2026".to_owned())].into(),
        };
        for (hit, since_day, line) in [
            (hit("a b.jpg", "image/jpeg", false), Some(90), "  1     2.6 MiB  10 days ago   image   a b.jpg"),
            (hit("photos", "inode/directory", true), Some(100), "  1     2.6 MiB  today         folder  photos/"),
            (hit("a.PDF", "application/pdf", false), None, "  1     2.6 MiB                pdf     a.PDF"),
        ] {
            let shown = ShownHit { hit: &hit, kept: false, since_day, inside: None, first_files: Vec::new() };
            assert_eq!(describe_in_line(1, &shown, 100), line);
        }
        assert_eq!([1, 20, 400].map(describe_age), ["yesterday", "2 weeks ago", "13 months ago"]);
    }

    #[test]
    fn a_time_may_have_a_unit() {
        for (text, expected) in [("20", 20.0), ("0.5", 0.5), ("90s", 90.0), ("5m", 300.0), ("1h", 3600.0)] {
            assert_eq!(parse_seconds(text), Ok(expected), "{text}");
        }
        for text in ["", "m", "soon", "2h", "0", "inf", "nan", "5 m"] {
            assert!(parse_seconds(text).unwrap_err().contains("seconds"), "{text}");
        }
    }
}
