//! Reads the commands in the section "Routers" of the guide.

const GUIDE: &str = include_str!("../../../docs/guide.md");

/// A line of a command block.
#[derive(Debug)]
pub(crate) struct Step {
    pub(crate) command: &'static str,
    /// It says who types the command, if there is a choice.
    pub(crate) comment: &'static str,
}

/// A block of commands.
#[derive(Debug)]
pub(crate) struct Block {
    /// The last heading or bold text before it.
    pub(crate) title: &'static str,
    steps: Vec<Step>,
}

pub(crate) fn read_section() -> &'static str {
    let (_, rest) = GUIDE.split_once("\n## Routers\n").expect("the guide has the section");
    rest.split_once("\n## ").map_or(rest, |(section, _)| section)
}

pub(crate) fn list_blocks() -> Vec<Block> {
    let mut blocks = Vec::new();
    let mut title = "Routers";
    let mut lines = read_section().lines().map(str::trim);
    while let Some(line) = lines.next() {
        if line.starts_with("```") {
            let steps = lines.by_ref().take_while(|line| *line != "```").map(parse_step).collect();
            blocks.push(Block { title, steps });
        } else if let Some(next) = line.strip_prefix("### ").or_else(|| line.split("**").nth(1)) {
            title = next.trim_end_matches('.');
        }
    }
    blocks
}

fn parse_step(line: &'static str) -> Step {
    let (command, comment) = line.split_once('#').unwrap_or((line, ""));
    Step { command: command.trim(), comment: comment.trim() }
}

pub(crate) fn read_block(title: &str) -> Vec<Step> {
    let block = list_blocks().into_iter().find(|block| block.title == title);
    block.unwrap_or_else(|| panic!("the guide has no commands under `{title}`")).steps
}

/// Returns the first code within a sentence that contains `part`.
pub(crate) fn read_inline(part: &str) -> &'static str {
    let mut spans = read_section().lines().flat_map(|line| line.split('`').skip(1).step_by(2));
    spans.find(|span| span.contains(part)).unwrap_or_else(|| panic!("the guide does not mention `{part}`"))
}
