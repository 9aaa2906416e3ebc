//! Runs the demo, step by step.

use std::path::Path;
use std::time::{Duration, Instant};

use indicatif::ProgressBar;
use neblo_platform::descriptors;
use tokio::sync::mpsc;
use tokio::time::sleep;

use super::{
    Options, Step,
    download::{Pair, download},
    fleet::{Fleet, count_subgroups, is_leader},
    keeper::outlive_publisher,
    report::print,
};
use crate::{
    frontend::{
        api::{Publication, PublishEvent, PublishRequest, SearchEvent, SearchHit, SearchRequest, Status},
        output::Output,
    },
    problem::{Code, Problem},
    tasks,
};

/// Time for all nodes to become ready.
const READY_WITHIN: Duration = Duration::from_secs(60);
/// Time for the search to find the publication.
const FOUND_WITHIN: Duration = Duration::from_secs(15);

/// Open files and sockets of a node. It uses 21 on average among 48 nodes, and more in larger networks.
const DESCRIPTORS_PER_NODE: usize = 32;

pub(super) async fn run(options: Options, out: Output) -> Result<(), Problem> {
    let began = Instant::now();
    let length = std::fs::metadata(&options.file).map_err(|error| {
        let code = match error.kind() {
            std::io::ErrorKind::NotFound => Code::NotFound,
            _ => Code::Failed,
        };
        Problem::new(code, format!("cannot read {}: {error}", options.file.display()))
            .hint("name a file that you may read: neblo demo --file PATH")
    })?;
    if !length.is_file() || length.len() < 1 << 20 {
        return Err(Problem::usage(format!("{} is not a file of at least 1 MiB", options.file.display()))
            .hint("the demo needs time to kill a relay during the download; choose a larger file with --file"));
    }
    check_descriptors(options.nodes)?;
    let bar = create_spinner(out);
    let mut fleet = Fleet::start(&options).await?;
    print(out, &bar, &Step::Started { nodes: options.nodes, subgroup_size: fleet.subgroup_size });
    let statuses = fleet.wait_ready(READY_WITHIN, &bar).await?;
    print(
        out,
        &bar,
        &Step::Ready { nodes: options.nodes, subgroups: count_subgroups(&statuses), milliseconds: milliseconds(began) },
    );
    let pair = choose_pair(&statuses)?;
    bar.set_message("publishing");
    let publication = publish(&fleet, pair, &options.file).await?;
    print(
        out,
        &bar,
        &Step::Published { node: pair.publisher, link: publication.link.clone(), bytes: publication.size },
    );
    bar.set_message("searching");
    let hit = search(&fleet, pair, &publication, out, &bar).await?;
    bar.finish_and_clear();
    let summary = download(&mut fleet, pair, &hit, &options.file, out).await?;
    if matches!(summary, Step::Summary { ok: true, .. }) {
        outlive_publisher(&mut fleet, pair, &hit, &options.file, out).await?;
    }
    out.data(&summary, Step::text);
    match summary {
        Step::Summary { ok: true, .. } => Ok(()),
        _ => {
            Err(Problem::failed("the demo failed").hint("run it again with NEBLO_LOG=debug and report what it prints"))
        }
    }
}

/// Refuses more nodes than the system has open files for.
pub(crate) fn check_descriptors(nodes: usize) -> Result<(), Problem> {
    let needed = u64::try_from(nodes.saturating_mul(DESCRIPTORS_PER_NODE)).unwrap_or(u64::MAX);
    match descriptors::raise_limit() {
        Some(allowed) if allowed < needed => Err(Problem::usage(format!(
            "{nodes} nodes may need {needed} open files and sockets, and the system allows {allowed}"
        ))
        .hint("use fewer --nodes, or raise the limit: ulimit -n")),
        _ => Ok(()),
    }
}

/// Picks a publisher and a requester in different subgroups. Neither is a leader, so their paths are ordinary ones.
fn choose_pair(statuses: &[(usize, Status)]) -> Result<Pair, Problem> {
    let members = || {
        let members = statuses.iter().filter(|(_, status)| !is_leader(status));
        members.filter_map(|(number, status)| Some((*number, &status.subgroup.as_ref()?.id)))
    };
    members()
        .find_map(|(publisher, home)| {
            let (requester, _) = members().find(|(_, group)| *group != home)?;
            Some(Pair { publisher, requester })
        })
        .ok_or_else(|| Problem::failed("no two nodes of different subgroups").hint("use more --nodes"))
}

async fn publish(fleet: &Fleet, pair: Pair, file: &Path) -> Result<Publication, Problem> {
    let path = std::path::absolute(file).map_err(|error| Problem::failed(format!("{}: {error}", file.display())))?;
    let request = PublishRequest {
        path: path.to_string_lossy().into_owned(),
        tags: vec![("from".into(), "demo".into())],
        allow_weak: true,
        ..PublishRequest::default()
    };
    let service = fleet.node(pair.publisher)?.service().clone();
    let (sender, mut events) = mpsc::channel(64);
    let work = tasks::spawn(async move { service.publish(request, sender).await });
    let mut published = None;
    while let Some(event) = events.recv().await {
        if let PublishEvent::Published(publication) = event {
            published = Some(publication);
        }
    }
    work.await??;
    published.ok_or_else(|| Problem::failed("publishing ended without a link"))
}

/// Searches until the publication is found. Leaders that have just met may miss each other's answers.
async fn search(
    fleet: &Fleet,
    pair: Pair,
    publication: &Publication,
    out: Output,
    bar: &ProgressBar,
) -> Result<SearchHit, Problem> {
    let query = find_keyword(&publication.name);
    let deadline = Instant::now() + FOUND_WITHIN;
    loop {
        let asked_at = Instant::now();
        let Answer { hit, milliseconds, answered, asked } = ask(fleet, pair, publication, &query).await?;
        match hit {
            Some(hit) => {
                print(out, bar, &Step::Found { node: pair.requester, query, answered, asked, milliseconds });
                return Ok(hit);
            }
            None if Instant::now() > deadline => {
                return Err(Problem::new(
                    Code::NotFound,
                    format!(
                        "the publication was not found from another subgroup: {answered} of {asked} leaders answered"
                    ),
                ));
            }
            None => sleep(Duration::from_millis(500).saturating_sub(asked_at.elapsed())).await,
        }
    }
}

#[derive(Default)]
struct Answer {
    hit: Option<SearchHit>,
    /// Time from the query to the hit.
    milliseconds: u64,
    /// Leaders that answered.
    answered: u32,
    /// Leaders that were asked.
    asked: u32,
}

async fn ask(fleet: &Fleet, pair: Pair, publication: &Publication, query: &str) -> Result<Answer, Problem> {
    let request = SearchRequest {
        query: query.to_owned(),
        limit: 50,
        timeout_ms: 3_000,
        allow_weak: true,
        ..SearchRequest::default()
    };
    let service = fleet.node(pair.requester)?.service().clone();
    let (sender, mut events) = mpsc::channel(64);
    let asked_at = Instant::now();
    let work = tasks::spawn(async move { service.search(request, sender).await });
    let mut answer = Answer::default();
    while let Some(event) = events.recv().await {
        match event {
            SearchEvent::Hit(hit) if hit.root == publication.root => {
                (answer.hit, answer.milliseconds) = (Some(hit), milliseconds(asked_at));
            }
            SearchEvent::Done { answered, asked, .. } => (answer.answered, answer.asked) = (answered, asked),
            _ => {}
        }
    }
    work.await??;
    Ok(answer)
}

/// The first word of a name.
fn find_keyword(name: &str) -> String {
    let mut words = name.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty());
    words.next().unwrap_or(name).to_lowercase()
}

fn milliseconds(since: Instant) -> u64 {
    u64::try_from(since.elapsed().as_millis()).unwrap_or(u64::MAX)
}

fn create_spinner(out: Output) -> ProgressBar {
    if !out.interactive() {
        return ProgressBar::hidden();
    }
    let bar = ProgressBar::new_spinner();
    bar.enable_steady_tick(Duration::from_millis(100));
    bar
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_keyword_is_a_whole_word_of_the_name() {
        assert_eq!(find_keyword("neblo"), "neblo");
        assert_eq!(find_keyword("_My-Holiday.mp4"), "my");
        assert_eq!(find_keyword("..."), "...");
    }
}
