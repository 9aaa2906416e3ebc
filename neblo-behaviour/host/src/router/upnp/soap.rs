//! Reads the XML of a router, and calls its actions.

use quick_xml::{Reader, escape::resolve_xml_entity, events::Event};
use url::Url;

use super::http;
use crate::reachability::Refusal;

/// The services that forward ports. DSL routers have the last one, or both kinds.
const KINDS: [&str; 3] = [
    "urn:schemas-upnp-org:service:WANIPConnection:1",
    "urn:schemas-upnp-org:service:WANIPConnection:2",
    "urn:schemas-upnp-org:service:WANPPPConnection:1",
];
/// Most services of one router to try.
const MAX_SERVICES: usize = 4;

/// A service of a router that forwards ports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Service {
    pub(super) kind: &'static str,
    pub(super) control: Url,
}

impl Service {
    /// Calls an action, and returns the answer. No argument needs escaping.
    pub(super) async fn call(&self, action: &str, arguments: &[(&str, String)]) -> Result<Elements, Refusal> {
        let kind = self.kind;
        let arguments: Vec<_> = arguments.iter().map(|(name, value)| format!("<{name}>{value}</{name}>")).collect();
        let envelope = format!(
            "<?xml version=\"1.0\"?>\r\n<s:Envelope xmlns:s=\"http://schemas.xmlsoap.org/soap/envelope/\" \
             s:encodingStyle=\"http://schemas.xmlsoap.org/soap/encoding/\"><s:Body><u:{action} xmlns:u=\"{kind}\">{}\
             </u:{action}></s:Body></s:Envelope>\r\n",
            arguments.concat()
        );
        let answer = Elements::parse(&http::send(&self.control, Some((format!("{kind}#{action}"), envelope))).await?);
        // The router's text stays out of all messages. Anybody in the home network could have written it.
        match answer.find("errorCode") {
            Some(code) => Err(code.parse().map_or(Refusal::Malformed, Refusal::Code)),
            None if answer.find(&format!("{action}Response")).is_some() => Ok(answer),
            None => Err(Refusal::Malformed),
        }
    }
}

/// The elements of a document, each with its text, in the order in which they end.
#[derive(Debug)]
pub(super) struct Elements(Vec<(String, String)>);

impl Elements {
    /// Reads a document up to its first error.
    fn parse(document: &str) -> Self {
        let (mut reader, mut elements, mut text) = (Reader::from_str(document), Vec::new(), String::new());
        reader.config_mut().expand_empty_elements = true;
        loop {
            match reader.read_event() {
                Ok(Event::Start(_)) => text.clear(),
                Ok(Event::Text(part)) => text.push_str(&part),
                Ok(Event::GeneralRef(name)) => text.extend(resolve_xml_entity(&name)),
                Ok(Event::End(end)) => {
                    elements.push((end.local_name().as_ref().to_owned(), std::mem::take(&mut text).trim().to_owned()));
                }
                Ok(Event::Eof) | Err(_) => return Self(elements),
                Ok(_) => {}
            }
        }
    }

    /// Returns the text of the first element with this name.
    pub(super) fn find(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(other, _)| other == name).map(|(_, text)| text.as_str())
    }
}

/// Lists the services in the description that a router has at `location`. It cannot send this node to another host.
pub(super) fn list_services(location: &Url, description: &str) -> Vec<Service> {
    let elements = Elements::parse(description);
    let base = elements.find("URLBase").and_then(|base| Url::parse(base).ok()).unwrap_or_else(|| location.clone());
    let read = |service: &[(String, String)]| {
        let find = |name: &str| service.iter().rfind(|(other, _)| other == name).map(|(_, text)| text.as_str());
        let kind = KINDS.into_iter().find(|kind| find("serviceType") == Some(kind))?;
        let control = base.join(find("controlURL")?).ok()?;
        (control.scheme() == "http" && control.host() == location.host()).then_some(Service { kind, control })
    };
    elements.0.split(|(name, _)| name == "service").filter_map(read).take(MAX_SERVICES).collect()
}
