//! Reads what users give to commands: paths, links and standard input.

use std::io::{self, BufRead, IsTerminal, Read};
use std::path::Path;

use encoding_rs::{Encoding, UTF_8, WINDOWS_1252};

use crate::{
    formats::{
        codes::link::{self, LinkError, Target},
        units::human,
    },
    frontend::output::Output,
    problem::{Code, NodeProblem, Problem},
    tasks,
};

/// Most bytes of text on standard input. They hold the links of 10,000 publications several times.
const MAX_INPUT: u64 = 8 << 20;

/// Explains why a source cannot be read.
pub(super) fn explain_unreadable(path: &Path, error: &io::Error) -> Problem {
    let at = path.display();
    match error.kind() {
        io::ErrorKind::NotFound => {
            let hint = if path.starts_with("~") { "write ~ without quotes" } else { "check the path" };
            Problem::new(Code::NotFound, format!("there is no file {at}")).hint(hint)
        }
        _ => Problem::failed(format!("cannot read {at}: {error}")).hint("check that you may read it"),
    }
}

/// Reads up to `count` lines from standard input, skipping empty ones. Unlike arguments, other users cannot see them.
/// In a terminal, it first prints `asking`.
pub(super) async fn read_input(out: Output, asking: &str, count: usize) -> Result<Vec<String>, Problem> {
    if io::stdin().is_terminal() {
        out.say(asking);
    }
    let lines = tasks::spawn_blocking(move || read_lines(io::stdin().lock(), count)).await??;
    if lines.is_empty() { Err(Problem::usage("standard input is empty").hint(asking)) } else { Ok(lines) }
}

fn read_lines(input: impl BufRead, count: usize) -> Result<Vec<String>, Problem> {
    let mut input = input.take(MAX_INPUT + 1);
    let lines = decode_lines(&mut input, count);
    if input.limit() == 0 {
        let limit = human(MAX_INPUT);
        return Err(Problem::usage(format!("standard input has more than {limit}"))
            .hint("give it only the text with the links or the code"));
    }
    lines.map_err(|error| Problem::failed(format!("cannot read standard input: {error}")))
}

fn decode_lines(mut input: impl BufRead, count: usize) -> io::Result<Vec<String>> {
    // In UTF-16, the byte of a line break also occurs inside other characters.
    if Encoding::for_bom(input.fill_buf()?).is_some_and(|(encoding, _)| encoding != UTF_8) {
        return Ok(read_text(input)?
            .lines()
            .filter(|line| !line.trim().is_empty())
            .take(count)
            .map(str::to_owned)
            .collect());
    }
    let lines = input.split(b'\n').filter(|line| !line.as_ref().is_ok_and(|line| line.trim_ascii().is_empty()));
    lines.take(count).map(|line| Ok(read_text(&*line?)?.trim_end_matches('\r').to_owned())).collect()
}

/// Reads UTF-8, or what Windows saves: UTF-16 with a byte-order mark, or Windows-1252.
pub(super) fn read_text(mut input: impl Read) -> io::Result<String> {
    let mut bytes = Vec::new();
    input.read_to_end(&mut bytes)?;
    let without_mark = if std::str::from_utf8(&bytes).is_ok() { UTF_8 } else { WINDOWS_1252 };
    Ok(without_mark.decode(&bytes).0.into_owned())
}

/// Parses a link or root.
pub(super) fn parse_target(text: &str) -> Result<Target, Problem> {
    link::read(text).map_err(explain_target)
}

/// Explains why a text is no link.
pub(super) fn explain_target(error: LinkError) -> Problem {
    NodeProblem::from(error).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endless_input_is_refused() {
        for byte in [b'\n', b'a', 0] {
            let problem = read_lines(io::BufReader::new(io::repeat(byte)), usize::MAX).unwrap_err();
            assert!(problem.message.contains("more than 8.0 MiB"), "{problem}");
        }
        assert_eq!(read_lines(&b"\none\r\ntwo\n"[..], 1).unwrap(), ["one"]);
    }

    #[test]
    fn text_is_read_as_windows_saves_it() {
        let text = "\u{feff}Grüße\r\n\r\n5 €\r\n";
        let [little, big] =
            [u16::to_le_bytes, u16::to_be_bytes].map(|order| Vec::from_iter(text.encode_utf16().flat_map(order)));
        for bytes in [text.as_bytes(), &little, &big, b"Gr\xfc\xdfe\r\n5 \x80"] {
            assert_eq!(read_lines(bytes, 9).unwrap(), ["Grüße", "5 €"]);
        }
    }
}
