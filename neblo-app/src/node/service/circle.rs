//! Invites friends, and takes invitations back. The host does the work.

use neblo_host::circle::{Invitation, InviteOptions, IssuedCode};
use neblo_host::{Error, JoinCode, address::Reach, code::InvitedPeer};

use super::Service;
use crate::{
    api::{self, InviteRequest, ListedCode, Reached},
    network::{Policy, check_title},
    node::run_blocking,
    problem::{Code, NextStep, NodeProblem},
    spelling::fold,
};

impl Service {
    /// Creates a code with which others join the network, and says where it works.
    pub(crate) async fn invite(&self, request: InviteRequest) -> Result<api::CommandInvitation, NodeProblem> {
        let service = self.clone();
        run_blocking(move || service.write_invitation(request)).await
    }

    pub(super) fn write_invitation(&self, request: InviteRequest) -> Result<api::CommandInvitation, NodeProblem> {
        request.name.as_deref().map_or(Ok(()), check_title)?;
        let (host, mut options) = (self.node.net.host(), InviteOptions::default());
        (options.name, options.people) = (request.name, request.people);
        let Invitation { code, reach, .. } = host.invite(options)?;
        let (how, here) = (self.node.net.reachability(), host.peers());
        let is_here = |peer: &InvitedPeer| peer.id == host.peer_id() || here.iter().any(|other| other.id == peer.id);
        let is_public = matches!(how.state, Reached::Public | Reached::Forwarded);
        let next_step = if !code.peers.iter().any(is_here) {
            Some("the computers in this code are off now; it works once one of them is back".to_owned())
        } else if reach < Reach::Internet && code.meets {
            Some("wait until this node has a public relay".to_owned())
        } else {
            how.to_do.filter(|_| reach < Reach::Internet || is_public && !how.is_tested)
        };
        let invitation = api::Invitation {
            code: code.to_string(),
            network: code.network.name.clone(),
            join_cost: code.network.join_cost,
            path_policy: Policy::of(&code.network),
            subgroup_size: code.network.subgroup_size,
            reach,
            peers: code.peers.iter().map(describe_peer).collect(),
        };
        Ok(api::CommandInvitation { invitation, next_step, people: code.people() })
    }

    pub(super) async fn describe_circle(&self) -> Result<Option<api::Circle>, NodeProblem> {
        let circle = match self.node.net.host().describe_circle().await {
            Err(Error::NoCircle) => return Ok(None),
            described => described?,
        };
        Ok(Some(api::Circle {
            is_founder: circle.is_founder,
            title: circle.title,
            people_here: circle.people_here,
            people_known: circle.people_known,
            is_removed: circle.is_removed,
        }))
    }

    /// Lists the codes that this node has made.
    pub(crate) async fn list_codes(&self) -> Result<Vec<ListedCode>, NodeProblem> {
        Ok(self.node.net.host().list_codes().await?.into_iter().map(describe_code).collect())
    }

    /// Takes back the codes with this number, name or text. Returns them with the computers that were behind them.
    pub(crate) async fn remove_codes(&self, typed: &str) -> Result<Vec<ListedCode>, NodeProblem> {
        let host = self.node.net.host();
        let pasted = typed.parse::<JoinCode>().ok();
        let number = match &pasted {
            Some(code) => Some(host.find_code(code).await?),
            None => typed.trim().parse().ok(),
        };
        // One friend may have got several.
        let is_meant = |code: &ListedCode| match number {
            Some(number) => code.number == number,
            None => code.name.as_ref().is_some_and(|name| fold(name) == fold(typed.trim())),
        };
        let (meant, others): (Vec<_>, Vec<_>) = self.list_codes().await?.into_iter().partition(is_meant);
        if meant.is_empty() && others.iter().any(|code| code.is_recovered && !code.is_removed) {
            let message = "no code has this name; those made after your backup have lost theirs";
            return Err(NodeProblem::new(Code::NotFound, message).next(NextStep::ListCodes));
        }
        if meant.is_empty() {
            return Err(Error::UnknownCode.into());
        }
        for code in &meant {
            host.remove(code.number).await?;
        }
        Ok(meant.into_iter().map(|code| ListedCode { is_removed: true, ..code }).collect())
    }
}

fn describe_peer(peer: &InvitedPeer) -> api::InvitedPeer {
    api::InvitedPeer {
        peer_id: peer.id.to_string(),
        addresses: peer.addresses.iter().map(ToString::to_string).collect(),
    }
}

fn describe_code(code: IssuedCode) -> ListedCode {
    let IssuedCode { number, name, people, age, computers, here, is_removed, is_recovered, .. } = code;
    ListedCode { number, name, people, age: age.as_secs(), computers, here, is_removed, is_recovered }
}
