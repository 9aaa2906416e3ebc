//! Invites friends, ends invitations, and keeps the circle's founder and addresses. The host does the work.

use std::collections::BTreeSet;

use libp2p::{Multiaddr, multiaddr::Protocol};
use neblo_behaviour::internal::address::is_circuit;
use neblo_host::circle::{Invitation, InviteOptions, IssuedCode};
use neblo_host::code::{CodeError, InvitedPeer};
use neblo_host::{Error, JoinCode, address::Reach};

use super::Service;
use crate::{
    formats::{
        codes::circle::Pasted,
        network::{Policy, check_title},
        spelling::fold,
    },
    model::{self, InviteRequest, ListedCode, Reached, reachability::classify_advice},
    node::{diagnosis::name_host, membership::explain_circle_trouble, run_blocking},
    problem::{Code, NextStep, NodeProblem},
};

impl Service {
    /// Creates a code with which others join the network, and says where it works.
    pub(crate) async fn invite(&self, request: InviteRequest) -> Result<model::Invitation, NodeProblem> {
        let service = self.clone();
        run_blocking(move || service.write_invitation(request)).await
    }

    pub(super) fn write_invitation(&self, request: InviteRequest) -> Result<model::Invitation, NodeProblem> {
        request.name.as_deref().map_or(Ok(()), check_title)?;
        self.node.check_membership()?;
        let host = self.node.net.host();
        let options = InviteOptions::default().with_name(request.name).with_people(request.people);
        let Invitation { code, reach, .. } = host.invite(options).map_err(|error| match error {
            Error::NoAddress if self.node.config().hide_home => {
                NodeProblem::new(Code::Unreachable, "you hide your home, and know no friend whom others can reach")
                    .next(NextStep::AnnounceWayIn)
            }
            error => error.into(),
        })?;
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
        Ok(model::Invitation {
            code: code.to_string(),
            network: code.network.name.clone(),
            join_cost: code.network.join_cost,
            path_policy: Policy::of(&code.network),
            subgroup_size: code.network.subgroup_size,
            reach,
            peers: code.peers.iter().map(describe_peer).collect(),
            next: next_step.clone().map(classify_advice),
            next_step,
            people: code.people(),
            gives_away: self.list_own_hosts(&code.bootstrap()),
        })
    }

    /// Lists the IP addresses and host names at which these addresses lead to this node without a relay.
    fn list_own_hosts(&self, addresses: &[Multiaddr]) -> Vec<String> {
        let own_end = Protocol::P2p(self.node.net.peer_id());
        let own =
            addresses.iter().filter(|address| !is_circuit(address) && address.iter().last() == Some(own_end.clone()));
        BTreeSet::from_iter(own.map(name_host)).into_iter().collect()
    }

    /// Describes the circle, and the trouble that it has with this node.
    pub(super) async fn describe_circle(&self) -> Result<(Option<model::Circle>, Option<NodeProblem>), NodeProblem> {
        let circle = match self.node.net.host().describe_circle().await {
            Err(Error::NoCircle) => return Ok((None, None)),
            described => described?,
        };
        let no_room = self.node.check_room().await.err();
        let is_turned_away = no_room.is_some();
        let trouble = explain_circle_trouble(&circle).or(no_room);
        let described = model::Circle {
            is_founder: circle.is_founder,
            title: circle.title,
            people_here: circle.people_here,
            people_known: circle.people_known,
            is_removed: circle.is_removed,
            is_latecomer: circle.is_latecomer,
            has_new_identity: circle.has_new_identity,
            needs_recovery_text: circle.needs_recovery_text,
            is_recovering: circle.is_recovering,
            has_moved: circle.has_moved,
            overused_codes: circle.overused_codes,
            untold_codes: self.list_untold_codes().len(),
            is_full: circle.is_full,
            is_turned_away,
        };
        Ok((Some(described), trouble))
    }

    pub(crate) async fn write_recovery_text(&self) -> Result<model::Recovery, NodeProblem> {
        let host = self.node.net.host().clone();
        let text = run_blocking(move || host.write_recovery_text().map_err(explain_without_circle)).await?;
        Ok(model::Recovery { text: text.to_string(), addresses: write_addresses(text.addresses()) })
    }

    pub(crate) async fn write_address_message(&self) -> Result<model::AddressMessage, NodeProblem> {
        let host = self.node.net.host().clone();
        let message = run_blocking(move || host.write_address_message().map_err(explain_without_circle)).await?;
        let reachability = self.node.net.reachability();
        let warning = reachability.to_do.filter(|_| reachability.state == Reached::Local);
        let warning =
            warning.map(|to_do| format!("this message may lead to you only within your own network; {to_do}"));
        Ok(model::AddressMessage {
            warning,
            gives_away: self.list_own_hosts(&message.addresses()),
            message: message.to_string(),
            addresses: write_addresses(&message.addresses()),
        })
    }

    /// Takes the addresses in a member's message or code.
    pub(crate) async fn accept_addresses(&self, text: &str) -> Result<model::AcceptedAddresses, NodeProblem> {
        let host = self.node.net.host();
        let (accepted, addresses) = match Pasted::parse(text)? {
            Pasted::Addresses(message) => (host.accept_addresses(&message).await, message.addresses()),
            Pasted::Invitation(code) => (host.accept_addresses_of(&code).await, code.bootstrap()),
            Pasted::Recovery(_) => {
                return Err(NodeProblem::usage("this is a recovery text, not a message from a friend"));
            }
        };
        accepted.map_err(explain_without_circle)?;
        Ok(model::AcceptedAddresses { addresses: write_addresses(&addresses) })
    }

    /// Lists the codes that this node has made.
    pub(crate) async fn list_codes(&self) -> Result<Vec<ListedCode>, NodeProblem> {
        let host = self.node.net.host();
        let (codes, is_founder) = (host.list_codes().await?, host.describe_circle().await?.is_founder);
        let untold = self.list_untold_codes();
        Ok(codes.into_iter().map(|code| describe_code(code, is_founder, &untold)).collect())
    }

    /// Takes back the codes with this number, name or text. Returns them with the computers that were behind them.
    pub(crate) async fn remove_codes(&self, typed: &str) -> Result<Vec<ListedCode>, NodeProblem> {
        let meant = self.find_codes(typed).await?;
        let _alone = self.untold.changing.lock().await;
        for code in &meant {
            self.record_untold(code.number).await;
            self.node.net.host().remove(code.number).await?;
        }
        let untold = self.list_untold_codes();
        let describe = |code: ListedCode| ListedCode {
            is_removed: true,
            is_overused: false,
            is_untold: untold.contains(&code.number),
            ..code
        };
        Ok(meant.into_iter().map(describe).collect())
    }

    /// Closes the codes with this number, name or text. Returns them with the computers that stay.
    pub(crate) async fn close_codes(&self, typed: &str) -> Result<Vec<ListedCode>, NodeProblem> {
        let _alone = self.untold.changing.lock().await;
        for code in self.find_codes(typed).await? {
            if !code.is_closed && !code.is_removed {
                self.record_untold(code.number).await;
            }
            self.node.net.host().close_code(code.number).await?;
        }
        self.find_codes(typed).await
    }

    async fn find_codes(&self, typed: &str) -> Result<Vec<ListedCode>, NodeProblem> {
        let host = self.node.net.host();
        let number = match typed.parse::<JoinCode>() {
            Ok(code) => Some(host.find_code(&code).await?),
            Err(error @ CodeError::Several) => return Err(NodeProblem::usage(error.to_string())),
            Err(_) => typed.trim().parse().ok(),
        };
        // One friend may have got several.
        let is_meant = |code: &ListedCode| match number {
            Some(number) => code.number == number,
            None => code.name.as_ref().is_some_and(|name| fold(name) == fold(typed.trim())),
        };
        let (meant, others): (Vec<_>, Vec<_>) = self.list_codes().await?.into_iter().partition(is_meant);
        if meant.is_empty() && others.iter().any(|code| code.is_recovered && !code.is_removed) {
            let message = "no code has this name; those made on another computer or after your backup have lost theirs";
            return Err(NodeProblem::new(Code::NotFound, message).next(NextStep::ListCodes));
        }
        if meant.is_empty() {
            return Err(Error::UnknownCode.into());
        }
        Ok(meant)
    }
}

/// Words an error of a call that has nothing to do with taking codes back.
fn explain_without_circle(error: Error) -> NodeProblem {
    match error {
        Error::NoCircle => NodeProblem::usage("this network is no circle").next(NextStep::FoundCircle),
        Error::OtherNetwork => NodeProblem::usage("this is for another circle than yours"),
        error => error.into(),
    }
}

fn write_addresses(addresses: &[Multiaddr]) -> Vec<String> {
    addresses.iter().map(ToString::to_string).collect()
}

fn describe_peer(peer: &InvitedPeer) -> model::InvitedPeer {
    model::InvitedPeer {
        peer_id: peer.id.to_string(),
        addresses: peer.addresses.iter().map(ToString::to_string).collect(),
    }
}

fn describe_code(code: IssuedCode, is_founder: bool, untold: &BTreeSet<usize>) -> ListedCode {
    let IssuedCode {
        number, name, people, age, computers, here, is_removed, is_recovered, is_closed, is_overused, ..
    } = code;
    let (age, used_by) = (age.as_secs(), code.used_by.iter().map(ToString::to_string).collect());
    let (is_untold, is_own) = (untold.contains(&number) && (is_removed || is_closed), is_founder && people == 0);
    ListedCode {
        number,
        name,
        people,
        age,
        computers,
        here,
        is_removed,
        is_recovered,
        is_closed,
        is_overused,
        is_untold,
        is_own,
        used_by,
    }
}
