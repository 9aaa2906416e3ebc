//! Saves a code, a recovery text or a friend's addresses in a data directory whose node is off.

use std::path::Path;

use neblo_host::Error;

use super::ask::{Answered, ask};
use crate::{
    formats::codes::circle::Pasted,
    frontend::output::Output,
    node::membership::prepare_to_accept,
    problem::{Code, NextStep, NodeProblem, Problem},
    randomness::Randomness,
};

/// Saves a pasted text in the data directory. Its user has agreed to its path policy.
pub(super) fn accept(data_dir: &Path, pasted: &Pasted, same_network: bool, out: Output) -> Result<(), Problem> {
    let network = pasted.network();
    let secret = match pasted {
        Pasted::Invitation(code) => code.network.secret,
        Pasted::Recovery(text) => text.network().secret,
        Pasted::Addresses(_) => None,
    };
    let builder = prepare_to_accept(data_dir, network, secret, &Randomness::System)?;
    let accepted = match pasted {
        Pasted::Invitation(code) => builder.allow_paper_policy(true).allow_merge(same_network).accept(code),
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

/// Asks for confirmation in a terminal. Without one, the user must pass `option`.
pub(super) fn confirm(out: Output, why: &str, option: &str) -> Result<(), Problem> {
    match ask(out, &format!("{why}.\nJoin?")) {
        Some(Answered::Yes) => Ok(()),
        Some(_) => Err(Problem::new(Code::Interrupted, "not joined")),
        None => Err(Problem::usage(why).hint(format!("if you want that, add {option}"))),
    }
}
