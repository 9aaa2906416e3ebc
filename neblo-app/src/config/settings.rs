//! Reads neblo.toml, and changes it without losing the user's comments and formatting.

use std::path::Path;

use libp2p::Multiaddr;
use neblo_durable::replace_file;
use parking_lot::Mutex;
use serde::Deserialize;
use toml_edit::{Array, DocumentMut, Item, Table, Value};

use crate::{
    config::{
        Config, Policy,
        file::{advise, read},
        mistakes::describe_mistake,
    },
    formats::network::NetworkSecret,
    problem::Problem,
};

/// The network named in a settings file, if any.
pub(crate) fn named_network(path: &Path) -> Result<Option<String>, Problem> {
    #[derive(Deserialize)]
    struct Named {
        network: Option<String>,
    }
    let Some(text) = read(path)? else { return Ok(None) };
    // Other errors are reported when the whole file is read.
    Ok(toml::from_str::<Named>(&text).ok().and_then(|named| named.network))
}

/// The settings shared by all nodes of a network, and peers to join through.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Shared {
    /// See [`Config::network`].
    pub(crate) network: String,
    /// See [`Config::secret`].
    pub(crate) secret: Option<NetworkSecret>,
    /// See [`Config::join_cost`].
    pub(crate) join_cost: u8,
    /// See [`Config::subgroup_size`].
    pub(crate) subgroup_size: u8,
    /// See [`crate::config::Paths::policy`].
    pub(crate) policy: Policy,
    /// Added to [`Config::bootstrap`].
    pub(crate) bootstrap: Vec<Multiaddr>,
}

/// Saves these settings in the file at `path`.
pub(crate) fn save(path: &Path, shared: &Shared) -> Result<(), Problem> {
    change_file(path, |document| set_shared(document, shared))
}

/// Saves whether the user agrees to share among fewer than four computers.
pub(crate) fn save_allow_weak(path: &Path, allow: bool) -> Result<(), Problem> {
    change_file(path, |document| set_in_table(document, "paths", "allow_weak", allow.into()))
}

/// Saves a limit in bytes, or that there is none.
pub(crate) fn save_limit(path: &Path, key: &str, bytes: Option<u64>) -> Result<(), Problem> {
    let value = bytes.and_then(|bytes| i64::try_from(bytes).ok()).map_or_else(|| "unlimited".into(), Value::from);
    change_file(path, |document| set_in_table(document, "limits", key, value))
}

/// Saves whether this node meets its friends through IPFS.
pub(crate) fn save_meeting(path: &Path, meets: bool) -> Result<(), Problem> {
    change_file(path, |document| set_in_table(document, super::ipfs::TABLE, "meet", meets.into()))
}

/// Saves the addresses at which others reach this node. They lead to the ports in `listen`, so those are saved too, if there are any.
pub(crate) fn save_announce(path: &Path, announce: &[Multiaddr], listen: &[Multiaddr]) -> Result<(), Problem> {
    change_file(path, |document| {
        for (key, addresses) in [("announce", announce), ("listen", listen)] {
            if !addresses.is_empty() {
                set_value(document, key, Array::from_iter(addresses.iter().map(ToString::to_string)).into());
            }
        }
    })
}

/// Saves the only network interface that the node uses.
pub(crate) fn save_interface(path: &Path, name: &str) -> Result<(), Problem> {
    change_file(path, |document| set_value(document, "interface", name.into()))
}

/// Turns on a setting at the top of the file.
pub(crate) fn save_switch(path: &Path, key: &str) -> Result<(), Problem> {
    change_file(path, |document| set_value(document, key, true.into()))
}

/// Changes the file at `path`. Other settings and comments stay.
fn change_file(path: &Path, change: impl FnOnce(&mut DocumentMut)) -> Result<(), Problem> {
    // Two requests at once would otherwise undo each other's change.
    static CHANGING: Mutex<()> = Mutex::new(());
    let _alone = CHANGING.lock();
    let before = read(path)?.unwrap_or_default();
    // Refuses to change an invalid file.
    Config::parse(&before, path)?;
    let after = change_text(&before, change).map_err(|error| {
        let mistake = describe_mistake(&before.replace("\r\n", "\n"), error.span(), error.message());
        Problem::usage(format!("config {}: {mistake}", path.display())).hint("correct the file, then try again")
    })?;
    if after == before {
        return Ok(());
    }
    // A symbolic link stays.
    let target = std::fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    replace_file(&target, after.as_bytes()).map_err(|error| {
        Problem::failed(format!("cannot save the settings in {}: {error}", path.display())).hint(advise(path, &error))
    })
}

fn change_text(text: &str, change: impl FnOnce(&mut DocumentMut)) -> Result<String, toml_edit::TomlError> {
    let crlf = text.contains("\r\n");
    let mut document: DocumentMut = text.replace("\r\n", "\n").parse()?;
    change(&mut document);
    let text = document.to_string();
    Ok(if crlf { text.replace('\n', "\r\n") } else { text })
}

fn set_shared(document: &mut DocumentMut, shared: &Shared) {
    if names_other_network(document, shared) {
        // The user has trusted other people.
        document.get_mut("paths").and_then(Item::as_table_like_mut).and_then(|paths| paths.remove("allow_weak"));
    }
    set_value(document, "network", shared.network.as_str().into());
    match shared.secret {
        Some(secret) => set_value(document, "secret", secret.to_string().into()),
        None => drop(document.remove("secret")),
    }
    set_value(document, "subgroup_size", i64::from(shared.subgroup_size).into());
    set_value(document, "join_cost", i64::from(shared.join_cost).into());
    let policy = match shared.policy {
        Policy::Hardened => "hardened",
        Policy::Paper => "paper",
    };
    set_in_table(document, "paths", "policy", policy.into());
    let bootstrap = document.entry("bootstrap").or_insert(Item::Value(Array::new().into()));
    if let Some(bootstrap) = bootstrap.as_array_mut() {
        let there: Vec<String> =
            bootstrap.iter().filter_map(Value::as_str).map(crate::formats::pasted::clean).collect();
        let new = shared.bootstrap.iter().map(ToString::to_string).filter(|address| !there.contains(address));
        // New addresses go first, because they are the most likely to work.
        new.enumerate().for_each(|(at, address)| bootstrap.insert(at, address));
    }
}

fn names_other_network(document: &DocumentMut, shared: &Shared) -> bool {
    let read = |key| document.get(key).and_then(Item::as_str);
    let secret = read("secret").and_then(|secret| NetworkSecret::try_from(secret.to_owned()).ok());
    read("network").is_some_and(|network| network != shared.network) || secret.is_some() && secret != shared.secret
}

fn set_in_table(document: &mut DocumentMut, name: &str, key: &str, new: Value) {
    let table = document.entry(name).or_insert(Item::Table(Table::new()));
    if let Some(table) = table.as_table_like_mut() {
        match table.get_mut(key).and_then(Item::as_value_mut) {
            Some(value) => replace_value(value, new),
            None => drop(table.insert(key, Item::Value(new))),
        }
    }
}

fn set_value(document: &mut DocumentMut, key: &str, new: Value) {
    match document.get_mut(key).and_then(Item::as_value_mut) {
        Some(value) => replace_value(value, new),
        None => drop(document.insert(key, Item::Value(new))),
    }
}

/// Replaces a value but keeps the spaces and comment around it.
fn replace_value(value: &mut Value, new: Value) {
    let around = value.decor().clone();
    *value = new;
    *value.decor_mut() = around;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::file::decode;
    use neblo_fuzz::{Run, fuzz_tests};

    fn shared() -> Shared {
        Shared {
            network: "chess".into(),
            secret: Some(NetworkSecret::try_from("a4dqobyha4dqobyha4dqobyha4".to_owned()).unwrap()),
            join_cost: 12,
            subgroup_size: 75,
            policy: Policy::Hardened,
            bootstrap: vec![address(1)],
        }
    }

    #[test]
    fn trust_holds_only_for_the_network_in_which_it_was_given() {
        let join = |text: &str, shared: &Shared| change_text(text, |document| set_shared(document, shared)).unwrap();
        let trusting = join("[paths]\nallow_weak = true\n", &shared());
        assert!(join(&trusting, &shared()).contains("allow_weak = true"));
        for other in [Shared { network: "go".into(), ..shared() }, Shared { secret: None, ..shared() }] {
            assert!(!join(&trusting, &other).contains("allow_weak"));
        }
    }

    fn address(port: u16) -> Multiaddr {
        let peer = "12D3KooWD3eckifWpRn9wQpMG9R9hX3sD158z7EqHWmweQAJU5SA";
        format!("/ip4/192.0.2.7/tcp/{port}/p2p/{peer}").parse().unwrap()
    }

    #[test]
    fn a_new_file_has_what_is_shared_and_reads_back() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("neblo.toml");
        save(&path, &shared()).unwrap();
        let text = read(&path).unwrap().unwrap();
        let config = Config::parse(&text, &path).unwrap();
        assert_eq!((config.network.as_str(), config.join_cost, config.subgroup_size), ("chess", 12, 75));
        assert_eq!(config.secret, shared().secret);
        assert_eq!((config.bootstrap, config.paths.policy), (vec![address(1)], Policy::Hardened));
        assert_eq!(named_network(&path).unwrap().as_deref(), Some("chess"));
    }

    #[test]
    fn other_settings_comments_and_line_ends_stay() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("neblo.toml");
        let before = format!(
            "# mine\r\njoin_cost = 3 # cheap\r\nbootstrap = [\r\n  \"{}\", # home\r\n]\r\n\r\n[limits]\r\nconnections = 64 # slow line\r\n",
            address(2)
        );
        std::fs::write(&path, format!("\u{feff}{before}")).unwrap();
        save(&path, &shared()).unwrap();
        let text = read(&path).unwrap().unwrap();
        for kept in ["# mine\r\n", "join_cost = 12 # cheap\r\n", "# home\r\n", "connections = 64 # slow line\r\n"] {
            assert!(text.contains(kept), "{kept:?} in {text}");
        }
        assert_eq!(text.matches('\n').count(), text.matches("\r\n").count());
        let config = Config::parse(&text, &path).unwrap();
        assert_eq!(config.bootstrap, [address(1), address(2)]);
        assert_eq!(config.limits.connections, 64);
        save(&path, &shared()).unwrap();
        assert_eq!(read(&path).unwrap().unwrap(), text, "a second time changes nothing");
    }

    #[test]
    fn a_file_with_a_mistake_is_left_as_it_is() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("neblo.toml");
        std::fs::write(&path, "conections = 3\n").unwrap();
        assert!(save(&path, &shared()).unwrap_err().message.contains("conections"));
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "conections = 3\n");
    }

    #[test]
    fn text_is_read_as_editors_save_it() {
        let text = "network = \"é\"\r\n";
        let utf16 = |bytes: fn(u16) -> [u8; 2]| "\u{feff}é".encode_utf16().flat_map(bytes).collect::<Vec<_>>();
        assert_eq!(decode(text.as_bytes()).as_deref(), Some(text));
        assert_eq!(decode(format!("\u{feff}{text}").as_bytes()).as_deref(), Some(text));
        assert_eq!(decode(&utf16(u16::to_le_bytes)).as_deref(), Some("é"));
        assert_eq!(decode(&utf16(u16::to_be_bytes)).as_deref(), Some("é"));
        assert_eq!(decode(b"\xff\xfea"), None);
        assert_eq!(decode(b"caf\xe9"), None);
    }

    /// Changes any valid file, and checks that its other settings stay.
    fn fuzz(run: Run) {
        let text = "# mine\r\njoin_cost = 3 # cheap\r\npaths = { p = 0.5 }\r\n\r\n[limits]\r\nconnections = 64\r\n";
        let utf16 = "\u{feff}lan = true\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        run.fuzz("settings file", &[text.into(), utf16], |bytes| {
            let path = Path::new("neblo.toml");
            let before = decode(bytes).and_then(|text| Some((Config::parse(&text, path).ok()?, text)));
            let Some((before, Ok(text))) =
                before.map(|(before, text)| (before, change_text(&text, |document| set_shared(document, &shared()))))
            else {
                return false;
            };
            let after = Config::parse(&text, path).unwrap();
            assert_eq!((after.network.as_str(), after.join_cost), ("chess", 12));
            assert_eq!((after.lan, after.limits, after.listen), (before.lan, before.limits, before.listen));
            true
        });
    }

    fuzz_tests!(fuzz);
}
