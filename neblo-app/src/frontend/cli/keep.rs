//! `neblo keep`.

use std::path::PathBuf;

use clap::Args;

use super::{Env, absolute};
use crate::{
    api::{Client, CommandStatus, KeepRequest, KeeperStatus, KeeperTrouble, KeptPublication, KeptState, RefuseRequest},
    problem::Problem,
    units::{Cap, human},
};

/// Keep copies of what your friends share, so that they can close their laptops
///
/// Use it on a computer that is always on. Your node fetches what is listed and allows it, and serves it while its publisher is away.
/// It deletes a copy when its publisher takes it back, or has been away for 30 days. Everybody sees that you are a keeper.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  neblo keep 200GB
  neblo keep 2TB --dir /mnt/disk       on another disk
  neblo keep                           show what is kept
  neblo keep --refuse film.mkv         delete one copy for good
  neblo keep off                       delete all copies
The node leaves a twentieth of the disk free, or 4 GiB on a large one.")]
pub(super) struct Keep {
    /// Most space for all copies, such as 200GB, or off
    #[arg(value_name = "SIZE|off", value_parser = parse_size)]
    size: Option<Size>,
    /// Keep the copies in a new folder inside this one; existing ones move there
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Do not keep this publication, or its later versions
    #[arg(long, value_name = "NAME|LINK")]
    refuse: Vec<String>,
    /// Keep it again, after --refuse
    #[arg(long, value_name = "NAME|LINK")]
    accept: Vec<String>,
}

#[derive(Clone, Copy, Debug)]
enum Size {
    Off,
    Bytes(u64),
}

fn parse_size(text: &str) -> Result<Size, String> {
    match text.parse() {
        _ if text.eq_ignore_ascii_case("off") => Ok(Size::Off),
        Ok(Cap::Bytes(bytes)) => Ok(Size::Bytes(bytes)),
        _ => Err("write a size such as 200GB, or off".to_owned()),
    }
}

impl Keep {
    pub(super) async fn run(self, env: &Env) -> Result<(), Problem> {
        let client = env.client()?;
        let choices = self.refuse.iter().map(|it| (it, true)).chain(self.accept.iter().map(|it| (it, false)));
        for (target, refuse) in choices {
            let names: Vec<String> =
                client.post("/v1/keeper/refuse", &RefuseRequest { target: target.clone(), refuse }).await?;
            env.out.say(format_args!("{}: {}", if refuse { "refused" } else { "accepted again" }, names.join(", ")));
        }
        let mut status: KeeperStatus = client.get("/v1/keeper").await?;
        let (was_on, dir) = (status.size.is_some(), self.dir.as_deref().map(absolute).transpose()?);
        let size = match (self.size, status.size, &dir) {
            (Some(Size::Off), _, Some(_)) => {
                return Err(Problem::usage("`off` deletes the copies, so --dir makes no sense"));
            }
            (Some(Size::Off), ..) => Some(None),
            (Some(Size::Bytes(bytes)), ..) | (None, Some(bytes), Some(_)) => Some(Some(bytes)),
            (None, None, Some(_)) => {
                return Err(Problem::usage("the size is missing")
                    .hint(format!("for example: {}", env.write_command("keep 200GB --dir DIR"))));
            }
            (None, _, None) => None,
        };
        if let Some(size) = size {
            let (freed, request) = (status.used, KeepRequest { size, dir });
            status = env.say_if_slow("moving or deleting the copies", client.post("/v1/keeper", &request)).await?;
            match size {
                None if was_on => env.out.say(format_args!("the copies are deleted: {} are free again", human(freed))),
                Some(_) if !was_on => warn_of_strangers(env, &client).await?,
                _ => {}
            }
        }
        env.out.data(&status, |status| describe(env, status));
        Ok(())
    }
}

async fn warn_of_strangers(env: &Env, client: &Client) -> Result<(), Problem> {
    if client.get::<CommandStatus>("/v1/status").await?.circle.is_none() {
        env.out.say("warning: this network is no circle, so anybody who joins it can store files on your disk");
    }
    Ok(())
}

fn describe(env: &Env, status: &KeeperStatus) -> String {
    let Some((size, dir)) = status.size.zip(status.dir.as_ref()) else {
        return format!(
            "this node keeps no copies; on a computer that is always on: {}",
            env.write_command("keep 200GB")
        );
    };
    let mut lines: Vec<_> = status.copies.iter().map(describe_copy).collect();
    lines.extend(status.refused.iter().map(|name| format!("{:<9} {:>10}  {name}", "refused", "")));
    let size = bytesize::ByteSize::b(size).display().si();
    lines.push(format!("this node keeps copies: {} of {size} are used, in {dir}", human(status.used)));
    lines
        .extend((status.waiting > 0).then(|| format!("{} more follow when their publishers are here", status.waiting)));
    lines.extend(
        (status.no_room > 0).then(|| format!("{} more have no room; next: name a larger size", status.no_room)),
    );
    lines.extend(status.trouble.as_ref().map(|trouble| match trouble {
        KeeperTrouble::DiskMissing => {
            "its folder is not there, so it serves nothing; next: connect the disk, or use --dir".to_owned()
        }
        KeeperTrouble::DiskFull => "the disk is nearly full, so it fetches no more; next: free some space".to_owned(),
        KeeperTrouble::Failed { reason } => format!("it cannot save a copy: {reason}"),
    }));
    lines.join("\n")
}

fn describe_copy(copy: &KeptPublication) -> String {
    let state = match copy.state {
        KeptState::Kept => "kept",
        KeptState::Fetching => "fetching",
        KeptState::Damaged => "damaged",
        KeptState::Replaced => "replaced",
    };
    format!("{state:<9} {:>10}  {}{}", human(copy.size), copy.name, if copy.collection { "/" } else { "" })
}
