//! `neblo completions` and `neblo man`, generated from the definition of the command line.

use std::fs;
use std::path::{Path, PathBuf};

use clap::Args;
use clap_complete::Shell;

use super::{Env, command};
use crate::problem::Problem;

/// Print shell completions
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  neblo completions bash > ~/.local/share/bash-completion/completions/neblo
  neblo completions fish > ~/.config/fish/completions/neblo.fish
  neblo completions zsh > ~/.zfunc/_neblo      needs ~/.zfunc in $fpath

If the folder does not exist, create it first.")]
pub(super) struct Completions {
    /// Your shell
    #[arg(value_name = "SHELL")]
    shell: Shell,
}

impl Completions {
    pub(super) fn run(self, env: &Env) -> Result<(), Problem> {
        let mut script = Vec::new();
        clap_complete::generate(self.shell, &mut command(), "neblo", &mut script);
        env.out.data(&String::from_utf8_lossy(&script), |script| script.trim_end().to_owned());
        Ok(())
    }
}

/// Write man pages to a folder
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  neblo man ~/.local/share/man/man1
  man neblo-publish                            needs ~/.local/bin in $PATH")]
pub(super) struct Man {
    /// Folder for the man pages; created if it does not exist
    #[arg(value_name = "FOLDER")]
    folder: PathBuf,
}

impl Man {
    pub(super) fn run(self, env: &Env) -> Result<(), Problem> {
        let name = self.folder.to_str().unwrap_or_default();
        let mut program = command();
        program.build(); // adds the command `help`
        if program.find_subcommand(name).is_some() && !self.folder.exists() {
            return Err(Problem::usage("`neblo man` expects a folder, not the name of a command")
                .hint(format!("run `neblo help {name}` to read about that command")));
        }
        let pages = write_pages(&self.folder).map_err(|error| {
            Problem::failed(format!("cannot write man pages to {}: {error}", self.folder.display()))
                .hint("choose a folder that you can write to")
        })?;
        env.out.say(format_args!("{pages} man pages are in {}", self.folder.display()));
        Ok(())
    }
}

/// Writes a page for the program and one for each command. Returns the number of pages.
fn write_pages(folder: &Path) -> std::io::Result<usize> {
    fs::create_dir_all(folder)?;
    let mut program = command().disable_help_subcommand(true);
    program.build();
    let commands: Vec<_> = program.get_subcommands().cloned().collect();
    let pages = std::iter::once(program).chain(commands);
    let mut written = 0;
    for page in pages {
        let page = clap_mangen::Man::new(page);
        let mut text = Vec::new();
        page.render(&mut text)?;
        fs::write(folder.join(page.get_filename()), keep_lines(&String::from_utf8_lossy(&text)))?;
        written += 1;
    }
    Ok(written)
}

/// Keeps `man` from joining and hyphenating the lines of the examples.
fn keep_lines(page: &str) -> String {
    let Some((before, examples)) = page.split_once("\n.SH EXTRA\n") else { return page.to_owned() };
    let (examples, after) = examples.split_at(examples.find("\n.SH ").unwrap_or(examples.len()));
    format!("{before}\n.SH EXTRA\n.nf\n{}\n.fi{after}", examples.trim_end())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_man_page_keeps_the_lines_of_its_examples() {
        let page = ".TH a\n.SH EXTRA\nExamples:\n  neblo up\n.SH VERSION\nv1\n";
        assert_eq!(keep_lines(page), ".TH a\n.SH EXTRA\n.nf\nExamples:\n  neblo up\n.fi\n.SH VERSION\nv1\n");
        assert_eq!(keep_lines(".SH EXTRA"), ".SH EXTRA");
    }
}
