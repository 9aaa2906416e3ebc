//! Reads and posts for a program.

use std::task::{Poll, ready};
use std::time::SystemTime;

use data_encoding::BASE64;
use futures::{StreamExt, stream::poll_fn};
use neblo_behaviour::topic::{Cursor, Topic, TopicEvent};

use super::{
    program::Program,
    quota::{EventStream, Resource, explain_stop},
};
use crate::{
    model::{
        ListPostsEvent, ListPostsRequest, PostReceipt, PostRequest, ReadEvent, ReadRequest, WithdrawRequest,
        WithdrawalReceipt,
    },
    problem::ProgramProblem,
};

/// Begins the names of the node's own topics, such as `neblo revocations`.
const RESERVED_PREFIX: &str = "neblo ";

pub(super) fn check_topic(name: &str) -> Result<(), ProgramProblem> {
    match name.starts_with(RESERVED_PREFIX) {
        true => {
            Err(ProgramProblem::forbidden(format!("topics that begin with {RESERVED_PREFIX:?} belong to the node")))
        }
        false => Ok(()),
    }
}

impl Program {
    fn open_topic(&self, name: &str, allow_weak: bool) -> Result<Topic, ProgramProblem> {
        check_topic(name)?;
        self.check_grant("use that topic", |grant| grant.topics.iter().any(|topic| topic == name))?;
        Ok(self.choose_handle(allow_weak)?.topic(name)?.for_program(self.id))
    }

    pub(crate) fn read_topic(&self, request: &ReadRequest) -> Result<EventStream<ReadEvent>, ProgramProblem> {
        let cursor = request.cursor.as_deref().map(str::parse).transpose().map_err(ProgramProblem::invalid)?;
        let mut posts = self.open_topic(&request.topic, false)?.read_from(cursor.unwrap_or_default());
        self.watch(poll_fn(move |cx| {
            Poll::Ready(ready!(posts.poll_next_unpin(cx)).map(|event| describe_event(event, posts.cursor())))
        }))
    }

    pub(crate) fn list_posts(&self, request: &ListPostsRequest) -> Result<EventStream<ListPostsEvent>, ProgramProblem> {
        let mut posts = self.open_topic(&request.topic, false)?.read();
        let start = posts.cursor();
        let mut has_ended = false;
        let events = poll_fn(move |cx| {
            while !has_ended {
                let event = match posts.poll_next_unpin(cx) {
                    Poll::Ready(Some(event)) => describe_event(event, posts.cursor()),
                    Poll::Ready(None) => return Poll::Ready(Some(Err(explain_stop()))),
                    // The cursor moves once the node has loaded its saved posts, even if there are none.
                    Poll::Pending if posts.cursor() == start => return Poll::Pending,
                    Poll::Pending => {
                        has_ended = true;
                        return Poll::Ready(Some(Ok(ListPostsEvent::End)));
                    }
                };
                if let Some(ReadEvent::Posted { id, payload, appeared_at, expires_at, cursor }) = event {
                    return Poll::Ready(Some(Ok(ListPostsEvent::Posted {
                        id,
                        payload,
                        appeared_at,
                        expires_at,
                        cursor,
                    })));
                }
            }
            Poll::Ready(None)
        });
        Ok(self.quota.take(Resource::Watch)?.run_stream(events, ()))
    }

    pub(crate) async fn post(&self, request: PostRequest) -> Result<PostReceipt, ProgramProblem> {
        let topic = self.open_topic(&request.topic, request.allow_weak)?;
        let payload = BASE64.decode(request.payload.as_bytes());
        let payload =
            payload.map_err(|error| ProgramProblem::invalid(format!("the payload is not in Base64: {error}")))?;
        let posting = async { if request.later { topic.post_later(payload).await } else { topic.post(payload).await } };
        let receipt = self.quota.take(Resource::Post)?.run(posting).await??;
        Ok(PostReceipt {
            id: receipt.id().to_string(),
            withdrawal_token: receipt.token().to_string(),
            appears_at: to_seconds(receipt.appears_at()),
            expires_at: to_seconds(receipt.expires_at()),
            has_second_copy: receipt.has_second_copy(),
        })
    }

    pub(crate) async fn withdraw(&self, request: WithdrawRequest) -> Result<WithdrawalReceipt, ProgramProblem> {
        let topic = self.open_topic(&request.topic, request.allow_weak)?;
        let token = request.withdrawal_token.parse().map_err(ProgramProblem::invalid)?;
        let withdrawing = async {
            match request.later {
                true => topic.withdraw_later(&token).await.map(to_seconds),
                false => topic.withdraw(&token).await.map(|()| self.environment.handle.clock().unix_seconds()),
            }
        };
        Ok(WithdrawalReceipt { disappears_at: self.quota.take(Resource::Post)?.run(withdrawing).await?? })
    }
}

fn describe_event(event: TopicEvent, cursor: Cursor) -> Option<ReadEvent> {
    let cursor = cursor.to_string();
    match event {
        TopicEvent::Posted(post) => Some(ReadEvent::Posted {
            id: post.id().to_string(),
            payload: BASE64.encode(post.payload()),
            appeared_at: to_seconds(post.appeared_at()),
            expires_at: to_seconds(post.expires_at()),
            cursor,
        }),
        TopicEvent::Withdrawn(id) => Some(ReadEvent::Withdrawn { id: id.to_string(), cursor }),
        TopicEvent::CaughtUp => Some(ReadEvent::CaughtUp { cursor }),
        _ => None,
    }
}

fn to_seconds(time: SystemTime) -> u64 {
    time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs()
}
