//! Publishes listeners with a description, and searches them.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::StreamExt;
use neblo_protocol::interface::Failure;

use super::{Hit, Hits, ListenOptions, Listener};
use crate::swarm::catalogue::RowFilter;
use crate::swarm::handle::Namespace;
use crate::swarm::{Handle, LookupEvent};

/// Time limit for the leaders' answers. The paper's paths need some seconds.
const WINDOW: Duration = Duration::from_secs(5);
/// Hits requested from each leader. It is as many as leaders send.
const LIMIT: u16 = 256;

/// # Publish, search and download
///
/// A publication is a listener with a description. A search returns hits, and [`dial`](Self::dial) takes one.
///
/// ```
/// use futures::{AsyncReadExt, AsyncWriteExt};
///
/// # neblo_testing::run(async |net| -> std::io::Result<()> {
/// # let nodes = net.start_nodes(4).await;
/// # let (ann, ben) = (nodes[0].handle(), nodes[1].handle());
/// let mut listener = ann.offer("recipes", "Apple pie").await?;
///
/// let hits = ben.search("recipes", "apple").await?;
/// let mut download = ben.dial(&hits[0]).await?.open_stream().await?;
///
/// listener.accept_stream().await?.write_all(b"Take six apples").await?;
/// let mut recipe = String::new();
/// download.read_to_string(&mut recipe).await?;
/// assert_eq!(recipe, "Take six apples");
/// # Ok(()) }).unwrap();
/// ```
impl Handle {
    /// Publishes a description, and returns its listener once others can find it. `name` is your program's, and keeps its publications
    /// apart from those of others. Every member can read both.
    ///
    /// The node renews the publication while the listener lives, and [pauses](super::Pause) it below four people. Its
    /// [address](Listener::address) follows from name, description and the node's identity, so it stays the same after a restart.
    /// Two addresses do not show that they belong to one node. The leader sees that, because both come over one path.
    ///
    /// Without its listener, a circle lists it for another week or two, unless you [withdraw](Listener::withdraw) it. An open network
    /// drops it with its listener.
    ///
    /// A node holds up to 100,000 listeners. Each call takes a round trip to the leader, so run many at once. For options, pass
    /// [`ListenOptions::with_description`] to [`listen_with`](Self::listen_with).
    ///
    /// # Errors
    ///
    /// - [`Invalid`](Failure::Invalid): this node offers that already, or a text has a control character, such as a line break. A name
    ///   has 1 to 255 bytes, and a description at most [`MAX_DESCRIPTION`](super::MAX_DESCRIPTION).
    /// - [`LimitReached`](Failure::LimitReached): the node has 100,000 listeners, or the leader has no room.
    /// - All failures of [`ready`](Self::ready), if the network is not ready before the deadline.
    #[doc(alias("publish", "announce"))]
    pub async fn offer(&self, name: &str, description: &str) -> Result<Listener, Failure> {
        self.listen_with(name, ListenOptions::default().with_description(description)).await
    }

    /// Returns the publications of the program `name` whose description contains all these words, ignoring case. Without a word, it
    /// returns all. They are sorted by description, and include this node's own.
    ///
    /// It waits until the node's [catalogue](Self::catalogue) has loaded, and searches that. So no word leaves the node, and it needs only
    /// one other member online.
    ///
    /// A hit's publisher may be off, and [`dial`](Self::dial) then fails as [`NotFound`](Failure::NotFound). Each publisher of a
    /// description has a hit of its own, so dial the next one.
    ///
    /// # Errors
    ///
    /// - [`Invalid`](Failure::Invalid): no program can have this name.
    /// - [`PartialCatalogue`](Failure::PartialCatalogue): the network lists more than a node holds. You may
    ///   [ask the leaders](Self::with_asking_leaders).
    /// - [`TooFew`](Failure::TooFew): the node was alone until the deadline.
    /// - All failures of [`ready`](Self::ready), if the catalogue has not loaded before the deadline.
    #[doc(alias("find", "lookup"))]
    pub async fn search(&self, name: &str, words: &str) -> Result<Vec<Hit>, Failure> {
        let query = Query::new(name, words)?;
        if self.shared.has_catalogue {
            self.wait_for_present_catalogue().await?;
        } else {
            self.ready().await?;
        }
        let mut lookup = self.search_rows(query.namespace.to_query(), LIMIT, WINDOW, query.to_filter());
        let mut found = BTreeSet::new();
        while let Some(event) = lookup.next().await {
            match event {
                LookupEvent::Hits { hits, .. } => {
                    // A leader sends all rows of the program.
                    let matching = hits.iter().filter(|row| query.matches(&row.payload));
                    found.extend(matching.filter_map(|row| Hit::read(row, &query.namespace)));
                }
                LookupEvent::Ended { answered: 0, .. } if found.is_empty() => return Err(Failure::TimedOut),
                LookupEvent::Ended { .. } => break,
                LookupEvent::Failed(failure) => return Err(failure),
            }
        }
        Ok(found.into_iter().collect())
    }

    /// Watches all publications of the program `name`: first those that the node has already, and then each change. A slow reader
    /// loses nothing.
    ///
    /// The *catalogue* is the node's own copy of all that is listed. It holds about 100,000 rows, in 40 MB at most. Beyond that, it is
    /// *partial*, and publications may be missing here.
    ///
    /// Every node loads it as it joins, so nobody sees whether a program uses it.
    ///
    /// # Errors
    ///
    /// - [`Invalid`](Failure::Invalid): no program can have this name.
    /// - [`NoCatalogue`](Failure::NoCatalogue): the network has the paper's paths.
    pub fn catalogue(&self, name: &str) -> Result<Hits, Failure> {
        let namespace = Namespace::new(name)?;
        if !self.shared.has_catalogue {
            return Err(Failure::NoCatalogue);
        }
        Ok(Hits::new(namespace, self.follow_rows()))
    }
}

#[derive(Clone)]
struct Query {
    namespace: Namespace,
    /// In lower case.
    words: Vec<String>,
}

impl Query {
    fn new(name: &str, words: &str) -> Result<Self, Failure> {
        Ok(Self { namespace: Namespace::new(name)?, words: words.split_whitespace().map(str::to_lowercase).collect() })
    }

    fn to_filter(&self) -> RowFilter {
        let query = self.clone();
        RowFilter::new(move |row| query.matches(&row.payload)).with_words(&self.words)
    }

    fn matches(&self, payload: &[u8]) -> bool {
        let Some(description) = self.namespace.read_description(payload) else { return false };
        let description = description.to_lowercase();
        self.words.iter().all(|word| description.contains(word.as_str()))
    }
}
