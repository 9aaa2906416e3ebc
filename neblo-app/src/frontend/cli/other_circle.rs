//! Without `--network`, a command takes the only running node. Its user may mean another circle, whose node is off.

use super::{
    Env,
    ask::{Answered, ask},
    data_dir::{is_running, read_network},
};
use crate::problem::{Code, Problem};

/// The harm of a command in the wrong circle.
#[derive(Clone, Copy, Debug)]
pub(super) enum Stake {
    Nothing,
    /// Its user reads the answer of the wrong circle.
    Misleads,
    /// The wrong people get something. The text begins the question for its user.
    Tells(&'static str),
}

impl Env {
    /// Asks people before a command acts in a circle that is only a guess. Scripts get a warning.
    pub(super) fn check_other_circles(&self, stake: Stake) -> Result<(), Problem> {
        if self.network.is_some() || matches!(stake, Stake::Nothing) {
            return Ok(());
        }
        let (running, off): (Vec<_>, Vec<_>) = self.data_dirs.list_used().into_iter().partition(|dir| is_running(dir));
        let ([running], [first, ..]) = (&running[..], &off[..]) else { return Ok(()) };
        let (guess, first) = (read_network(running), read_network(first));
        let off = off.iter().map(|dir| read_network(dir)).collect::<Vec<_>>().join(", ");
        let answer = match stake {
            Stake::Tells(what) if self.out.is_watched() => {
                ask(self.out, &format!("Your node for {off} is off. {what} {guess}?"))
            }
            _ => None,
        };
        match answer {
            Some(Answered::Yes) => {}
            Some(Answered::No | Answered::Nothing) => {
                return Err(Problem::new(Code::Interrupted, "nothing was done").hint(format!(
                    "start the other node: neblo up --background --network {first}; then add --network {first}"
                )));
            }
            None => self.out.say(format_args!(
                "warning: your node for {off} is off, so this is for {guess}; --network names the one you mean"
            )),
        }
        Ok(())
    }
}
