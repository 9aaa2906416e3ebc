//! Publishes, finds and fetches files from inside a program.

mod hints;
mod options;
mod path;
#[cfg(test)]
mod tests;
mod waiting;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use neblo_behaviour::Handle;
use tokio::sync::mpsc;

use crate::{
    formats::{codes::link::Target, query},
    frontend::api::{
        CommandSearchEvent, GetEvent, GetRequest, InviteRequest, Publication, PublishEvent, PublishRequest,
        SearchEvent, SearchHit, SearchRequest, UnpublishRequest,
    },
    node::Node,
    problem::{Code, NextStep, NodeProblem, Problem},
    storage::traces::describe_refused,
    tasks,
};

pub use options::Options;

/// Most events that wait for the program.
const EVENTS: usize = 64;
/// Most hits of a search.
const HITS: usize = 100;
/// Time to wait for leaders in a search. They answer within some tens of milliseconds.
const SEARCH_WITHIN: Duration = Duration::from_secs(5);

/// A node in this process that shares files.
///
/// ```no_run
/// # async fn example(code: &str) -> Result<(), neblo_app::Problem> {
/// use neblo_app::Files;
///
/// let node = Files::join_circle("data", code).await?;
/// let link = node.publish("folder").await?;
///
/// // Another program has the link.
/// node.get(&link, "fetched", |done, total| println!("{done} of {total}")).await?;
/// # Ok(())
/// # }
/// ```
///
/// Calls wait until the network is ready, for a minute at most ([`Options::with_deadline`]). Then they fail with a [`Problem`] that says
/// what is missing. The node prints nothing. It logs through `tracing`.
///
/// Dropping `Files` stops the node like a crash. [`leave`](Self::leave) says goodbye first.
#[derive(Debug)]
pub struct Files {
    node: Node,
    handle: Handle,
    allow_weak: bool,
    ask_leaders: bool,
    cleans: bool,
    tells_dates: bool,
    deadline: Duration,
}

impl Files {
    /// Starts a node that returns to `network`, through `peer` or those that it remembers.
    ///
    /// A new folder is in no network yet. Begin with [`found`](Self::found), [`join_circle`](Self::join_circle) or
    /// [`Options::with_open_network`].
    ///
    /// It returns at once and joins in the background. `data` is the folder for the node's identity and database. `peer` is one of the [`addresses`](Self::addresses) of a running node, or an address that `neblo status` shows.
    ///
    /// # Errors
    ///
    /// The folder is new or cannot be used, another node runs on it, or an argument is invalid.
    pub async fn join(data: impl AsRef<Path>, network: &str, peer: Option<&str>) -> Result<Self, Problem> {
        Options::new(data, network).with_peers(peer).join().await
    }

    /// Founds a circle with this title, and starts its first node. If `data` has that circle already, the node resumes.
    ///
    /// Only people with a code from [`invite`](Self::invite) can find and join it.
    ///
    /// # Errors
    ///
    /// The title is invalid, or the folder cannot be used or belongs to another network.
    pub async fn found(data: impl AsRef<Path>, title: &str) -> Result<Self, Problem> {
        Options::new(data, title).found().await
    }

    /// Starts a node that joins the network of a `neblo-join:` code. The same call resumes it later.
    ///
    /// # Errors
    ///
    /// The code is damaged or has the paper's path policy, or the folder cannot be used or belongs to another network. A new folder
    /// refuses the code of an open network: that needs [`Options::with_open_network`].
    pub async fn join_circle(data: impl AsRef<Path>, code: &str) -> Result<Self, Problem> {
        Options::from_code(data, code)?.join().await
    }

    /// Returns a new code for one friend. Anybody who has it can join, so send it privately.
    ///
    /// In a circle, it lets one computer in. This node closes it then, or after two weeks.
    ///
    /// # Errors
    ///
    /// The node has no address, or may not invite.
    pub async fn invite(&self) -> Result<String, Problem> {
        let invited = self.node.service().invite(InviteRequest::default()).await;
        Ok(invited.map_err(hints::word)?.code)
    }

    /// Takes a code back. That removes everybody who came through it, and everybody whom they invited.
    ///
    /// # Errors
    ///
    /// The network is no circle, or this node has not made the code.
    pub async fn remove(&self, code: &str) -> Result<(), Problem> {
        self.node.service().remove_codes(code).await.map(drop).map_err(hints::word)
    }

    /// Publishes a file or folder, and returns its link once others can find it. The node reads the files where they are, so leave them
    /// there. It offers them again after a restart.
    ///
    /// Others get photos, films and documents [without places, names and cameras](Options::with_cleaning), and learn
    /// [no dates](Options::with_dates). Your own files stay as they are.
    ///
    /// Hidden files, keys and passwords stay at home. Dropping the future before it returns publishes nothing. To follow the reading of a
    /// large folder, call [`Service::publish`](crate::node::Service::publish) of the [`node`](Self::node).
    ///
    /// # Errors
    ///
    /// The path cannot be read, or the network is not ready at the deadline. Time for reading does not count.
    ///
    /// A file that reveals something and cannot be cleaned is held back. If its folder has other files, those are published, and the call
    /// fails with [`Code::Partial`]. The message then names the files, and ends with the link.
    pub async fn publish(&self, path: impl AsRef<Path>) -> Result<String, Problem> {
        let request = PublishRequest {
            path: path::to_text(path.as_ref())?,
            allow_weak: self.allow_weak,
            no_clean: !self.cleans,
            dates: self.tells_dates,
            ..PublishRequest::default()
        };
        path::check_exists(self.node.service(), &request.path).await?;
        let began = self.handle.clock().now();
        let mut announced = None;
        self.wait_ready("publish").await?;
        loop {
            match self.publish_once(request.clone(), &mut announced).await {
                Ok(published) => return check_whole(published),
                // Reading a large folder may take longer than the deadline.
                Err(problem) => self.wait_again(problem, announced.unwrap_or(began)).await?,
            }
        }
    }

    /// Tries to publish. `announced` is the time at which the node had first read all files.
    async fn publish_once(
        &self,
        request: PublishRequest,
        announced: &mut Option<Instant>,
    ) -> Result<Publication, NodeProblem> {
        let service = self.node.service().clone();
        let mut published = None;
        follow(
            |events| async move { service.publications.publish(request, events).await },
            |event| match event {
                PublishEvent::Announcing => {
                    announced.get_or_insert_with(|| self.handle.clock().now());
                }
                PublishEvent::Warning { message } => log(&message),
                PublishEvent::Published(publication) => published = Some(publication),
                _ => {}
            },
        )
        .await?;
        published.ok_or_else(|| NodeProblem::failed("publishing ended without a link"))
    }

    /// Stops publishing. The files stay where they are.
    ///
    /// # Errors
    ///
    /// This node does not publish the link.
    pub async fn unpublish(&self, link: &str) -> Result<(), Problem> {
        let request = UnpublishRequest { target: link.to_owned(), later: None };
        self.node.service().publications.unpublish(request).await.map(drop).map_err(hints::word)
    }

    /// Searches the names and tags of everything that the network publishes, and returns up to 100 hits. Each has a link for
    /// [`get`](Self::get).
    ///
    /// A query has words, `"phrases"`, prefixes (`hol*`), `AND`, `OR`, `NOT`, and conditions such as `size:>1MB`, `type:pdf` and
    /// `tag:year=2026`.
    ///
    /// # Errors
    ///
    /// The query is invalid, no leader answers, or the network is not ready at the deadline. An empty result is not an error.
    ///
    /// The words stay on this node. If its catalogue is partial, the search fails with [`Code::Partial`], unless you have allowed
    /// [asking leaders](Options::with_asking_leaders).
    pub async fn search(&self, query: &str) -> Result<Vec<SearchHit>, Problem> {
        query::parse(query).map_err(|error| Problem::usage(error.to_string()))?;
        let request = SearchRequest {
            query: query.to_owned(),
            limit: HITS,
            timeout_ms: waiting::milliseconds(SEARCH_WITHIN),
            allow_weak: self.allow_weak,
            ask_leaders: self.ask_leaders,
            ..SearchRequest::default()
        };
        let began = self.handle.clock().now();
        self.wait_ready("search").await?;
        loop {
            match self.search_once(request.clone()).await {
                Ok(hits) => return Ok(hits),
                Err(problem) => self.wait_again(problem, began).await?,
            }
        }
    }

    async fn search_once(&self, request: SearchRequest) -> Result<Vec<SearchHit>, NodeProblem> {
        let service = self.node.service().clone();
        let mut hits = Vec::new();
        let mut no_leader_answered = false;
        follow(
            |events| async move { service.search.search(request, events).await },
            |found: CommandSearchEvent| match found.event {
                SearchEvent::Warning { message } => log(&message),
                SearchEvent::Hit(hit) => hits.push(hit),
                SearchEvent::Done { answered, asked, .. } => no_leader_answered = answered == 0 && asked > 0,
                _ => {}
            },
        )
        .await?;
        if no_leader_answered && hits.is_empty() {
            return Err(NodeProblem::new(Code::Unreachable, "cannot search: no leader answers"));
        }
        Ok(hits)
    }

    /// Fetches the content of a link and returns its path. `progress` gets the bytes on disk, also those of an
    /// earlier try, and the bytes in all.
    ///
    /// If `to` is a folder, the content keeps its own name in it. Otherwise, the content is written to `to`. The node never replaces files,
    /// and checks all data against the link.
    ///
    /// After an error, the same call fetches the rest. Dropping the future does not stop the download.
    ///
    /// # Errors
    ///
    /// The link is damaged, nobody offers the content, `to` holds other files, or no data comes until the deadline.
    pub async fn get(
        &self,
        link: &str,
        to: impl AsRef<Path>,
        mut progress: impl FnMut(u64, u64),
    ) -> Result<PathBuf, Problem> {
        link.parse::<Target>().map_err(|error| Problem::usage(error.to_string()))?;
        let request = GetRequest {
            target: link.to_owned(),
            output: path::to_text(to.as_ref())?,
            allow_weak: self.allow_weak,
            timeout_ms: Some(waiting::milliseconds(self.deadline)),
            ..GetRequest::default()
        };
        let began = self.handle.clock().now();
        self.wait_ready("fetch").await?;
        loop {
            match self.get_once(request.clone(), &mut progress).await {
                Ok(path) => return Ok(path),
                Err(problem) => self.wait_again(problem, began).await?,
            }
        }
    }

    async fn get_once(&self, request: GetRequest, progress: &mut impl FnMut(u64, u64)) -> Result<PathBuf, NodeProblem> {
        let service = self.node.service().clone();
        let mut fetched = None;
        follow(
            |events| async move { service.downloads.get(request, events).await },
            |event| match event {
                GetEvent::Warning { message } => log(&message),
                GetEvent::Progress { done, total, .. } => progress(done, total),
                GetEvent::Done { path, .. } => fetched = Some(PathBuf::from(path)),
                _ => {}
            },
        )
        .await?;
        fetched.ok_or_else(|| NodeProblem::failed("the download ended without a file"))
    }

    /// Returns the addresses through which others can join. Pass them to [`join`](Self::join) or [`Options::with_peers`]. Public addresses
    /// come first.
    pub fn addresses(&self) -> Vec<String> {
        self.node.net().addresses().iter().map(ToString::to_string).collect()
    }

    /// Returns the protocol's handle. It serves and opens names, asks and answers, with the deadline and anonymity of the [`Options`].
    ///
    /// Do not call its methods `incoming` and `directory`. The node needs these streams for its files and its search index.
    pub fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Returns the node. Its [`Service`](crate::node::Service) has further calls of the program `neblo`.
    /// Those for keepers, following and tokens are private.
    pub fn node(&self) -> &Node {
        &self.node
    }

    /// Leaves the network and stops the node, usually within some seconds.
    ///
    /// It first waits about a minute at most, until keepers have confirmed what was unpublished.
    pub async fn leave(self) {
        self.node.leave().await;
    }
}

/// Returns the link of a publication, unless the node has held some of its files back.
fn check_whole(Publication { link, left_out, .. }: Publication) -> Result<String, Problem> {
    if left_out.is_empty() {
        return Ok(link);
    }
    let held_back: Vec<_> = describe_refused(&left_out).collect();
    let message = format!("partly done: {}; the other files have the link {link}", held_back.join("; "));
    Err(hints::word(NodeProblem::new(Code::Partial, message).next(NextStep::PublishUncleaned)))
}

/// Runs a call of the node and passes its events to `take`. The call is a separate task, so that it can clean up if the caller goes away.
async fn follow<E, W>(call: impl FnOnce(mpsc::Sender<E>) -> W, mut take: impl FnMut(E)) -> Result<(), NodeProblem>
where
    W: Future<Output = Result<(), NodeProblem>> + Send + 'static,
{
    let (sender, mut events) = mpsc::channel(EVENTS);
    let task = tasks::spawn(call(sender));
    while let Some(event) = events.recv().await {
        take(event);
    }
    task.await?
}

/// Logs a warning that the program `neblo` would print.
fn log(message: &str) {
    tracing::warn!(target: "neblo", "{message}");
}
