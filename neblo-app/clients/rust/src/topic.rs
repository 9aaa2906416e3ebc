//! Posts to everybody in the circle, without a name or address on the post.

use std::fmt;
use std::time::{Duration, SystemTime};

use data_encoding::BASE64;
use serde_json::{Value, json};

use crate::error::Error;
use crate::http::{Api, read_field};
use crate::subscription::Subscription;

/// A named topic. Any member can read it, and sees who is online when a post appears.
#[derive(Clone, Debug)]
pub struct Topic {
    pub(crate) api: Api,
    pub(crate) name: String,
    pub(crate) allow_weak: bool,
}

impl Topic {
    /// Posts up to 8 KiB, and returns once two computers have the post. It stays for 30 days.
    ///
    /// After a failure, the post may still appear. Call again with the same payload, from this process or with the same token.
    /// It doubles only if you have dropped the call, or your node has died, just as the receipt left.
    pub async fn post(&self, payload: impl AsRef<[u8]>) -> Result<Receipt, Error> {
        self.send_post(payload.as_ref(), false).await
    }

    /// Hands a post to a holder, such as a keeper. It appears with the next batch. The holder sees who is online now.
    pub async fn post_later(&self, payload: impl AsRef<[u8]>) -> Result<Receipt, Error> {
        self.send_post(payload.as_ref(), true).await
    }

    /// Withdraws a post at once, with the token of its [`Receipt`].
    pub async fn withdraw(&self, withdrawal_token: &str) -> Result<(), Error> {
        self.send_withdrawal(withdrawal_token, false).await.map(drop)
    }

    /// Withdraws a post with the next batch, and returns the time of that.
    pub async fn withdraw_later(&self, withdrawal_token: &str) -> Result<SystemTime, Error> {
        self.send_withdrawal(withdrawal_token, true).await
    }

    /// Returns the posts that the node has now. It waits for no other member, so the newest may be missing.
    pub async fn list_posts(&self) -> Result<Vec<Post>, Error> {
        let mut events = self.api.open_events("/v1/topics/list", &json!({ "topic": self.name })).await?;
        let mut posts = Vec::new();
        loop {
            let event = events.next().await?;
            match event["event"].as_str() {
                Some("posted") => posts.push(read_post(&event)?),
                Some("end") => return Ok(posts),
                _ => {}
            }
        }
    }

    /// Reads the topic: first what the node has, and then what comes. Reading sends nothing to other members.
    pub fn read(&self) -> Posts {
        Posts(Subscription::new(&self.api, "/v1/topics/read", json!({ "topic": self.name })))
    }

    /// Reads on from the [cursor](Posts::cursor) of an earlier reader.
    pub fn read_from(&self, cursor: &str) -> Posts {
        let mut posts = self.read();
        posts.0.request["cursor"] = cursor.into();
        posts
    }

    async fn send_post(&self, payload: &[u8], later: bool) -> Result<Receipt, Error> {
        let payload = BASE64.encode(payload);
        let request = json!({ "topic": self.name, "payload": payload, "later": later, "allow_weak": self.allow_weak });
        let answer = self.api.call("/v1/topics/post", &request).await?;
        Ok(Receipt {
            id: read_field(&answer, "id")?,
            withdrawal_token: read_field(&answer, "withdrawal_token")?,
            appears_at: read_time(&answer, "appears_at")?,
            expires_at: read_time(&answer, "expires_at")?,
            has_second_copy: read_field(&answer, "has_second_copy")?,
        })
    }

    async fn send_withdrawal(&self, token: &str, later: bool) -> Result<SystemTime, Error> {
        let request =
            json!({ "topic": self.name, "withdrawal_token": token, "later": later, "allow_weak": self.allow_weak });
        read_time(&self.api.call("/v1/topics/withdraw", &request).await?, "disappears_at")
    }
}

fn read_post(event: &Value) -> Result<Post, Error> {
    Ok(Post {
        id: read_field(event, "id")?,
        payload: BASE64.decode(read_field::<String>(event, "payload")?.as_bytes()).map_err(Error::malformed)?,
        appeared_at: read_time(event, "appeared_at")?,
        expires_at: read_time(event, "expires_at")?,
    })
}

fn read_time(object: &Value, name: &str) -> Result<SystemTime, Error> {
    let time = SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(read_field(object, name)?));
    time.ok_or_else(|| Error::malformed("a time is out of range"))
}

/// Says that the circle has a post.
#[derive(Clone)]
#[non_exhaustive]
pub struct Receipt {
    /// The id of the post.
    pub id: String,
    /// Withdraws the post. **It proves who wrote it,** so keep it secret.
    pub withdrawal_token: String,
    /// When the post appears.
    pub appears_at: SystemTime,
    /// When members delete it.
    pub expires_at: SystemTime,
    /// False only if your node is the only holder online, and you have posted for later.
    pub has_second_copy: bool,
}

impl fmt::Debug for Receipt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Receipt").finish_non_exhaustive()
    }
}

/// A post, as its readers get it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Post {
    /// It is the same at all members, and says nothing about the author.
    pub id: String,
    /// Its bytes. Any member may have written them.
    pub payload: Vec<u8>,
    /// When it appeared.
    pub appeared_at: SystemTime,
    /// When members delete it.
    pub expires_at: SystemTime,
}

/// A change of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TopicEvent {
    /// A post has appeared.
    Posted(Post),
    /// Its author has withdrawn the post with this id.
    Withdrawn(String),
    /// The reader has had all that the members online had when the node met them. It comes again after each time that the node was behind.
    CaughtUp,
}

/// The events of one topic. It waits while the node is off. After a crash of the node, it may yield the last posts again.
#[derive(Debug)]
pub struct Posts(Subscription);

impl Posts {
    /// Waits for the next event. Dropping the future loses none.
    pub async fn next(&mut self) -> Result<TopicEvent, Error> {
        loop {
            let Some(event) = self.0.next().await? else { continue };
            let decoded = match event["event"].as_str() {
                Some("posted") => TopicEvent::Posted(read_post(&event)?),
                Some("withdrawn") => TopicEvent::Withdrawn(read_field(&event, "id")?),
                Some("caught_up") => TopicEvent::CaughtUp,
                _ => continue,
            };
            self.0.request["cursor"] = event["cursor"].clone();
            return Ok(decoded);
        }
    }

    /// Returns the place behind the last event, for [`Topic::read_from`]. Save it after you have handled that.
    pub fn cursor(&self) -> Option<&str> {
        self.0.request["cursor"].as_str()
    }
}
