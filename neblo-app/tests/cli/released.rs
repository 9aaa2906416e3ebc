//! Programs written for versions 0.1 and 0.2 still compile and work.
#![allow(deprecated)]

use std::{fs, ops::ControlFlow, path::Path, sync::Arc};

use neblo_app::api::{GetEvent, GetRequest, PublishEvent, PublishRequest};
use neblo_app::config::{Config, Overrides, Paths, Policy};
use neblo_app::content::{Content, ContentError, Outboards, PartFile, Root, SourceFile, hash_file};
use neblo_app::invitation::{Invitation, InvitedPeer};
use neblo_app::node::{DataDir, Node, Remembered};
use neblo_app::output::Output;
use neblo_app::problem::Problem;
use neblo_app::transfer::{Catalogue, FetchOptions, Fetcher, NoMoreSources, ServeOptions, Sources, fetch_bytes, serve};
use tokio::{io::DuplexStream, sync::mpsc};
use tokio_util::compat::{Compat, TokioAsyncReadCompatExt};
use tokio_util::sync::CancellationToken;

/// Publishes one file.
struct Shelf(Arc<SourceFile>);

impl Catalogue for Shelf {
    fn open(&self, root: &Root) -> Option<Result<Arc<dyn Content>, ContentError>> {
        let source: Arc<dyn Content> = self.0.clone();
        (source.root() == *root).then_some(Ok(source))
    }
}

/// Opens streams to the shelf.
struct Publisher(Arc<Shelf>);

impl Sources for Publisher {
    type Stream = Compat<DuplexStream>;

    async fn open(&mut self) -> Result<Self::Stream, NoMoreSources> {
        let (here, there) = tokio::io::duplex(64 * 1024);
        tokio::spawn(serve(there.compat(), self.0.clone(), ServeOptions::default()));
        Ok(here.compat())
    }
}

#[tokio::test]
async fn a_program_transfers_files_over_its_own_streams() {
    let dir = tempfile::tempdir().unwrap();
    let outboards = Outboards::open(dir.path()).unwrap();
    // Since version 0.2, short files have no stored hash tree.
    for len in [0, 100_000, 3_000_000] {
        let path = dir.path().join(format!("source {len}"));
        fs::write(&path, vec![7; len]).unwrap();
        let hashed = hash_file(&path, &outboards, &mut |_| ControlFlow::Continue(())).unwrap();
        let outboard = outboards.path(&hashed.root);
        let source = SourceFile::open(&path, &hashed.root, hashed.fingerprint, &outboard).unwrap();
        source.check_unchanged().unwrap();

        let target = dir.path().join(format!("target {len}"));
        let part = Arc::new(PartFile::open(&target, hashed.root, hashed.len, false).unwrap());
        let publisher = Publisher(Arc::new(Shelf(Arc::new(source))));
        let mut fetcher = Fetcher::new(publisher, FetchOptions::default());
        let cancel = CancellationToken::new();
        fetcher.fetch(part.clone(), &cancel, &mut |_| {}).await.unwrap();
        let bytes: Vec<u8> = fetch_bytes(&mut fetcher, hashed.root, hashed.len, len, &cancel).await.unwrap();
        assert_eq!(bytes, vec![7; len]);
        fetcher.finish().await;
        part.finish(false).unwrap();
        assert_eq!(fs::read(&target).unwrap(), vec![7; len]);
    }
}

/// Publishes a file and downloads another one. This needs a network, so the test below only compiles it.
async fn exchange(data: &Path, file: String, target: String) -> Result<Vec<String>, Problem> {
    let config = Config::load(data, Overrides { network: Some("chess".into()), ..Overrides::default() })?;
    let mut node = Node::start(DataDir::open(data)?, config).await?;
    let _joining = node.join(Output::new(true));
    let (published, mut publishing) = mpsc::channel(1000);
    let request = PublishRequest { path: file, name: None, tags: vec![], allow_weak: false };
    node.service().publish(request, published).await?;
    let (fetched, mut fetching) = mpsc::channel(1000);
    let request = GetRequest { target, output: "fetched".into(), overwrite: false, allow_weak: false };
    node.service().get(request, fetched).await?;
    let mut done = Vec::new();
    while let Some(event) = publishing.recv().await {
        if let PublishEvent::Published(publication) = event {
            done.push(publication.link);
        }
    }
    while let Some(event) = fetching.recv().await {
        if let GetEvent::Done { path, .. } = event {
            done.push(path);
        }
    }
    node.leave().await;
    Ok(done)
}

#[test]
fn a_program_configures_its_own_node() {
    let paths = Paths { policy: Policy::Paper, ttl: 5, ..Paths::default() };
    let config = Config { network: "chess".into(), paths, ..Config::default() };
    config.check().unwrap();
    assert!(config.paths.policy().is_paper());
    let _compiles = exchange;
}

/// A program for version 0.2 writes and reads invitations.
#[test]
fn an_invitation_has_the_fields_of_version_0_2() {
    let id = "12D3KooWD3eckifWpRn9wQpMG9R9hX3sD158z7EqHWmweQAJU5SA".parse().unwrap();
    let peer = InvitedPeer { id, addresses: vec!["/ip4/192.0.2.7/tcp/4001".parse().unwrap()] };
    let (network, policy) = ("chess".to_owned(), Policy::Hardened);
    let invitation = Invitation { network, join_cost: 20, policy, subgroup_size: 75, peers: vec![peer] };
    assert_eq!(invitation.to_string().parse(), Ok(invitation));
}

#[test]
fn a_store_and_its_options_outlive_a_panic() {
    let folder = tempfile::tempdir().unwrap();
    let (data, options) = (DataDir::open(folder.path()).unwrap(), (FetchOptions::default(), ServeOptions::default()));
    let caught = std::panic::catch_unwind(|| std::panic::resume_unwind(Box::new(format!("{data:?} {options:?}"))));
    assert!(caught.is_err() && data.store().publications().unwrap().is_empty());
}

#[test]
fn a_program_replaces_what_a_node_remembers() {
    let folder = tempfile::tempdir().unwrap();
    let (data, ports) = (DataDir::open(folder.path()).unwrap(), [("tcp".to_owned(), 7)].into());
    data.remember(|remembered| *remembered = Remembered { ports, ..Remembered::default() });
    assert_eq!(data.remembered().ports["tcp"], 7);
}
