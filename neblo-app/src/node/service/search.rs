//! Searches: sends hits as leaders answer, one for each content.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt;
use neblo_behaviour::{protocol::interface::Hit, swarm::LookupEvent};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::{Service, failure, tunnels::exposures};
use crate::{
    api::{CommandSearchEvent, CommandSearchRequest, SearchEvent, SearchHit, SearchRequest},
    codes::link::{Kind, Link},
    content::Root,
    metadata::{Metadata, versions::is_version_tag},
    problem::{Code, Problem},
    query,
};

/// Most hits that a leader sends.
const MAX_HITS_OF_LEADER: usize = 256;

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

/// The hits of the last search whose user saw numbers, in that order. They are only in memory, because a disk would tell
/// what somebody looked for.
#[derive(Debug, Default)]
pub(super) struct LastSearch(Mutex<Option<NumberedHits>>);

type NumberedHits = Arc<Mutex<Vec<Link>>>;

impl LastSearch {
    /// Begins a new search, whose hits replace those of the last one.
    fn begin(&self) -> NumberedHits {
        self.0.lock().insert(NumberedHits::default()).clone()
    }

    fn find(&self, number: usize) -> Result<Link, Problem> {
        let refuse = |why: String| Err(Problem::new(Code::NotFound, why).hint("search again: neblo search"));
        let Some(hits) = self.0.lock().clone() else {
            return refuse(format!("nothing has the number {number}: nobody has searched since this node started"));
        };
        let hits = hits.lock();
        match (number.checked_sub(1).and_then(|place| hits.get(place)), hits.len()) {
            (Some(link), _) => Ok(link.clone()),
            (None, 0) => refuse(format!("nothing has the number {number}: the last search found nothing")),
            (None, count) => refuse(format!("nothing has the number {number}: the last search found {count}")),
        }
    }
}

/// Hits that the user has seen.
#[derive(Debug, Default)]
struct Found {
    roots: BTreeSet<Root>,
    /// Where to remember them, if the user sees their numbers.
    numbered: Option<NumberedHits>,
    /// Whether there are more hits than the user wants.
    exceeds_limit: bool,
    /// Whether a leader may have more hits than it sent.
    is_cut: bool,
}

impl Service {
    /// Searches all leaders. [`SearchEvent`] lists the events.
    pub async fn search(&self, request: SearchRequest, events: mpsc::Sender<SearchEvent>) -> Result<(), Problem> {
        let (sender, mut found) = mpsc::channel::<CommandSearchEvent>(1);
        let forward = async {
            // Ends the search if the reader is gone.
            while let Some(found) = found.recv().await
                && events.send(found.event).await.is_ok()
            {}
            drop(found);
        };
        futures::join!(self.search_for_command(request.into(), sender), forward).0
    }

    /// The same for a command.
    pub(crate) async fn search_for_command(
        &self,
        request: CommandSearchRequest,
        events: mpsc::Sender<CommandSearchEvent>,
    ) -> Result<(), Problem> {
        let CommandSearchRequest { request, numbered } = request;
        let query = query::parse(&request.query)
            .map_err(|error| Problem::usage(error.to_string()).hint("`neblo search --help` explains queries"))?;
        self.check_nodes("search", request.allow_weak).await?;
        if let Some(message) = self.check_anonymity().await? {
            let _reader_gone = events.send(SearchEvent::Warning { message }.into()).await;
        }
        let began = Instant::now();
        let mut found = Found { numbered: numbered.then(|| self.0.last_search.begin()), ..Found::default() };
        let asked = self.send_hits(&query, &request, &events, &mut found).await;
        let mut leaders = asked.map_err(|problem| self.find_cause("search", problem))?;
        // Many people type the beginning of a word, or `photo` for `photos`.
        if found.roots.is_empty()
            && leaders.all_answered()
            && let Some(wider) = query.widen()
            && let Ok(count) = self.send_hits(&wider, &request, &events, &mut found).await
        {
            leaders = count;
        }
        let done = SearchEvent::Done {
            hits: found.roots.len(),
            more: found.exceeds_limit || found.is_cut,
            answered: leaders.answered,
            asked: leaders.asked,
            milliseconds: u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX),
        };
        let _reader_gone = events.send(done.into()).await;
        Ok(())
    }

    /// The link of a numbered hit.
    pub(crate) fn find_hit(&self, number: usize) -> Result<Link, Problem> {
        self.0.last_search.find(number)
    }

    /// Sends the hits of a query to the user as leaders answer.
    async fn send_hits(
        &self,
        query: &query::Query,
        request: &SearchRequest,
        events: &mpsc::Sender<CommandSearchEvent>,
        found: &mut Found,
    ) -> Result<LeaderCount, Problem> {
        // One extra hit shows whether there are more.
        let wanted = request.limit.clamp(1, 1000).saturating_add(1);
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
    ) -> Result<LeaderCount, Problem> {
        let limit = request.limit.clamp(1, 1000);
        let window = Duration::from_millis(request.timeout_ms.clamp(100, 3_600_000));
        let encoded = query.encode().map_err(|error| Problem::usage(format!("cannot send this query: {error}")))?;
        let mut lookup =
            self.handle().lookup(encoded, u16::try_from(wanted).unwrap_or(u16::MAX), window, request.allow_weak);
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
            let name_earlier = |it: &Metadata| it.earlier().map(|root| (it.name.clone(), root)).collect::<Vec<_>>();
            let outdated: BTreeSet<_> = hits.iter().flat_map(|(_, metadata)| name_earlier(metadata)).collect();
            let is_outdated = |it: &Metadata| outdated.contains(&(it.name.clone(), it.root));
            if found.numbered.is_some() {
                // People want to see what is new.
                let age = |hit: &Hit| Metadata::decode_since(&hit.payload).map_or(u32::MAX, |day| u32::MAX - day);
                hits.sort_by_key(|(hit, metadata)| (is_outdated(metadata), age(hit)));
            }
            for (hit, metadata) in hits {
                // Publications of one content become one hit, because the link names only the content.
                let is_file = metadata.media_type != exposures::MEDIA_TYPE && !metadata.is_changed();
                if !is_file || found.roots.contains(&metadata.root) {
                    continue;
                }
                if found.roots.len() >= limit {
                    found.exceeds_limit = true;
                    break;
                }
                found.roots.insert(metadata.root);
                if let Some(numbered) = &found.numbered {
                    numbered.lock().push(metadata.link(&self.config().network));
                }
                let event = SearchEvent::Hit(describe_hit(&metadata, &self.config().network));
                // A day in the future is wrong.
                let is_outdated = is_outdated(&metadata);
                let since_day = Metadata::decode_since(&hit.payload).filter(|day| *day <= self.today());
                if events.send(CommandSearchEvent { event, since_day, is_outdated }).await.is_err() {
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
