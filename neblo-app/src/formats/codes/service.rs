//! The two ways to name a service: the link of `neblo expose`, and the address of a listener. Both hold a key and a password.

use std::str::FromStr;

use data_encoding::BASE32_NOPAD;
use neblo_behaviour::internal::AddressExt;
use neblo_behaviour::net::{Address, AddressError};

use super::connect::{ConnectLink, ConnectLinkError};
use crate::problem::Problem;

/// Leads to an exposed port or to a listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ServiceAddress {
    pub(crate) address: Address,
    /// Only a link names its network.
    pub(crate) network: Option<String>,
}

impl ServiceAddress {
    /// Returns the link to the same service. An address counts as one of `own_network`.
    pub(crate) fn to_link(&self, own_network: &str) -> ConnectLink {
        let network = self.network.as_deref().unwrap_or(own_network).to_owned();
        ConnectLink { network, key: self.address.key(), password: self.address.password() }
    }

    /// Returns its name at a proxy. The name has no password, because a program without the proxy may send it to a name server.
    pub(crate) fn to_host_name(&self) -> String {
        format!("{}.localhost", BASE32_NOPAD.encode(&self.address.key()).to_ascii_lowercase())
    }
}

impl From<ConnectLink> for ServiceAddress {
    fn from(link: ConnectLink) -> Self {
        Self { address: Address::new(link.key, Some(link.password)), network: Some(link.network) }
    }
}

impl FromStr for ServiceAddress {
    type Err = Problem;

    /// Parses a pasted link or address, with or without other words around it.
    fn from_str(text: &str) -> Result<Self, Problem> {
        let service = match (text.parse::<ConnectLink>(), list_hosts(text).next()) {
            (Err(ConnectLinkError::Other | ConnectLinkError::Content), Some(host)) => {
                let address = host.parse().map_err(|error: AddressError| Problem::usage(error.to_string()))?;
                Self { address, network: None }
            }
            (link, _) => link?.into(),
        };
        if list_hosts(&text.to_ascii_lowercase())
            .flat_map(str::parse::<Address>)
            .any(|other| other.key() != service.address.key())
        {
            return Err(ConnectLinkError::Several.into());
        }
        Ok(service)
    }
}

fn list_hosts(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split(|sign: char| !sign.is_ascii_alphanumeric() && sign != '.');
    words.map(|word| word.trim_matches('.')).filter(|word| word.to_ascii_lowercase().ends_with(".neblo"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_and_an_address_name_the_same_service() {
        let link = ConnectLink { network: "home".into(), key: [3; 32], password: [7; 16] };
        let address = ServiceAddress::from(link.clone()).address;
        for text in
            [link.to_string(), address.to_string(), format!("see http://{address}:80/a"), format!("At {address}.")]
        {
            assert!(text.parse::<ServiceAddress>().unwrap().to_link("home") == link, "{text}");
        }
        assert!(address.to_string()[1..].parse::<ServiceAddress>().unwrap_err().message.contains("damaged"));
    }

    #[test]
    fn a_text_with_two_services_is_refused() {
        let [one, other] = [[1; 32], [2; 32]].map(|key| ConnectLink { network: "a".into(), key, password: [7; 16] });
        let address = ServiceAddress::from(other.clone()).address;
        for text in [format!("{one} {other}"), format!("{one}\r{other}"), format!("{one},{address}")] {
            assert!(text.parse::<ServiceAddress>().unwrap_err().message.contains("several"), "{text}");
        }
        assert_eq!(format!("{other} {other} {address}").parse::<ServiceAddress>().unwrap().address, address);
    }

    #[test]
    fn a_host_name_does_not_depend_on_the_password() {
        let [one, other] =
            [[1; 16], [2; 16]].map(|password| ConnectLink { network: "a".into(), key: [3; 32], password });
        assert_eq!(ServiceAddress::from(one).to_host_name(), ServiceAddress::from(other).to_host_name());
    }
}
