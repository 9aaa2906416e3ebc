//! Takes out the headers that concern only one side of the proxy (RFC 9110, section 7.6.1).

use hyper::header::{CONNECTION, CONTENT_LENGTH, HeaderMap, HeaderValue, TRANSFER_ENCODING, UPGRADE};

/// It keeps an upgrade, as to a WebSocket. It also keeps `Transfer-Encoding`, by which hyper frames the body again.
pub(super) fn remove_hop_headers(headers: &mut HeaderMap) {
    let options = headers.get_all(CONNECTION).iter().filter_map(|value| value.to_str().ok());
    let options = Vec::from_iter(options.flat_map(|list| list.split(',')).map(str::trim));
    let is_option = |name: &str| options.iter().any(|option| option.eq_ignore_ascii_case(name));
    let is_for_hop = |name: &str| {
        name.starts_with("proxy-") || ["connection", "keep-alive", "te", "upgrade"].contains(&name) || is_option(name)
    };
    let upgrade = headers.get(UPGRADE).filter(|_| is_option("upgrade")).cloned();
    let mut removed = Vec::from_iter(headers.keys().filter(|name| is_for_hop(name.as_str())).cloned());
    removed.extend(headers.contains_key(TRANSFER_ENCODING).then_some(CONTENT_LENGTH));
    for name in removed {
        headers.remove(name);
    }
    if let Some(protocol) = upgrade {
        headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
        headers.insert(UPGRADE, protocol);
    }
}
