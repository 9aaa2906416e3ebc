//! The names of the samples, and so of their files.

use super::*;

/// The name of a kind of frame. A new kind does not compile until it has a name here, and fails the test until it has a sample.
pub(super) fn name(frame: &Frame<PeerId>) -> String {
    let which = match frame {
        Frame::Hello(_) => return frame.kind().to_owned(),
        Frame::Link(LinkMessage { answer: false, .. }) => "probe",
        Frame::Link(LinkMessage { answer: true, .. }) => "answer",
        Frame::Ring(message) => match message {
            RingMessage::Join(_) => "join",
            RingMessage::Joined(_) => "joined",
            RingMessage::NotJoined(_) => "not-joined",
            RingMessage::Roster(_) => "roster",
            RingMessage::Ask(_) => "ask",
            RingMessage::Neighbours(_) => "neighbours",
            RingMessage::Notify(_) => "notify",
            RingMessage::Nudge(_) => "nudge",
            RingMessage::Give(_) => "give",
            RingMessage::Accepted(_) => "accepted",
            RingMessage::Refused(_) => "refused",
            RingMessage::Migrating(_) => "migrating",
            RingMessage::Migrated(_) => "migrated",
            RingMessage::Settled(_) => "settled",
            RingMessage::Hear(_) => "hear",
            RingMessage::Heard(_) => "heard",
        },
        Frame::Messaging(message) => match message {
            MessagingMessage::Message(_) => "message",
            MessagingMessage::Request(_) => "request",
            MessagingMessage::Response(_) => "response",
            MessagingMessage::NoResponse(_) => "no-response",
        },
        Frame::Subgroup(message) => match message {
            SubgroupMessage::AskSubgroup(_) => "which",
            SubgroupMessage::SubgroupInfo(_) => "in-subgroup",
            SubgroupMessage::Join(_) => "join",
            SubgroupMessage::Redirect(_) => "elsewhere",
            SubgroupMessage::Members(_) => "members",
            SubgroupMessage::Change(_) => "change",
            SubgroupMessage::AskMembers(_) => "ask-members",
            SubgroupMessage::Leave(_) => "leave",
            SubgroupMessage::Suspect(_) => "suspect",
            SubgroupMessage::LeaderHello(_) => "leader-hello",
            SubgroupMessage::Compare(_) => "compare",
            SubgroupMessage::EquivocationProof(_) => "two-lists",
            SubgroupMessage::Lead(_) => "lead",
            SubgroupMessage::MoveTo(_) => "move-to",
            SubgroupMessage::LeaderNews(_) => "leader-news",
            SubgroupMessage::SteppedDown(_) => "stepped-down",
            SubgroupMessage::SilentMember(_) => "silent-member",
            SubgroupMessage::AskPasses(_) => "ask-passes",
            SubgroupMessage::Passes(_) => "passes",
            SubgroupMessage::CompareRemovals(_) => "compare-removals",
            SubgroupMessage::Removals(_) => "removals",
            SubgroupMessage::Vote(_) => "vote",
            SubgroupMessage::Line(LineMessage::Burst(_)) => "burst",
            SubgroupMessage::Line(LineMessage::Echo(_)) => "echo",
        },
        Frame::Path(message) => match message {
            PathMessage::Open(_) => "open",
            PathMessage::Opened(_) => "opened",
            PathMessage::Up(_) => "up",
            PathMessage::Down(_) => "down",
            PathMessage::Broken(_) => "broken",
            PathMessage::Expect(_) => "expect",
            PathMessage::Expecting(_) => "expecting",
            PathMessage::Bind(_) => "bind",
            PathMessage::Mended(_) => "mended",
        },
        Frame::Directory(message) => match message {
            DirectoryMessage::Hits(_) => "found",
            DirectoryMessage::ResolveAsk(_) => "resolve-ask",
            DirectoryMessage::ResolveAnswer(_) => "resolve-answer",
            DirectoryMessage::TableCopy(_) => "table-copy",
            DirectoryMessage::TableCopied(_) => "table-copied",
            DirectoryMessage::TableKey(_) => "table-key",
            DirectoryMessage::AskTableKey(_) => "ask-table-key",
            DirectoryMessage::Lookup(_) => "lookup",
            DirectoryMessage::SealedAsk(_) => "sealed-ask",
            DirectoryMessage::Catalogue(message) => match message {
                CatalogueMessage::News(_) => "news",
                CatalogueMessage::Follow(_) => "follow",
                CatalogueMessage::Overview(_) => "overview",
                CatalogueMessage::AskPages(_) => "ask-pages",
                CatalogueMessage::AskPage(_) => "ask-page",
                CatalogueMessage::Page(_) => "page",
            },
        },
        Frame::Paper(message) => match message {
            PaperMessage::Publish(_) => "publish",
            PaperMessage::Lookup(_) => "lookup",
            PaperMessage::LookupResponse(_) => "lookup-response",
            PaperMessage::DownloadRequest(_) => "download-request",
            PaperMessage::Ping(_) => "ping",
            PaperMessage::Failure(_) => "failure",
            PaperMessage::TotalPing(_) => "total-ping",
            PaperMessage::PathFailed(_) => "path-failed",
            PaperMessage::Replace(_) => "replace",
            PaperMessage::Table(_) => "table",
            PaperMessage::RequestCrosses(_) => "request-crosses",
            PaperMessage::RequestDown(_) => "request-down",
        },
        Frame::Connectivity(_)
        | Frame::Closing(_)
        | Frame::Topics(_)
        | Frame::SizeLimit(_)
        | Frame::OpenServer(_)
        | Frame::Detour(_)
        | Frame::CompareHeads(_)
        | Frame::Parting(_)
        | Frame::Stranded(_)
        | Frame::Flight(_)
        | Frame::ClaimConnection(_) => panic!("`written_as_cbor` names the samples of this kind"),
    };
    format!("{}-{which}", frame.kind())
}
