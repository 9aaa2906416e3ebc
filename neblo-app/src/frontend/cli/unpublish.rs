//! `neblo unpublish`.

use std::path::Path;

use clap::Args;
use neblo_platform::shell::END_OF_INPUT;

use super::{
    Env, absolute,
    batch::Batch,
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
        KeptCause, ListedPublication, PlannedOrders, Publication, StillKept, UnpublishRequest, Unpublished,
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

impl Unpublish {
    pub(super) async fn run(mut self, env: &Env) -> Result<(), Problem> {
        if self.targets == ["-"] {
            let asking = &format!("type names or paste links, one per line, then press {END_OF_INPUT}");
            self.targets = read_input(env.out, asking, usize::MAX).await?;
        }
        let mut batch = Batch::new(env.out, self.targets.len());
        let mut published = None;
        for text in &self.targets {
            let withdrawn = withdraw(env, text, (self.later || self.now).then_some(self.later), &mut published).await;
            batch.record(text, withdrawn)?;
        }
        batch.finish("unpublished", "see the messages above")
    }
}

/// Withdraws the file, folder or service that `text` names. `published` caches the node's list, which may have
/// thousands of entries.
async fn withdraw(
    env: &Env,
    text: &str,
    later: Option<bool>,
    published: &mut Option<Vec<Publication>>,
) -> Result<(), Problem> {
    let link = read_service(text);
    if link.is_ok() || ConnectLink::is_meant(text) {
        let link = link?;
        let client = link.network.as_ref().map_or_else(|| env.client(), |network| env.client_for(network))?;
        return expose::stop(env, &client, link.to_link(&read_network(client.data_dir())).to_string()).await;
    }
    let own = match FollowLink::find(text)? {
        Some(link) => Some(find_followed(env, &link).await?),
        None => None,
    };
    let target = parse_target(own.as_deref().unwrap_or(text));
    let client = match &target {
        Ok(Target::Link(link)) => env.client_for(&link.network)?,
        _ => env.client()?,
    };
    let targets = match target {
        Ok(target) => vec![target.to_string()],
        Err(wrong) if text.trim_start().starts_with("neblo:") => return Err(wrong),
        Err(_) => {
            if published.is_none() {
                let listed: Vec<ListedPublication> = client.get("/v1/publications").await?;
                // The user knows a cleaned copy by the path of its original.
                let spell = |it: ListedPublication| {
                    let original = it.original.map(|path| Publication { path, ..it.publication.clone() });
                    original.unwrap_or(it.publication)
                };
                *published = Some(listed.into_iter().map(spell).collect());
            }
            match find(published.as_deref().unwrap_or_default(), text) {
                Err(problem) if problem.code == Code::NotFound => {
                    let has_stopped = expose::stop_typed(env, &client, text).await?;
                    return if has_stopped { Ok(()) } else { Err(problem) };
                }
                found => found?,
            }
        }
    };
    env.ask_about_last_copies(&client, &PlannedOrders { unpublish: targets.clone(), ..PlannedOrders::default() })
        .await?;
    let (mut unpublished, mut still_kept) = (Vec::new(), Vec::new());
    for target in targets {
        let result: Unpublished = client.post("/v1/unpublish", &UnpublishRequest { target, later }).await?;
        unpublished.extend(result.unpublished);
        still_kept.extend(result.still_kept);
    }
    if let Some(published) = published {
        published.retain(|it| unpublished.iter().all(|gone| gone.link != it.link));
    }
    env.out.data(&Unpublished { unpublished, still_kept }, |result| {
        let by_whom = if result.still_kept.is_empty() { "" } else { " by this computer" };
        let names = result.unpublished.iter().map(|it| format!("no longer offered{by_whom}: {}", it.name));
        names.chain(result.still_kept.iter().map(describe_kept)).collect::<Vec<_>>().join("\n")
    });
    Ok(())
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
    let all: Vec<ListedPublication> = env.client_for(&link.network)?.get("/v1/publications").await?;
    let found = all.into_iter().rfind(|it| it.follow_link == Some(link.to_string()));
    found.map(|it| it.publication.link).ok_or_else(|| {
        Problem::new(Code::NotFound, "this node does not publish that").hint("`neblo list` shows what it publishes")
    })
}

/// Finds the links of a publication by its path, or else by its name. A folder has several links if it was published,
/// changed and published again.
fn find(all: &[Publication], text: &str) -> Result<Vec<String>, Problem> {
    let path = absolute(Path::new(text)).unwrap_or_default();
    // A path that release 0.1 has stored may have `..`.
    let is_there = |it: &Publication| absolute(Path::new(&it.path)).is_ok_and(|it| Path::new(&it) == Path::new(&path));
    let at_path: Vec<_> = all.iter().filter(|it| is_there(it)).map(|it| it.link.clone()).collect();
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
