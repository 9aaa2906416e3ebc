//! `neblo keep`.

use std::path::PathBuf;

use clap::Args;

use super::{Env, absolute};
use crate::{
    formats::units::{describe_day, human, read_amount},
    frontend::api::{
        AdoptRequest, Client, KeepRequest, KeeperStatus, KeeperSummary, KeeperTrouble, KeptPublication, KeptState,
        LeftFolder, PlannedOrders, RefuseRequest, SaveCopyRequest, Status,
    },
    problem::Problem,
};

/// Keep copies of what your friends share, so that they can close their laptops
///
/// Use it on a computer that is always on. Your node fetches what is listed and allows it, and serves it while its publisher is away.
/// It deletes a copy when its publisher takes it back. If the publisher stays away for a month, the copy is no longer served, but stays
/// until its room is needed. Everybody sees that you are a keeper.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  neblo keep 200GB
  neblo keep 2TB --dir /mnt/disk       on another disk
  neblo keep                           show what is kept, and until when
  neblo keep --adopt holiday           serve it for good, without its publisher
  neblo keep --save holiday            write an adopted copy into this folder
  neblo keep --refuse film.mkv         delete one copy for good
  neblo keep off                       delete all copies
The node leaves a twentieth of the disk free, or 4 GiB on a large one.")]
pub(super) struct Keep {
    /// Most space for all copies, such as 200GB, or off
    #[arg(value_name = "SIZE|off", value_parser = parse_size)]
    size: Option<Size>,
    /// Keep the copies in a folder inside this one; existing ones move there, and those that are there are found
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Keep this publication for good, under its link; only `unpublish` or --refuse erases it, but files that its publisher deletes are no longer served
    #[arg(long, value_name = "NAME|LINK")]
    adopt: Vec<String>,
    /// Write the files of this adopted copy into the current folder, also those that its publisher has deleted
    #[arg(long, value_name = "NAME|LINK")]
    save: Vec<String>,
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
    if text.eq_ignore_ascii_case("off") {
        return Ok(Size::Off);
    }
    let bytes = read_amount(text)?.bytes();
    bytes.map(Size::Bytes).ok_or_else(|| "write a size such as 200GB, or off".to_owned())
}

impl Keep {
    pub(super) async fn run(self, env: &Env) -> Result<(), Problem> {
        let client = env.client()?;
        // It comes first, because the other choices can erase the copy.
        for target in self.save {
            let request = SaveCopyRequest { target, dir: absolute(".".as_ref())? };
            let path: String = env.say_if_slow("saving the files", client.post("/v1/keeper/save", &request)).await?;
            env.out.say(format_args!("saved: {path}"));
        }
        let dir = self.dir.as_deref().map(absolute).transpose()?;
        let request = match (self.size, dir) {
            (Some(Size::Off), dir) if dir.is_some() || !self.adopt.is_empty() => {
                return Err(Problem::usage("`off` deletes the copies, so --dir and --adopt make no sense"));
            }
            (Some(Size::Off), _) => Some(KeepRequest::OFF),
            (Some(Size::Bytes(bytes)), dir) => Some(KeepRequest::new(Some(bytes), dir)),
            (None, Some(dir)) => Some(KeepRequest::new(None, Some(dir))),
            (None, None) => None,
        };
        if self.size.is_some() || !self.refuse.is_empty() {
            let orders =
                PlannedOrders { keep: request.clone(), refuse: self.refuse.clone(), ..PlannedOrders::default() };
            env.ask_about_last_copies(&client, &orders).await?;
        }
        let choices = self.refuse.iter().map(|it| (it, true)).chain(self.accept.iter().map(|it| (it, false)));
        for (target, refuse) in choices {
            let names: Vec<String> =
                client.post("/v1/keeper/refuse", &RefuseRequest { target: target.clone(), refuse }).await?;
            env.out.say(format_args!("{}: {}", if refuse { "refused" } else { "accepted again" }, names.join(", ")));
        }
        let mut status: KeeperStatus = client.get("/v1/keeper").await?;
        let before = status.clone();
        if let Some(request) = request {
            status = env.say_if_slow("moving or deleting the copies", client.post("/v1/keeper", &request)).await?;
            let is_left = status.left_behind.iter().any(|it| Some(&it.dir) == before.dir.as_ref());
            match (before.size, status.size) {
                (Some(_), None) if !is_left => {
                    env.out.say(format_args!("the copies are deleted: {} are free again", human(before.used)));
                }
                (None, Some(_)) => warn_of_strangers(env, &client).await?,
                _ => {}
            }
        }
        for target in self.adopt {
            let adopting = async { client.post::<String>("/v1/keeper/adopt", &AdoptRequest { target }).await };
            let name = env.say_if_slow("asking the others whether it is withdrawn", adopting).await?;
            env.out.say(format_args!("adopted: {name}; every member can see that this node keeps it for good"));
            env.out.say("if its publisher deletes files, they stay here, but are no longer served");
            status = client.get("/v1/keeper").await?;
        }
        env.out.data(&status, |status| describe(env, status));
        Ok(())
    }
}

async fn warn_of_strangers(env: &Env, client: &Client) -> Result<(), Problem> {
    if client.get::<Status>("/v1/status").await?.circle.is_none() {
        env.out.say("warning: this network is no circle, so anybody who joins it can store files on your disk");
    }
    Ok(())
}

fn describe(env: &Env, status: &KeeperStatus) -> String {
    let left_behind = status.left_behind.iter().map(describe_left_folder);
    let Some((size, dir)) = status.size.zip(status.dir.as_ref()) else {
        let off =
            format!("this node keeps no copies; on a computer that is always on: {}", env.write_command("keep 200GB"));
        return [off].into_iter().chain(left_behind).collect::<Vec<_>>().join("\n");
    };
    let mut lines: Vec<_> = status.copies.iter().map(describe_copy).collect();
    lines.extend(status.refused.iter().map(|name| format!("{:<9} {:>10}  {:<16}  {name}", "refused", "", "")));
    let size = bytesize::ByteSize::b(size).display().si();
    lines.push(format!("this node keeps copies: {} of {size} are used, in {dir}", human(status.used)));
    lines.extend(status.smaller_disk.map(|disk| format!("its whole disk has only {}", human(disk))));
    lines
        .extend((status.waiting > 0).then(|| format!("{} more follow when their publishers are here", status.waiting)));
    let count = |state| status.copies.iter().filter(|copy| copy.state == state).count();
    let summary = KeeperSummary {
        size: status.size,
        trouble: status.trouble.clone(),
        kept: count(KeptState::Kept),
        unchecked: status.unchecked,
        damaged: count(KeptState::Damaged),
        ending: status.copies.iter().filter(|copy| copy.ends_soon).count(),
        ended: count(KeptState::Ended),
        retained: status.copies.iter().filter(|copy| copy.has_retained_files).count(),
        no_room: status.no_room,
    };
    lines.extend(list_warnings(&summary));
    let exposed =
        "other users of this computer can read the copies, because their disk has no rights; next: use another one";
    lines.extend(status.is_exposed.then(|| exposed.to_owned()));
    lines.extend(left_behind);
    lines.join("\n")
}

fn describe_left_folder(LeftFolder { dir, moves }: &LeftFolder) -> String {
    let then = if *moves { "moves" } else { "deletes" };
    format!("warning: copies are still in {dir}, which is missing or has failed; the node {then} them when it is back")
}

/// Describes a keeper for `neblo status`. Each line begins with a line break.
pub(super) fn describe_keeping(summary: Option<&KeeperSummary>) -> String {
    let Some(summary) = summary else { return String::new() };
    let warnings: String = list_warnings(summary).iter().map(|warning| format!("\n            {warning}")).collect();
    let size = summary.size.map(|size| format!(", in up to {}", bytesize::ByteSize::b(size).display().si()));
    format!("\nkeeping     {} for friends{}{warnings}", count_copies(summary.kept), size.unwrap_or_default())
}

fn count_copies(count: usize) -> String {
    if count == 1 { "1 copy".to_owned() } else { format!("{count} copies") }
}

fn list_warnings(summary: &KeeperSummary) -> Vec<String> {
    let trouble = summary.trouble.iter().map(|trouble| match trouble {
        KeeperTrouble::DiskMissing => {
            "trouble: its folder is missing, so it serves nothing; next: connect the disk, or name \
            its new place with `neblo keep --dir`; if it is lost, `neblo keep off` lets you begin again"
                .to_owned()
        }
        KeeperTrouble::DiskFull => {
            "trouble: the disk is nearly full, so it fetches no more; next: free some space".to_owned()
        }
        KeeperTrouble::Failed { reason } => format!("trouble: {reason}"),
    });
    let counted = [
        (summary.damaged, "damaged", "the keeper mends that when a publisher or another keeper is online"),
        (
            summary.ending,
            "ending within a week",
            "if a publisher is gone, `neblo keep --adopt NAME` keeps the copy for good",
        ),
        (summary.ended, "no longer served", "a publisher's return or `neblo keep --adopt NAME` revives a copy"),
        (
            summary.retained,
            "with files that a publisher has deleted",
            "they stay, but are not served; `neblo keep --save NAME` saves them",
        ),
        (summary.no_room, "without room", "next: name a larger size"),
        (summary.unchecked, "not checked lately", "the keeper is reading them"),
    ];
    let counted = counted.into_iter().filter(|(count, ..)| *count > 0);
    trouble.chain(counted.map(|(count, what, next)| format!("{what}: {}; {next}", count_copies(count)))).collect()
}

fn describe_copy(copy: &KeptPublication) -> String {
    let state = match copy.state {
        KeptState::Kept => "kept",
        KeptState::Fetching => "fetching",
        KeptState::Damaged => "damaged",
        KeptState::Replaced if copy.has_retained_files => "retained",
        KeptState::Replaced => "replaced",
        KeptState::Ended => "ended",
    };
    let end = match copy.state {
        KeptState::Replaced => String::new(),
        _ if copy.is_adopted => "for good".to_owned(),
        KeptState::Ended => format!("on {}", describe_day(copy.last_day)),
        _ => format!("until {}", describe_day(copy.last_day)),
    };
    let slash = if copy.collection { "/" } else { "" };
    let note = match (copy.has_retained_files, copy.is_changed) {
        (true, _) => "  (has deleted files)",
        (false, true) => "  (changed since)",
        (false, false) => "",
    };
    format!("{state:<9} {:>10}  {end:<16}  {}{slash}{note}", human(copy.size), copy.name)
}
