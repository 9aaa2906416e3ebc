//! The calls by which the page copies, previews and publishes what its user has dropped or chosen.

use std::path::PathBuf;

use axum::{
    Json,
    body::{Body, Bytes},
    extract::{Path, Query, Request, State},
    http::header::CONTENT_TYPE,
};
use futures::{StreamExt, stream};
use multer::{Constraints, Multipart, SizeLimit};
use serde::Serialize;

use super::{
    DraftFile, DraftOrder, Namesakes, NewDraft, Preview, PublishEvent, PublishRequest, PublishedDraft, SmallDraft,
    hints::ApiProblem,
    requests::{OptionalJson, read_query},
    responses::{Answer, ErrorResponse, Events, stream_events, stream_worded_events},
};
use crate::{
    node::Service,
    problem::{NodeProblem, remove_terminal_advice},
};

/// Most bytes of the small files in one request.
const MAX_BATCH: u64 = 16 << 20;
/// Small drafts of one request that are written and read side by side.
const COPIES_AT_ONCE: usize = 4;
/// Drafts of one request that are published side by side. They share their syncs.
const ORDERS_AT_ONCE: usize = 64;

/// The end of one of several drafts in a request. It has a result or an error.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "{T}Outcome"))]
pub(super) struct Outcome<T> {
    /// The draft's place in the request, from 0.
    index: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    result: Option<T>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<ApiProblem>,
}

impl<T> Outcome<T> {
    fn new(index: usize, ended: Result<T, NodeProblem>) -> Self {
        match ended {
            Ok(result) => Self { index, result: Some(result), error: None },
            Err(problem) => Self { index, result: None, error: Some(problem.into()) },
        }
    }
}

pub(super) async fn begin_draft(State(service): State<Service>, Json(request): Json<NewDraft>) -> Answer<u32> {
    Ok(Json(service.publications.begin_draft(&request.name).await?))
}

pub(super) async fn list_namesakes(
    State(service): State<Service>,
    Path(draft): Path<u32>,
    Json(album): Json<String>,
) -> Answer<Namesakes> {
    Ok(Json(service.publications.list_namesakes(draft, &album).await?))
}

pub(super) async fn add_to_draft(
    State(service): State<Service>,
    Path(draft): Path<u32>,
    Query(file): Query<DraftFile>,
    body: Body,
) -> Answer<()> {
    Ok(Json(service.publications.add_to_draft(draft, file, body.into_data_stream()).await?))
}

pub(super) async fn preview_draft(State(service): State<Service>, Path(draft): Path<u32>) -> Answer<Preview> {
    Ok(word_preview(service.publications.preview_draft(draft).await?))
}

pub(super) async fn add_all_to_draft(
    State(service): State<Service>,
    Path(draft): Path<u32>,
    request: Request,
) -> Answer<()> {
    let files = read_files(request).await?;
    Ok(Json(service.publications.add_all_to_draft(draft, files).await?))
}

pub(super) async fn make_small_drafts(
    State(service): State<Service>,
    request: Request,
) -> Result<Events<Outcome<SmallDraft>>, ErrorResponse> {
    let files = read_files(request).await?;
    Ok(stream_events(|outcomes| async move {
        let (publications, outcomes) = (&service.publications, &outcomes);
        let making = stream::iter(files).enumerate().for_each_concurrent(COPIES_AT_ONCE, |(index, file)| async move {
            // The page discards only the drafts whose numbers it has got.
            if outcomes.is_closed() {
                return;
            }
            let mut made = publications.make_small_draft(file.0, file.1).await;
            made.iter_mut().flat_map(|made| &mut made.preview.warnings).for_each(remove_terminal_advice);
            if let Err(unsent) = outcomes.send(Outcome::new(index, made)).await
                && let Some(made) = unsent.0.result
            {
                publications.discard_draft(made.draft).await;
            }
        });
        making.await;
        Ok(())
    }))
}

/// Reads a form whose parts are named like the query of a single file.
async fn read_files(request: Request) -> Result<Vec<(DraftFile, Bytes)>, NodeProblem> {
    let refuse = |error: &dyn std::fmt::Display| NodeProblem::usage(format!("cannot read the files: {error}"));
    let media_type = request.headers().get(CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let boundary = multer::parse_boundary(media_type).map_err(|error| refuse(&error))?;
    let limit = Constraints::new().size_limit(SizeLimit::new().whole_stream(MAX_BATCH));
    let (mut parts, mut files) =
        (Multipart::with_constraints(request.into_body().into_data_stream(), boundary, limit), Vec::new());
    while let Some(part) = parts.next_field().await.map_err(|error| refuse(&error))? {
        let address = format!("/?{}", part.name().unwrap_or_default()).parse().map_err(|error| refuse(&error))?;
        let file: DraftFile = read_query(&address)?;
        files.push((file, part.bytes().await.map_err(|error| refuse(&error))?));
    }
    Ok(files)
}

pub(super) async fn preview_path(State(service): State<Service>, Json(path): Json<PathBuf>) -> Answer<Preview> {
    Ok(word_preview(service.publications.preview_path(path).await?))
}

fn word_preview(mut preview: Preview) -> Json<Preview> {
    preview.warnings.iter_mut().for_each(remove_terminal_advice);
    Json(preview)
}

/// Leaves the options of commands out of a warning.
pub(super) fn word_event(event: &mut PublishEvent) {
    if let PublishEvent::Warning { message } = event {
        remove_terminal_advice(message);
    }
}

pub(super) async fn publish_draft(
    State(service): State<Service>,
    Path(draft): Path<u32>,
    options: OptionalJson<PublishRequest>,
) -> Events<PublishEvent> {
    stream_worded_events(word_event, |events| async move {
        service.publications.publish_draft(draft, options.0, events).await
    })
}

pub(super) async fn publish_drafts(
    State(service): State<Service>,
    Json(orders): Json<Vec<DraftOrder>>,
) -> Events<Outcome<PublishedDraft>> {
    stream_events(|outcomes| async move {
        let (publications, outcomes) = (&service.publications, &outcomes);
        let orders = stream::iter(orders).enumerate();
        let publishing = orders.for_each_concurrent(ORDERS_AT_ONCE, |(index, order)| async move {
            let mut published = publications.publish_order(order, outcomes.closed()).await;
            published.iter_mut().flat_map(|published| &mut published.warnings).for_each(remove_terminal_advice);
            let _reader_gone = outcomes.send(Outcome::new(index, published)).await;
        });
        publishing.await;
        Ok(())
    })
}

pub(super) async fn discard_draft(State(service): State<Service>, Path(draft): Path<u32>) -> Json<()> {
    service.publications.discard_draft(draft).await;
    Json(())
}
