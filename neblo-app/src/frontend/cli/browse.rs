//! `neblo browse`.

use clap::Args;

use super::{Env, list::list_folder, search::Search};
use crate::{problem::Problem, storage::index::Order};

/// Look at all that is shared, and into folders
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  neblo browse                         everything, the newest first
  neblo browse --by size               the largest first
  neblo browse --kind video
  neblo browse 3                       all files in a folder of that list
Your node keeps this list at home, so nobody learns that you look.
(kept) means that a keeper has it, so its publisher need not be online.
In a terminal, each line has a number: `neblo get 3` downloads it.")]
pub(super) struct Browse {
    /// A folder to look into: its number in the last list, or its link
    #[arg(value_name = "NUMBER|LINK", conflicts_with_all = ["kind", "by"])]
    folder: Option<String>,

    /// Show only one kind: folder, image, video, audio, text, or an ending such as pdf
    #[arg(long, value_name = "KIND", value_parser = parse_kind)]
    kind: Option<String>,

    /// The order of the list
    #[arg(long, value_enum, value_name = "ORDER", default_value_t)]
    by: Order,

    /// Maximum number of files and folders
    #[arg(long, value_name = "N", default_value_t = 50, value_parser = clap::value_parser!(u16).range(1..=1000))]
    limit: u16,

    /// Go on among fewer than 4 people, which hides little, unless somebody new joins
    #[arg(long)]
    allow_weak: bool,
    /// If your node lacks a part of the list, let others read which kind you want
    #[arg(long)]
    ask_leaders: bool,
}

fn parse_kind(text: &str) -> Result<String, String> {
    let is_word = !text.is_empty() && text.chars().all(|c| c.is_alphanumeric() || "./+-".contains(c));
    is_word.then(|| text.to_owned()).ok_or_else(|| "a kind is one word, such as video or pdf".to_owned())
}

impl Browse {
    pub(super) async fn run(self, env: &Env) -> Result<(), Problem> {
        match self.folder {
            Some(folder) => list_folder(env, &folder, self.allow_weak).await,
            None => {
                Search::for_browsing(self.kind, self.by, self.limit, self.allow_weak, self.ask_leaders).run(env).await
            }
        }
    }
}
