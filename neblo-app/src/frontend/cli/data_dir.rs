//! Chooses the data directory of a command. Each network has its own, with its own identity.
//!
//! The first network that a user joins gets the default directory. Other networks get directories next to it, named
//! after them. A file in each directory names its network.

use std::path::{Path, PathBuf};
use std::time::Duration;

use neblo_durable::replace_file;
use neblo_platform::{desktop::find_data_folder, socket::is_listening};
use tokio::time::{Instant, sleep};

use crate::{
    config::{CONFIG_FILE, Config, check_network, settings},
    formats::network::shorten_title,
    frontend::api::{Client, advise_start, socket_path},
    node::{DataDir, IDENTITY_FILE, integrity},
    problem::{Code, Problem},
    storage::{own_files, store::is_locked},
};

/// The file that names the networks of a directory, one per line. Early versions could use a directory for several.
const OWNERS_FILE: &str = "network";
/// Most letters of a network's name in that of a new directory. The path of its socket has only 103 bytes.
const MAX_SIBLING_NAME: usize = 31;
/// Time for a node to start or to end. A slow disk with a large database may need most of it.
pub(super) const STARTS_WITHIN: Duration = Duration::from_secs(60);

/// The data directories that a command may use.
#[derive(Clone, Debug)]
pub(super) enum DataDirs {
    /// The directory that the user named.
    Named(PathBuf),
    /// The default directory, and those next to it.
    Default(PathBuf),
}

impl DataDirs {
    /// Uses the directory that the user `named`, or else the default one.
    pub(super) fn new(named: Option<PathBuf>) -> Result<Self, Problem> {
        let Some(dir) = named else {
            return check_default(find_data_folder().map(|folder| folder.join("neblo"))).map(Self::Default);
        };
        if dir.as_os_str().is_empty() {
            return Err(Problem::usage("the data directory is an empty path")
                .hint("name a directory, or leave out --data-dir and NEBLO_DATA_DIR"));
        }
        if dir.starts_with("~") && !Path::new("~").exists() {
            return Err(Problem::usage(format!("the data directory {} would be a folder named `~`", dir.display()))
                .hint("your shell expands ~ only at the start of a word: put a space before it, or write $HOME"));
        }
        let dir = std::path::absolute(dir);
        dir.map(Self::Named).map_err(|error| Problem::failed(format!("cannot find the current directory: {error}")))
    }

    /// The directory to run a node of `network` in. Without a name, the default one.
    pub(super) fn choose_for_node(&self, network: Option<&str>) -> Result<PathBuf, Problem> {
        match (self, network) {
            (Self::Named(dir), _) | (Self::Default(dir), None) => Ok(dir.clone()),
            (Self::Default(dir), Some(network)) => {
                let sibling = name_sibling(dir, network);
                let free = || find_owners(dir).map(|owners| is_free_for(&owners, network));
                Ok(if !sibling.is_dir() && free()? { dir.clone() } else { sibling })
            }
        }
    }

    /// Whether this is the directory of the user's first network.
    pub(super) fn is_default(&self, dir: &Path) -> bool {
        matches!(self, Self::Default(default) if default == dir)
    }

    /// Whether this is the directory of one of the user's further networks.
    pub(super) fn has_sibling(&self, dir: &Path) -> bool {
        matches!(self, Self::Default(default) if is_sibling(default, dir))
    }

    /// The directories that have been used, the default one first.
    pub(super) fn list_used(&self) -> Vec<PathBuf> {
        let mut all = match self {
            Self::Named(dir) => vec![dir.clone()],
            Self::Default(dir) => list_dirs(dir),
        };
        all.retain(|dir| dir.join(IDENTITY_FILE).exists());
        all
    }

    /// Returns the short name of the user's circle with this title. Other text stays as it is.
    pub(super) fn find_short_name(&self, typed: String) -> String {
        let short = shorten_title(&typed);
        if short != typed && self.list_used().iter().any(|dir| read_network(dir) == short) { short } else { typed }
    }

    /// The directory of the node to talk to: that of `network`, or of the only running node.
    pub(super) fn choose_for_command(&self, network: Option<&str>) -> Result<PathBuf, Problem> {
        match (self, network) {
            (Self::Named(dir), None) => Ok(dir.clone()),
            (Self::Named(dir), Some(network)) => match read_owners(dir) {
                Some(owners) if !is_free_for(&owners, network) => Err(Problem::usage(format!(
                    "the data directory {} belongs to network {}, not to {network}",
                    dir.display(),
                    owners.join(", ")
                ))
                .hint("leave out --network, or choose the folder of that network")),
                _ => Ok(dir.clone()),
            },
            (Self::Default(dir), Some(network)) => {
                let serves =
                    |dir: &PathBuf| is_running(dir) && is_free_for(&read_owners(dir).unwrap_or_default(), network);
                [name_sibling(dir, network), dir.clone()].into_iter().find(serves).ok_or_else(|| {
                    let own = if read_network(dir) == network { dir.clone() } else { name_sibling(dir, network) };
                    Problem::new(Code::NotRunning, format!("no node of network {network} is running"))
                        .hint(advise_start(&own, &format!("--network {network}")))
                })
            }
            (Self::Default(dir), None) => {
                let mut running = list_dirs(dir);
                running.retain(|dir| is_running(dir));
                match running.as_slice() {
                    [] => Ok(dir.clone()),
                    [one] => Ok(one.clone()),
                    several => Err(explain_ambiguity(several)),
                }
            }
        }
    }
}

/// Refuses a relative path, which comes from an empty HOME. In another folder, a command would not find the node.
fn check_default(dir: Option<PathBuf>) -> Result<PathBuf, Problem> {
    dir.filter(|dir| dir.is_absolute()).ok_or_else(|| {
        Problem::failed("cannot find your home directory").hint("set HOME, or name a data directory with --data-dir")
    })
}

/// The default network of a directory.
pub(super) fn find_default_network(dir: &Path) -> Result<String, Problem> {
    if let Some(named) = settings::named_network(&dir.join(CONFIG_FILE))? {
        return Ok(named);
    }
    let usual = Config::default().network;
    let owners = find_owners(dir)?;
    Ok(if is_free_for(&owners, &usual) { usual } else { owners.into_iter().next().unwrap_or(usual) })
}

/// Records that this directory belongs to `network`. Refuses if it belongs to another.
pub(super) fn claim(dir: &Path, network: &str) -> Result<(), Problem> {
    let written = read_owners(dir);
    let mut owners = match &written {
        Some(owners) => owners.clone(),
        None => find_owners(dir)?,
    };
    if !is_free_for(&owners, network) {
        return Err(explain_foreign_dir(dir, &owners, network));
    }
    if written.is_some() {
        return Ok(());
    }
    if owners.is_empty() {
        owners.push(network.to_owned());
    }
    // Creates the directory, readable only by its owner, and checks that no node uses it.
    let data = DataDir::open(dir)?;
    replace_file(&data.path().join(OWNERS_FILE), (owners.join("\n") + "\n").as_bytes())
        .map_err(|error| own_files::explain(dir, dir, &error))
}

fn is_free_for(owners: &[String], network: &str) -> bool {
    owners.is_empty() || owners.iter().any(|owner| owner == network)
}

/// The networks that a directory belongs to; none if it is new.
fn find_owners(dir: &Path) -> Result<Vec<String>, Problem> {
    if let Some(owners) = read_owners(dir) {
        return Ok(owners);
    }
    let path = dir.join(OWNERS_FILE);
    if std::fs::read(&path).is_ok_and(|bytes| !bytes.trim_ascii().is_empty()) {
        return Err(Problem::failed(format!("the file {} is damaged: it names no network", path.display()))
            .hint("delete it; the node then takes the name from its settings and its database"));
    }
    if !dir.join(IDENTITY_FILE).exists() {
        return Ok(Vec::new());
    }
    // An early version used this directory, for one network or several.
    let remembered = DataDir::open(dir)?.remembered();
    let mut owners: Vec<_> = remembered.known.into_keys().chain(remembered.relays.into_keys()).collect();
    owners.sort();
    owners.dedup();
    Ok(owners)
}

/// Returns `None` if the file is missing, empty or damaged.
fn read_owners(dir: &Path) -> Option<Vec<String>> {
    let text = std::fs::read_to_string(dir.join(OWNERS_FILE)).ok()?;
    let owners: Vec<_> = text.lines().map(str::trim).filter(|line| !line.is_empty()).map(str::to_owned).collect();
    let is_valid = !owners.is_empty() && owners.iter().all(|owner| check_network(owner).is_ok());
    is_valid.then_some(owners)
}

/// Refuses damaged settings before a command writes to them. The node compares the rest when it starts.
pub(super) fn check_settings(dir: &Path, settings: &Config) -> Result<(), Problem> {
    if settings.secret.is_some() || !dir.join(IDENTITY_FILE).exists() || is_locked(dir) {
        return Ok(());
    }
    integrity::check_settings(dir, DataDir::open(dir)?.store(), settings)
}

/// The directory of another network.
fn name_sibling(dir: &Path, network: &str) -> PathBuf {
    let append = |ending: &str| {
        let mut name = dir.file_name().unwrap_or_default().to_owned();
        name.push("-");
        name.push(ending);
        dir.with_file_name(name)
    };
    let whole = append(network);
    if network.len() <= MAX_SIBLING_NAME || whole.is_dir() {
        return whole;
    }
    append(&format!("{network:.20}-{:.10}", blake3::hash(network.as_bytes()).to_hex()))
}

/// The default directory and those next to it.
fn list_dirs(dir: &Path) -> Vec<PathBuf> {
    let mut all = vec![dir.to_owned()];
    let entries = dir.parent().and_then(|parent| std::fs::read_dir(parent).ok());
    let paths = entries.into_iter().flatten().filter_map(|entry| Some(entry.ok()?.path()));
    let mut others: Vec<_> = paths.filter(|path| is_sibling(dir, path)).collect();
    others.sort();
    all.append(&mut others);
    all
}

fn is_sibling(dir: &Path, path: &Path) -> bool {
    read_owners(path).is_some_and(|owners| owners.iter().any(|owner| name_sibling(dir, owner) == path))
}

/// Whether a node listens in this directory. It may have been killed a moment ago, so decide about a start with [`probe_node`].
pub(super) fn is_running(dir: &Path) -> bool {
    is_listening(&socket_path(dir))
}

/// Returns whether a node answers in this directory. While one starts or ends, it waits. So `false` means that the directory is free.
pub(super) async fn probe_node(dir: &Path) -> Result<bool, Problem> {
    let deadline = Instant::now() + STARTS_WITHIN;
    loop {
        let Err(problem) = Client::new(dir).check_awake().await else { return Ok(true) };
        if !is_locked(dir) {
            return Ok(false);
        }
        if problem.code != Code::NotRunning {
            return Err(problem);
        }
        if Instant::now() > deadline {
            // It names the process that has the directory.
            return DataDir::open(dir).map(|_| false);
        }
        sleep(Duration::from_millis(50)).await;
    }
}

fn explain_foreign_dir(dir: &Path, owners: &[String], network: &str) -> Problem {
    let owners = owners.join(", ");
    Problem::usage(format!(
        "the data directory {} belongs to network {owners}: network {network} would see the same identity and files",
        dir.display()
    ))
    .hint(format!(
        "choose a new folder with --data-dir, or use --network {network} without --data-dir and NEBLO_DATA_DIR"
    ))
}

fn explain_ambiguity(running: &[PathBuf]) -> Problem {
    let names: Vec<_> = running.iter().map(|dir| read_network(dir)).collect();
    let options: Vec<_> = names.iter().map(|name| format!("--network {name}")).collect();
    Problem::new(Code::Usage, format!("you run nodes in {} networks: {}", names.len(), names.join(", ")))
        .hint(format!("choose one: {}", options.join(" or ")))
}

/// The name of a running node's network, as recorded in its directory.
pub(super) fn read_network(dir: &Path) -> String {
    let owners = read_owners(dir).unwrap_or_default();
    owners.into_iter().next().unwrap_or_else(|| Config::default().network)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Creates a directory like that of an early version which joined these networks.
    fn early(dir: &Path, networks: &[&str]) {
        let data = DataDir::open(dir).unwrap();
        data.identity().unwrap();
        networks.iter().for_each(|network| data.remember_peer(network, "/ip4/192.0.2.7/tcp/1".parse().unwrap()));
    }

    #[test]
    fn without_a_home_there_is_no_default_data_dir() {
        for dir in [None, Some(PathBuf::from(".local/share/neblo"))] {
            assert!(check_default(dir).unwrap_err().hint.unwrap().contains("--data-dir"));
        }
    }

    #[test]
    fn an_early_folder_goes_on_to_serve_its_networks_and_no_other() {
        let parent = tempfile::tempdir().unwrap();
        let dir = parent.path().join("neblo");
        early(&dir, &["chess", "go"]);
        let data_dirs = DataDirs::Default(dir.clone());
        assert_eq!(find_default_network(&dir).unwrap(), "chess");
        claim(&dir, "go").unwrap();
        for name in ["chess", "go"] {
            assert_eq!(data_dirs.choose_for_node(Some(name)).unwrap(), dir);
            claim(&dir, name).unwrap();
        }
        assert_eq!(data_dirs.choose_for_node(Some("neblo")).unwrap(), parent.path().join("neblo-neblo"));
        assert!(claim(&dir, "neblo").unwrap_err().message.contains("chess, go"));
    }

    #[test]
    fn a_long_name_gets_a_short_folder_unless_it_has_one() {
        let parent = tempfile::tempdir().unwrap();
        let (dir, name) = (parent.path().join("neblo"), "a-".repeat(31));
        let short = name_sibling(&dir, &name);
        assert_eq!(short.file_name().unwrap().len(), "neblo-".len() + MAX_SIBLING_NAME);
        claim(&short, &name).unwrap();
        assert!(is_sibling(&dir, &short) && name_sibling(&dir, &format!("{name}b")) != short);
        let whole = parent.path().join(format!("neblo-{name}b"));
        std::fs::create_dir(&whole).unwrap();
        assert_eq!(name_sibling(&dir, &format!("{name}b")), whole);
    }

    #[test]
    fn the_first_network_has_the_default_folder_and_others_lie_beside_it() {
        let parent = tempfile::tempdir().unwrap();
        let dir = parent.path().join("neblo");
        let data_dirs = DataDirs::Default(dir.clone());
        assert_eq!(data_dirs.choose_for_node(Some("chess")).unwrap(), dir);
        assert_eq!(find_default_network(&dir).unwrap(), "neblo");
        claim(&dir, "chess").unwrap();
        assert_eq!(find_default_network(&dir).unwrap(), "chess");
        assert_eq!(data_dirs.choose_for_node(None).unwrap(), dir);
        let beside = data_dirs.choose_for_node(Some("go")).unwrap();
        assert_eq!(beside, parent.path().join("neblo-go"));
        claim(&beside, "go").unwrap();
        std::fs::create_dir(parent.path().join("neblo-backup")).unwrap();
        assert_eq!(list_dirs(&dir), [dir, beside]);
    }
}
