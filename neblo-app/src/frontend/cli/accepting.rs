//! Saves a code, a recovery text or a friend's addresses in a data directory whose node is off.

use std::path::Path;

use neblo_host::Error;

use super::ask::{Answered, ask};
use crate::{
    formats::codes::circle::Pasted,
    frontend::output::Output,
    node::membership::prepare_to_accept,
    problem::{Code, NextStep, NodeProblem, Problem},
};

/// Saves a pasted text in the data directory. Its user has agreed to its path policy.
pub(super) fn accept(data_dir: &Path, pasted: &Pasted, same_network: bool, out: Output) -> Result<(), Problem> {
    let network = pasted.network();
    let secret = match pasted {
        Pasted::Invitation(code) => code.network.secret,
        Pasted::Recovery(text) => text.network().secret,
        Pasted::Addresses(_) => None,
    };
    let builder = prepare_to_accept(data_dir, network, secret, &super::background::choose_randomness(data_dir))?;
    let accepted = match pasted {
        Pasted::Invitation(code) => {
            builder.with_accepting_paper_policy(true).with_accepting_merge(same_network).accept(code)
        }
        Pasted::Addresses(message) => builder.accept_addresses(message),
        Pasted::Recovery(text) => builder.recover(text),
    };
    match accepted {
        Ok(_) => Ok(()),
        Err(Error::MayMerge) => {
            let merges = format!(
                "you are already in a network named {network}, but know nobody in this code; if it is for another one, \
                 both become one, and all members can find what you publish"
            );
            confirm(out, &merges, "--same-network, or keep the networks apart with --data-dir and a new folder")?;
            accept(data_dir, pasted, true, out)
        }
        Err(Error::OtherNetwork) => {
            let problem = NodeProblem::usage(format!("you are already in another network named {network}"));
            Err(problem.next(NextStep::UseAnotherDirectory).into())
        }
        Err(error) => Err(NodeProblem::from(error).into()),
    }
}

/// Returns whether the node will meet through IPFS. `chosen` is what its user has said so far, by an option or in the settings.
///
/// If only the pasted text wants IPFS, the user must agree. Joining without it would not help, because the text may name hosts of IPFS.
pub(super) fn agree_on_ipfs(out: Output, chosen: Option<bool>, is_wanted: bool) -> Result<bool, Problem> {
    if chosen.is_none() && is_wanted {
        let reveals = "this circle meets through IPFS, whose public hosts see your IP address and that you run NEBLO";
        confirm(out, reveals, "--meet-through-ipfs")?;
    }
    Ok(chosen.unwrap_or(is_wanted))
}

/// Asks for confirmation in a terminal. Without one, the user must pass `option`.
pub(super) fn confirm(out: Output, why: &str, option: &str) -> Result<(), Problem> {
    match ask(out, &format!("{why}.\nJoin?")) {
        Some(Answered::Yes) => Ok(()),
        Some(_) => Err(Problem::new(Code::Interrupted, "not joined")),
        None => Err(Problem::usage(why).hint(format!("if you want that, add {option}"))),
    }
}
