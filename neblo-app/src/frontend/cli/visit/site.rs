//! The page at which a visit begins.

use std::str::FromStr;

use neblo_host::code::Scheme;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

use crate::{formats::codes::service::ServiceAddress, problem::Problem};

/// These would end the URL in the start page, or in Firefox's list of home pages.
const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'<').add(b'>').add(b'|');

pub(super) struct Site {
    pub(super) service: ServiceAddress,
    pub(super) url: String,
}

impl FromStr for Site {
    type Err = Problem;

    /// Parses a pasted link or address, with the path, query and fragment behind it.
    fn from_str(text: &str) -> Result<Self, Problem> {
        let service: ServiceAddress = text.parse()?;
        let path = find_path(text).unwrap_or_default();
        let path = utf8_percent_encode(path.strip_prefix('/').unwrap_or(path), ESCAPED);
        Ok(Self { url: format!("http://{}/{path}", service.to_host_name()), service })
    }
}

fn find_path(text: &str) -> Option<&str> {
    text.split(|sign: char| sign.is_whitespace() || "\"<>`".contains(sign)).find_map(|word| {
        let lower = word.to_ascii_lowercase();
        let link = word.get(lower.find(Scheme::Connect.prefix()).or_else(|| lower.find(".neblo"))?..)?;
        link.get(link.find(['/', '?', '#'])?..)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::formats::codes::connect::ConnectLink;

    #[test]
    fn a_path_is_kept_and_cannot_change_the_host() {
        let link = ConnectLink { network: "home".into(), key: [3; 32], password: [7; 16] };
        let service = ServiceAddress::from(link.clone());
        for (text, path) in [
            (format!("{link} and/or"), "/"),
            (format!("see <{link}/Admin?a=1&b#c> now"), "/Admin?a=1&b#c"),
            (format!("{link}?@other.example|ü"), "/?@other.example%7C%C3%BC"),
            (format!("http://{}:80/a%20b", service.address), "/a%20b"),
        ] {
            assert_eq!(text.parse::<Site>().unwrap().url, format!("http://{}{path}", service.to_host_name()));
        }
    }
}
