//! Searches in the catalogue, and asks leaders only if that is partial and the user allows it. Each content becomes one hit.

mod directory;
mod numbered_lists;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use neblo_behaviour::internal::{CatalogueState, HandleExt, LookupEvent};
use neblo_protocol::interface::Hit;
use tokio::sync::mpsc;

use self::numbered_lists::{NumberedHits, NumberedLists};
use super::{context::Context, failure};
use crate::{
    config::Policy,
    formats::{
        codes::{
            follow::FollowLink,
            link::{Inside, Kind},
        },
        metadata::{
            Metadata, media_type_of,
            publisher::{Publisher, Signatures},
            versions::is_version_tag,
        },
        query,
    },
    model::{CommandSearchEvent, FolderState, SearchEvent, SearchHit, SearchRequest, SharedFolder},
    problem::{Code, NextStep, NodeProblem},
    storage::{
        content::Root,
        index::{Finding, Listing, Order},
    },
};

/// Most hits that a leader sends.
const MAX_HITS_OF_LEADER: usize = 256;
/// Time for which a search waits while the catalogue loads, even if it has hits already.
const LOADS_WITHIN: Duration = Duration::from_secs(3);
/// Time for which a search waits while the node catches up, for example after a sleep.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(8);
const MAY_BE_OLD: &str =
    "your node has been away, and has not caught up yet: new files may be missing, so search again in a moment";
const PARTIAL: &str = "cannot search everything: your node has only a part of the list of what is shared, because it is very long or \
                       a leader is silent";

/// The leaders of a search, counted.
#[derive(Clone, Copy, Debug, Default)]
struct LeaderCount {
    answered: u32,
    asked: u32,
}

impl LeaderCount {
    /// Whether all leaders have answered. Under the paper's policy none are counted, so this is always true.
    fn all_answered(self) -> bool {
        self.answered == self.asked
    }
}

/// Hits that the user has seen.
#[derive(Debug, Default)]
struct Found {
    roots: BTreeSet<Root>,
    /// Their number, with files inside folders.
    count: usize,
    /// Where to remember them, if the user sees their numbers.
    numbered: Option<NumberedHits>,
    /// Whether there are more hits than the user wants.
    exceeds_limit: bool,
    /// Whether a leader may have more hits than it sent.
    is_cut: bool,
}

/// The searches of one node. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Search {
    node: Arc<Context>,
    numbered_lists: Arc<NumberedLists>,
}

impl Search {
    pub(super) fn new(node: Arc<Context>) -> Self {
        Self { node, numbered_lists: Arc::default() }
    }

    /// Searches all that is shared. [`SearchEvent`] lists the events.
    pub(crate) async fn search(
        &self,
        request: SearchRequest,
        events: mpsc::Sender<CommandSearchEvent>,
    ) -> Result<(), NodeProblem> {
        let clock = self.node.clock();
        let query = query::parse(&request.query)
            .map_err(|error| NodeProblem::usage(error.to_string()).next(NextStep::ReadQueryHelp))?;
        // Nobody sees a search at home, so one other node is enough.
        if !request.is_typing {
            self.node.check_nodes("search", true).await?;
            let deadline = clock.now() + clamp_window(&request).min(CATCH_UP_TIMEOUT);
            if !self.node.wait_for_current_catalogue(deadline).await {
                let _reader_gone = events.send(SearchEvent::Warning { message: MAY_BE_OLD.to_owned() }.into()).await;
            }
        }
        let began = clock.now();
        let mut found = Found {
            numbered: request.numbered.then(|| self.numbered_lists.begin(request.terminal)),
            ..Found::default()
        };
        let state = self.search_at_home(&query, &request, &events, &mut found).await?;
        // The catalogue counts as one leader.
        let mut leaders = LeaderCount { answered: u32::from(state == CatalogueState::Whole), asked: 1 };
        if state == CatalogueState::Partial && !request.is_typing && !found.exceeds_limit {
            if !self.may_ask_leaders(&request) {
                return Err(NodeProblem::new(Code::Partial, PARTIAL).next(NextStep::AskLeaders));
            }
            self.node.check_nodes("search", request.allow_weak).await?;
            if let Some(message) = self.node.check_anonymity().await? {
                let _reader_gone = events.send(SearchEvent::Warning { message }.into()).await;
            }
            let asked = self.search_at_leaders(&query, &request, &events, &mut found).await;
            leaders = asked.map_err(|problem| self.node.find_cause("search", problem))?;
        } else if state == CatalogueState::Loading && found.count == 0 {
            let silent =
                NodeProblem::new(Code::Unreachable, "cannot search: the list of what is shared has not arrived yet");
            return Err(self.node.find_cause("search", silent.next(NextStep::CheckConnection)));
        }
        let done = SearchEvent::Done {
            hits: found.count,
            more: found.exceeds_limit || found.is_cut,
            answered: leaders.answered,
            asked: leaders.asked,
            milliseconds: u64::try_from(clock.elapsed(began).as_millis()).unwrap_or(u64::MAX),
        };
        let _reader_gone =
            events.send(CommandSearchEvent { is_at_home: state != CatalogueState::Partial, ..done.into() }).await;
        Ok(())
    }

    /// Returns whether leaders may read a query. The search for everything has no word. The paper's policy has no catalogue, and its
    /// user has chosen that.
    fn may_ask_leaders(&self, request: &SearchRequest) -> bool {
        request.ask_leaders || request.query.trim() == "*" || self.node.config().paths.policy == Policy::Paper
    }

    /// Sends the hits in the catalogue to the user. Returns how much of the network it covers.
    async fn search_at_home(
        &self,
        query: &query::Query,
        request: &SearchRequest,
        events: &mpsc::Sender<CommandSearchEvent>,
        found: &mut Found,
    ) -> Result<CatalogueState, NodeProblem> {
        let (catalogue, began) = (&self.node.catalogue, self.node.clock().now());
        let SearchRequest { order, looks_inside, preview, is_typing, .. } = *request;
        let (limit, today, window) = (clamp_limit(request), self.node.today(), clamp_window(request));
        let search = async || {
            let (query, leases, present) =
                (query.clone(), catalogue.leases.clone(), self.node.keepers.borrow().present.clone());
            // The listing's lock keeps the leases as they are, so both describe the same moment.
            let searching = catalogue.read(move |listing| {
                let findings = listing.search(&query, order, limit, looks_inside, today);
                let leases = leases.read();
                let roots = findings.hits.iter().map(|hit| hit.metadata.root);
                let kept: BTreeSet<_> = roots.filter(|root| leases.is_kept_by(root, &present)).collect();
                (findings, kept)
            });
            searching.await
        };
        let mut state = catalogue.wait_until_loaded(began + window.min(LOADS_WITHIN)).await;
        if !is_typing {
            catalogue.wait_until_calm().await;
        }
        let (mut findings, mut kept) = search().await?;
        // The file may be on its way here.
        if findings.hits.is_empty()
            && !is_typing
            && (state == CatalogueState::Loading || catalogue.wait_for_change().await)
        {
            state = catalogue.wait_until_loaded(began + window).await;
            catalogue.wait_until_calm().await;
            (findings, kept) = search().await?;
        }
        found.exceeds_limit = findings.is_cut;
        for finding in findings.hits {
            let (root, is_folder) =
                (finding.metadata.root, finding.file.is_none() && finding.metadata.kind == Kind::Collection);
            let mut event = CommandSearchEvent { is_kept: kept.contains(&root), ..self.record_hit(finding, found) };
            if is_folder && preview > 0 {
                let files = catalogue.read(move |listing| listing.list_files(root)).await?;
                (event.files, event.first_files) = (files.len(), files.into_iter().take(preview).collect());
            }
            if events.send(event).await.is_err() {
                break;
            }
        }
        Ok(state)
    }

    /// Sends the hits of all leaders to the user, unless the catalogue had them.
    async fn search_at_leaders(
        &self,
        query: &query::Query,
        request: &SearchRequest,
        events: &mpsc::Sender<CommandSearchEvent>,
        found: &mut Found,
    ) -> Result<LeaderCount, NodeProblem> {
        let leaders = self.send_hits(query, request, events, found).await?;
        // Leaders know only whole words and their beginnings. Many people type `photo` for `photos`.
        match query.widen().filter(|_| found.count == 0 && leaders.all_answered()) {
            Some(wider) => Ok(self.send_hits(&wider, request, events, found).await.unwrap_or(leaders)),
            None => Ok(leaders),
        }
    }

    /// Counts a hit, and describes it for the user.
    fn record_hit(&self, finding: Finding, found: &mut Found) -> CommandSearchEvent {
        let Finding { metadata, since_day, is_outdated, publisher, file } = finding;
        let mut hit = describe_hit(&metadata, &self.node.config().network);
        let inside = file.map(|(path, size)| {
            let (above, name) =
                path.rsplit_once('/').map_or((String::new(), &*path), |(above, name)| (format!("/{above}"), name));
            (hit.name, hit.size, hit.media_type, hit.collection) = (name.to_owned(), size, media_type_of(name), false);
            hit.link = Inside { folder: metadata.link(&self.node.config().network), path }.to_string();
            hit.tags.clear();
            format!("{}{above}", metadata.name)
        });
        if inside.is_none() {
            found.roots.insert(metadata.root);
        }
        found.count += 1;
        if let Some(numbered) = &found.numbered {
            numbered.lock().push(hit.link.clone());
        }
        let folder = self.describe_folder(&metadata, publisher);
        CommandSearchEvent { since_day, is_outdated, folder, inside, ..SearchEvent::Hit(hit).into() }
    }

    fn describe_folder(&self, metadata: &Metadata, publisher: Publisher) -> Option<SharedFolder> {
        if metadata.kind != Kind::Collection {
            return None;
        }
        let network = &self.node.config().network;
        let follow_link = publisher.signer.map(|key| FollowLink { network: network.clone(), key, is_unlisted: false });
        Some(SharedFolder {
            link: metadata.link(network).to_string(),
            name: metadata.name.clone(),
            size: metadata.size,
            root: hex::encode(metadata.root),
            follow_link: follow_link.map(|link| link.to_string()),
            publisher,
        })
    }

    /// Tells what has become of a folder that a search has found. It asks no leader.
    pub(crate) async fn check_folder(&self, folder: SharedFolder) -> Result<FolderState, NodeProblem> {
        let root = *self.node.parse_target(&folder.link)?.root();
        if self.node.catalogue.state() != CatalogueState::Whole {
            return Ok(FolderState::default());
        }
        let is_listed = !self.node.list_publishers(root).await.is_empty();
        let mut newer = self.node.find_newer(&root, &folder.publisher, false).await;
        if newer.is_some() && is_listed && !self.is_outdated(root).await? {
            newer = None;
        }
        let newer = newer.and_then(|metadata| self.describe_folder(&metadata, folder.publisher));
        Ok(FolderState { is_unshared: !is_listed && !self.node.is_cut_off(), newer })
    }

    async fn is_outdated(&self, root: Root) -> Result<bool, NodeProblem> {
        let today = self.node.today();
        let search = move |listing: &Listing| listing.search(&query::Query::Root(root), Order::Date, 1, false, today);
        Ok(self.node.catalogue.read(search).await?.hits.iter().all(|hit| hit.is_outdated))
    }

    /// The link of a numbered hit.
    pub(crate) fn find_hit(&self, number: usize, terminal: Option<u64>) -> Result<String, NodeProblem> {
        self.numbered_lists.find(number, terminal)
    }

    /// Sends the hits of a query to the user as leaders answer.
    async fn send_hits(
        &self,
        query: &query::Query,
        request: &SearchRequest,
        events: &mpsc::Sender<CommandSearchEvent>,
        found: &mut Found,
    ) -> Result<LeaderCount, NodeProblem> {
        // One extra hit shows whether there are more.
        let wanted = clamp_limit(request).saturating_add(1);
        let leaders = self.send_hits_once(query, wanted, request, events, found).await?;
        // Copies of one file may have taken the places of other files.
        if found.is_cut && !found.exceeds_limit && wanted < MAX_HITS_OF_LEADER {
            let again = self.send_hits_once(query, MAX_HITS_OF_LEADER, request, events, found).await;
            found.is_cut |= !again.is_ok_and(LeaderCount::all_answered);
        }
        Ok(leaders)
    }

    /// Asks each leader for `wanted` hits, and sends those that the user has not seen.
    async fn send_hits_once(
        &self,
        query: &query::Query,
        wanted: usize,
        request: &SearchRequest,
        events: &mpsc::Sender<CommandSearchEvent>,
        found: &mut Found,
    ) -> Result<LeaderCount, NodeProblem> {
        let (limit, window) = (clamp_limit(request), clamp_window(request));
        let encoded = query.encode().map_err(|error| NodeProblem::usage(format!("cannot send this query: {error}")))?;
        let mut lookup =
            self.node.handle().lookup(encoded, u16::try_from(wanted).unwrap_or(u16::MAX), window, request.allow_weak);
        let mut leaders = LeaderCount::default();
        // The registrations that each leader has sent. One that is asked twice sends its hits twice.
        let mut seen = BTreeMap::<_, BTreeSet<u64>>::new();
        while let Some(event) = lookup.next().await {
            let mut hits = match event {
                LookupEvent::Hits { hits, answered, asked } => {
                    leaders = LeaderCount { answered, asked };
                    let new =
                        hits.into_iter().filter(|hit| seen.entry(hit.subgroup).or_default().insert(hit.registration));
                    // Anyone can announce anything. Payloads that are not metadata are ignored.
                    new.filter_map(|hit| Metadata::decode(&hit.payload).ok().map(|it| (hit, it))).collect::<Vec<_>>()
                }
                LookupEvent::Ended { answered, asked } => {
                    leaders = LeaderCount { answered, asked };
                    break;
                }
                LookupEvent::Failed(failure) => return Err(failure::explain("search", &failure)),
                _ => break,
            };
            // A folder that was published again may be there twice.
            let current = list_current(&hits);
            if found.numbered.is_some() {
                // People want to see what is new.
                let age = |hit: &Hit| Metadata::decode_since(&hit.payload).map_or(u32::MAX, |day| u32::MAX - day);
                hits.sort_by_key(|(hit, metadata)| (!current.contains(&metadata.root), age(hit)));
            }
            for (hit, metadata) in hits {
                // Publications of one content become one hit, because the link names only the content.
                if !metadata.is_listed() || found.roots.contains(&metadata.root) {
                    continue;
                }
                if found.count >= limit {
                    found.exceeds_limit = true;
                    break;
                }
                // A day in the future is wrong.
                let since_day = Metadata::decode_since(&hit.payload).filter(|day| *day <= self.node.today());
                let is_outdated = !current.contains(&metadata.root);
                // Another leader may know of a second publisher.
                let finding = Finding { is_outdated, metadata, since_day, publisher: Publisher::default(), file: None };
                if events.send(self.record_hit(finding, found)).await.is_err() {
                    return Ok(leaders);
                }
            }
            let LeaderCount { answered, asked } = leaders;
            let sent = events.send(SearchEvent::Answered { answered, asked }.into()).await;
            if sent.is_err() || found.exceeds_limit {
                break;
            }
        }
        found.is_cut = seen.values().any(|hits| hits.len() >= wanted.min(MAX_HITS_OF_LEADER));
        Ok(leaders)
    }
}

/// Lists the roots of those hits that no other hit of their publisher replaces.
fn list_current(hits: &[(Hit, Metadata)]) -> BTreeSet<Root> {
    let signed: Vec<_> = hits.iter().map(|(hit, it)| (it, Signatures::read(&hit.payload, it))).collect();
    let mut current = BTreeSet::new();
    for (metadata, signatures) in &signed {
        if !signed.iter().any(|(other, proof)| proof.may_replace(signatures) && other.replaces(&metadata.root)) {
            current.insert(metadata.root);
        }
    }
    current
}

fn clamp_limit(request: &SearchRequest) -> usize {
    request.limit.clamp(1, 1000)
}

fn clamp_window(request: &SearchRequest) -> Duration {
    Duration::from_millis(request.timeout_ms.clamp(100, 3_600_000))
}

fn describe_hit(metadata: &Metadata, network: &str) -> SearchHit {
    let mut tags = metadata.tags.clone();
    tags.retain(|key, _| !is_version_tag(key));
    SearchHit {
        name: metadata.name.clone(),
        size: metadata.size,
        media_type: metadata.media_type.clone(),
        collection: metadata.kind == Kind::Collection,
        root: hex::encode(metadata.root),
        link: metadata.link(network).to_string(),
        tags,
    }
}
