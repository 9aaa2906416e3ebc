//! `neblo unpublish`.

use std::path::Path;

use clap::Args;
use futures::StreamExt;
use neblo_platform::shell::END_OF_INPUT;

use super::{
    Env, absolute,
    ask::LOOKING_FOR_COPIES,
    batch::{Batch, count_calls_at_once, run_in_order},
    connect::read_service,
    data_dir::read_network,
    expose,
    input::{parse_target, read_input},
};
use crate::{
    formats::{
        codes::{
            connect::ConnectLink,
            follow::FollowLink,
            link::{Target, to_short},
        },
        spelling::compose,
        units::describe_day,
    },
    frontend::api::{
        Client, KeptCause, ListedPublication, PlannedOrders, Publication, PublicationFilter, StillKept,
        UnpublishRequest, Unpublished,
    },
    problem::{Code, Problem},
};

/// Stop sharing files, folders or ports
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  neblo unpublish holiday.mp4
  neblo unpublish photos/ notes.txt
  neblo unpublish neblo:5f1c.../neblo/1048576-zs7/holiday.mp4
  neblo unpublish 8080                 a port that you exposed
  neblo unpublish - < links.txt        one name or link per line")]
pub(super) struct Unpublish {
    /// Path, name, link or root (64 hex digits) of a file or folder, or a port or link from `neblo expose`
    #[arg(required = true, value_name = "PATH|NAME|LINK")]
    targets: Vec<String>,
    /// For what you published with --later: let it go with the next batch
    #[arg(long)]
    later: bool,
    /// Let that go at once, although everybody sees who is online now
    #[arg(long, conflicts_with = "later")]
    now: bool,
}

/// What a target means to its node.
enum Meaning {
    Publications {
        links: Vec<String>,
        last_copies: Vec<String>,
    },
    /// The link of an exposed port.
    Service(String),
    /// No publication has this name, as the problem says. It may be a port.
    Unknown(Problem),
}

impl Unpublish {
    pub(super) async fn run(mut self, env: &Env) -> Result<(), Problem> {
        if self.targets == ["-"] {
            let asking = &format!("type names or paste links, one per line, then press {END_OF_INPUT}");
            self.targets = read_input(env.out, asking, usize::MAX).await?;
        }
        let at_once = count_calls_at_once(self.targets.len());
        let usual = env.client();
        let looking = run_in_order(self.targets.iter().map(|text| look_up(env, &usual, text)), at_once);
        let meanings: Vec<_> = env.say_if_slow(LOOKING_FOR_COPIES, looking.collect()).await;
        let mut names = Vec::new();
        for (_, meaning) in meanings.iter().flatten() {
            if let Meaning::Publications { last_copies, .. } = meaning {
                names.extend_from_slice(last_copies);
            }
        }
        env.confirm_loss(&names)?;

        // Each revocation for a batch is a post, and the node sends those one after the other.
        let at_once = if self.later { 1 } else { at_once };
        let targets = self.targets.iter().zip(meanings);
        let mut results = run_in_order(targets.map(|(text, meaning)| self.end(env, text, meaning)), at_once);
        let mut batch = Batch::new(env.out, self.targets.len());
        for text in &self.targets {
            let Some(result) = results.next().await else { break };
            if let Ok(Some(unpublished)) = &result {
                print(env, unpublished);
            }
            batch.record(text, result.map(drop))?;
        }
        batch.finish("unpublished", "see the messages above")
    }

    /// Ends what a target means. Returns `None` for a port, which has printed its own result.
    async fn end(
        &self,
        env: &Env,
        text: &str,
        meaning: Result<(Client, Meaning), Problem>,
    ) -> Result<Option<Unpublished>, Problem> {
        let (client, meaning) = meaning?;
        let links = match meaning {
            Meaning::Publications { links, .. } => links,
            Meaning::Service(link) => return expose::stop(env, &client, link).await.map(|()| None),
            Meaning::Unknown(problem) => {
                return if expose::stop_typed(env, &client, text).await? { Ok(None) } else { Err(problem) };
            }
        };
        let later = (self.later || self.now).then_some(self.later);
        let (mut unpublished, mut still_kept) = (Vec::new(), Vec::new());
        for target in links {
            let result: Unpublished = client.post("/v1/unpublish", &UnpublishRequest { target, later }).await?;
            unpublished.extend(result.unpublished);
            still_kept.extend(result.still_kept);
        }
        Ok(Some(Unpublished { unpublished, still_kept }))
    }
}

/// Finds the file, folder or service that `text` names, and its node. It changes nothing.
///
/// All targets share the connections of the `usual` client, if the options select a node.
async fn look_up(env: &Env, usual: &Result<Client, Problem>, text: &str) -> Result<(Client, Meaning), Problem> {
    let link = read_service(text);
    if link.is_ok() || ConnectLink::is_meant(text) {
        let link = link?;
        let client = link.network.as_ref().map_or_else(|| env.client(), |network| env.client_for(network))?;
        let link = link.to_link(&read_network(client.data_dir())).to_string();
        return Ok((client, Meaning::Service(link)));
    }
    let own = match FollowLink::find(text)? {
        Some(link) => Some(find_followed(env, &link).await?),
        None => None,
    };
    let target = parse_target(own.as_deref().unwrap_or(text));
    let client = match &target {
        Ok(Target::Link(link)) if usual.is_err() => env.client_for(&link.network)?,
        _ => usual.clone()?,
    };
    let links = match target {
        Ok(target) => vec![target.to_string()],
        Err(wrong) if text.trim_start().starts_with("neblo:") => return Err(wrong),
        Err(_) => match find(&list_candidates(&client, text).await?, text) {
            Err(problem) if problem.code == Code::NotFound => return Ok((client, Meaning::Unknown(problem))),
            found => found?,
        },
    };
    let orders = PlannedOrders { unpublish: links.clone(), ..PlannedOrders::default() };
    let last_copies = client.post("/v1/last-copies", &orders).await?;
    Ok((client, Meaning::Publications { links, last_copies }))
}

/// Lists the publications that a path or a name may mean.
async fn list_candidates(client: &Client, text: &str) -> Result<Vec<Publication>, Problem> {
    let path = absolute(Path::new(text)).ok();
    let by_path = list_matching(client, PublicationFilter { path, ..PublicationFilter::default() }).await?;
    if !find_at_path(&by_path, text).is_empty() {
        return Ok(by_path);
    }
    let name = Some(text.trim_end_matches('/').to_owned());
    list_matching(client, PublicationFilter { name, ..PublicationFilter::default() }).await
}

async fn list_matching(client: &Client, filter: PublicationFilter) -> Result<Vec<Publication>, Problem> {
    let listed: Vec<ListedPublication> = client.post("/v1/publications/find", &filter).await?;
    // The user knows a cleaned copy by the path of its original.
    Ok(listed.into_iter().map(|it| Publication { path: it.source_path().to_owned(), ..it.publication }).collect())
}

fn print(env: &Env, result: &Unpublished) {
    env.out.data(result, |result| {
        let by_whom = if result.still_kept.is_empty() { "" } else { " by this computer" };
        let names = result.unpublished.iter().map(|it| format!("no longer offered{by_whom}: {}", it.name));
        names.chain(result.still_kept.iter().map(describe_kept)).collect::<Vec<_>>().join("\n")
    });
}

fn describe_kept(StillKept { name, last_day, cause, reason }: &StillKept) -> String {
    let reason = reason.as_deref().unwrap_or("your node has reached nobody");
    let not_told = format!("{reason}; leave it running, and it tells the keeper when it can");
    let why = match cause {
        KeptCause::NotTold => &not_told,
        KeptCause::NextBatch => "it goes with the next batch, and you may go offline",
        KeptCause::LostKey => {
            "your node cannot read the key that takes copies back; the keeper can end that with `neblo keep --refuse`"
        }
        KeptCause::OtherPublisher => {
            "somebody else has shared it too, or you did before NEBLO was set up again; the keeper can end that with `neblo keep --refuse`"
        }
    };
    let serves = if *cause == KeptCause::LostKey { "may still serve" } else { "still serves" };
    format!("a keeper {serves} {name} until {}: {why}", describe_day(*last_day))
}

/// Finds the plain link of the version that this node shares under a `neblo-follow:` link.
async fn find_followed(env: &Env, link: &FollowLink) -> Result<String, Problem> {
    let filter = PublicationFilter { link: Some(link.to_string()), ..PublicationFilter::default() };
    list_matching(&env.client_for(&link.network)?, filter).await?.pop().map(|it| it.link).ok_or_else(|| {
        Problem::new(Code::NotFound, "this node does not publish that").hint("`neblo list` shows what it publishes")
    })
}

fn find_at_path(all: &[Publication], text: &str) -> Vec<String> {
    let path = absolute(Path::new(text)).unwrap_or_default();
    // A path that release 0.1 has stored may have `..`.
    let is_there = |it: &Publication| absolute(Path::new(&it.path)).is_ok_and(|it| Path::new(&it) == Path::new(&path));
    all.iter().filter(|it| is_there(it)).map(|it| it.link.clone()).collect()
}

/// Finds the links of a publication by its path, or else by its name. A folder has several links if it was published,
/// changed and published again.
fn find(all: &[Publication], text: &str) -> Result<Vec<String>, Problem> {
    let at_path = find_at_path(all, text);
    if !at_path.is_empty() {
        return Ok(at_path);
    }
    let name = compose(text.trim_end_matches('/'));
    let found: Vec<_> = all.iter().filter(|it| compose(&it.name) == name).collect();
    match found[..] {
        [] => Err(Problem::new(Code::NotFound, format!("this node does not publish {text}"))
            .hint("`neblo list` shows what it publishes")),
        [first, ..] if found.iter().all(|it| it.path == first.path) => {
            Ok(found.iter().map(|it| it.link.clone()).collect())
        }
        _ => {
            let links: Vec<_> = found.iter().map(|it| format!("\n  {}\n    {}", it.path, to_short(&it.link))).collect();
            Err(Problem::usage(format!("{text} is published {} times:{}", found.len(), links.concat()))
                .hint("use the link of the one you mean"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frontend::api::PublicationState;

    fn publication(path: &str, name: &str) -> Publication {
        Publication {
            link: format!("link of {path}"),
            root: String::new(),
            name: name.into(),
            size: 1,
            collection: false,
            path: path.into(),
            state: PublicationState::Offered,
            reason: None,
            expiry_day: 0,
            is_cleaned: false,
            left_out: Default::default(),
        }
    }

    #[test]
    fn a_path_goes_before_a_name_and_two_of_a_name_are_asked_about() {
        let named = [("/a/x", "y"), ("/b/y", "z"), ("/a/1", "n"), ("/b/1", "n"), ("/a/2", "cafe\u{301}")];
        let all = named.map(|(path, name)| publication(path, name));
        let found = |text| find(&all, text).map_err(|problem| problem.code);
        let one = |link: &str| Ok(vec![link.to_owned()]);
        assert_eq!(found("/a/x/"), one("link of /a/x"));
        assert_eq!(found("y"), one("link of /a/x"));
        assert_eq!(found("z/"), one("link of /b/y"));
        assert_eq!(found("caf\u{e9}"), one("link of /a/2"));
        assert_eq!(found("n"), Err(Code::Usage));
        assert_eq!(found("x"), Err(Code::NotFound));
    }

    #[test]
    fn a_path_that_version_0_1_saved_is_found() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path().canonicalize().unwrap();
        std::fs::create_dir(dir.join("x")).unwrap();
        let [before, now] = ["x/../photos", "photos"].map(|path| dir.join(path).display().to_string());
        let all = [&before, &now].map(|path| publication(path, "photos"));
        for text in [&before, &now] {
            assert_eq!(find(&all, text).unwrap().len(), 2);
        }
    }

    #[test]
    fn all_versions_of_a_folder_are_found_at_once() {
        let versions = ["first", "second"].map(|link| Publication { link: link.into(), ..publication("/a/x", "x") });
        for text in ["/a/x/", "x"] {
            assert_eq!(find(&versions, text).unwrap(), ["first", "second"]);
        }
    }
}
