//! Makes the codes of a circle, lists them, and takes them back.

use std::collections::BTreeSet;
use std::time::SystemTime;

use neblo_behaviour::swarm::circle::{self, CircleStatus, CodeKey, Invite, MAX_STEPS};

use super::Service;
use crate::{
    api::{self, InviteRequest, ListedCode},
    codes::invitation::{CircleInvitation, JoinCode},
    network::check_title,
    node::membership::{IssuedCode, Membership},
    node::{failure, run_blocking},
    problem::{Code, NextStep, NodeProblem},
    spelling::fold,
};

/// Most codes of one node. It must remember each one, or it could not take it back.
const MAX_CODES: usize = 10_000;

fn read_clock() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_secs())
}

fn explain_open_network() -> NodeProblem {
    NodeProblem::usage("in this network, all codes are alike, and none can be taken back").next(NextStep::FoundCircle)
}

impl Service {
    /// Changes and saves the membership. It blocks.
    fn change_membership<T>(
        &self,
        change: impl FnOnce(&mut Membership) -> Result<T, NodeProblem>,
    ) -> Result<T, NodeProblem> {
        let mut saved = self.node.membership.lock();
        let mut membership = saved.clone().ok_or_else(explain_open_network)?;
        let result = change(&mut membership)?;
        self.node.data.save_membership(Some(&membership))?;
        *saved = Some(membership);
        Ok(result)
    }

    /// Signs a new code and remembers it. Returns `None` in a network that is no circle. It blocks.
    pub(super) fn issue_code(&self, request: InviteRequest) -> Result<Option<CircleInvitation>, NodeProblem> {
        let InviteRequest { name, people } = request;
        if self.node.membership.lock().is_none() && name.is_none() && people.is_none() {
            return Ok(None);
        }
        name.as_deref().map_or(Ok(()), check_title)?;
        self.change_membership(|membership| {
            let invite = self.sign_code(membership, people)?;
            let key = hex::encode(&*circle::name_code(&invite));
            membership.codes.push(IssuedCode {
                key,
                name,
                people: invite.people,
                made: read_clock(),
                is_removed: false,
                is_recovered: false,
            });
            Ok(Some(CircleInvitation { title: membership.title.clone(), invite }))
        })
    }

    fn sign_code(&self, membership: &Membership, people: Option<u8>) -> Result<Invite, NodeProblem> {
        let chain = membership.read_chain()?;
        let ask_founder = format!("ask the founder of {} for a code", membership.title);
        if !chain.steps.is_empty() && people.is_some_and(|people| people > 0) {
            return Err(NodeProblem::usage("those whom you invite count as one person with you").advise(ask_founder));
        }
        if membership.codes.len() >= MAX_CODES {
            return Err(NodeProblem::usage(format!("this node has made {MAX_CODES} codes"))
                .advise("send one of them again, or let a friend invite"));
        }
        circle::invite(&self.node.data.identity()?, &chain, people.unwrap_or(1)).ok_or_else(|| {
            NodeProblem::usage(format!("you cannot invite: {MAX_STEPS} invitations lie between the founder and you"))
                .advise(ask_founder)
        })
    }

    async fn read_circle(&self) -> Result<Option<(Membership, CircleStatus)>, NodeProblem> {
        let Some(membership) = self.node.membership.lock().clone() else { return Ok(None) };
        let status = self.node.handle().describe_circle().await;
        let status = status.map_err(|failure| failure::explain("read the state of the node", &failure))?;
        Ok(status.map(|status| (membership, status)))
    }

    /// Describes the circle for `neblo status`.
    pub(super) async fn describe_circle(&self) -> Result<Option<api::Circle>, NodeProblem> {
        let Some((membership, status)) = self.read_circle().await? else { return Ok(None) };
        Ok(Some(api::Circle {
            is_founder: membership.read_chain()?.steps.is_empty(),
            title: membership.title,
            people_here: status.people_here,
            people_known: status.people_known,
            is_removed: status.is_removed,
        }))
    }

    /// Adds own codes that the database lacks, because it is older than they are. Returns the circle with them.
    ///
    /// A `pasted` code names its inviter. And the first code of each member is one of the founder's.
    async fn recover_codes(&self, pasted: Option<&Invite>) -> Result<(Membership, CircleStatus), NodeProblem> {
        let (membership, status) = self.read_circle().await?.ok_or_else(explain_open_network)?;
        let chain = membership.read_chain()?;
        let used =
            status.nodes.iter().filter_map(|node| node.codes.first().cloned()).filter(|_| chain.steps.is_empty());
        let own = used.chain(pasted.filter(|invite| invite.inviter == chain).map(circle::name_code));
        let mut lost: BTreeSet<_> = own.map(|key| hex::encode(&*key)).collect();
        membership.codes.iter().for_each(|code| _ = lost.remove(&code.key));
        if lost.is_empty() {
            return Ok((membership, status));
        }
        let add = move |membership: &mut Membership| {
            // Another command may have added them meanwhile.
            membership.codes.iter().for_each(|code| _ = lost.remove(&code.key));
            let made = read_clock();
            let recover = |key| IssuedCode { key, name: None, people: 1, made, is_removed: false, is_recovered: true };
            membership.codes.extend(lost.into_iter().map(recover));
            Ok(membership.clone())
        };
        let service = self.clone();
        Ok((run_blocking(move || service.change_membership(add)).await?, status))
    }

    /// Lists the codes that this node has made.
    pub(crate) async fn list_codes(&self) -> Result<Vec<ListedCode>, NodeProblem> {
        let (membership, status) = self.recover_codes(None).await?;
        let list = |(number, code): (usize, IssuedCode)| {
            let key = read_key(&code);
            let came = || status.nodes.iter().filter(|node| node.codes.contains(&key));
            ListedCode {
                number,
                people: code.people,
                age: read_clock().saturating_sub(code.made),
                computers: came().count(),
                here: came().filter(|node| node.is_here).count(),
                is_removed: code.is_removed,
                is_recovered: code.is_recovered,
                name: code.name,
            }
        };
        Ok((1..).zip(membership.codes).map(list).collect())
    }

    /// Takes back the codes that the user means. Returns them with the computers that were behind them.
    pub(crate) async fn remove_codes(&self, typed: &str) -> Result<Vec<ListedCode>, NodeProblem> {
        let pasted = typed.parse::<JoinCode>().ok().and_then(|code| code.circle).map(|circle| circle.invite);
        let codes = self.recover_codes(pasted.as_ref()).await?.0.codes;
        let mut listed = self.list_codes().await?;
        let meant = find_meant(&codes, typed, pasted.as_ref());
        listed.retain(|code| meant.contains(&code.number));
        if listed.is_empty() && pasted.is_none() && codes.iter().any(|code| code.is_recovered && !code.is_removed) {
            return Err(NodeProblem::new(
                Code::NotFound,
                "no code has this name; those made after your backup have lost theirs",
            )
            .next(NextStep::ListCodes));
        }
        if listed.is_empty() {
            return Err(NodeProblem::new(Code::NotFound, "you have made no such code").next(NextStep::ListCodes));
        }
        for (_, code) in (1..).zip(&codes).filter(|(number, _)| meant.contains(number)) {
            let removed = self.node.handle().remove_code(read_key(code)).await;
            removed.map_err(|failure| failure::explain("take the code back", &failure))?;
        }
        let service = self.clone();
        run_blocking(move || {
            service.change_membership(|membership| {
                let codes = (1..).zip(&mut membership.codes).filter(|(number, _)| meant.contains(number));
                codes.for_each(|(_, code)| code.is_removed = true);
                Ok(())
            })
        })
        .await?;
        Ok(listed.into_iter().map(|code| ListedCode { is_removed: true, ..code }).collect())
    }
}

fn read_key(code: &IssuedCode) -> CodeKey {
    hex::decode(&code.key).ok().and_then(CodeKey::new).unwrap_or_default()
}

/// Returns the numbers of the codes with this number, name or text. One friend may have got several.
fn find_meant(codes: &[IssuedCode], typed: &str, pasted: Option<&Invite>) -> Vec<usize> {
    if let Ok(number) = typed.trim().parse() {
        return vec![number];
    }
    let pasted = pasted.map(circle::name_code);
    let is_meant = |code: &IssuedCode| match &pasted {
        Some(key) => read_key(code) == *key,
        None => code.name.as_ref().is_some_and(|name| fold(name) == fold(typed.trim())),
    };
    (1..).zip(codes).filter(|(_, code)| is_meant(code)).map(|(number, _)| number).collect()
}
