//! Answers the commands that wait until rows are gone. Either client may have a publication.

use std::collections::BTreeMap;

use super::{Node, Step, part};
use crate::client::RowState;
use crate::context::Peer;
use crate::interface::{Answer, Failure, Limit, PublicationId, Token};

/// Most commands that wait.
const MAX_AWAITED: usize = 4_096;

/// The waiting commands, each with its publication. One without a publication waits for all withdrawals.
pub(super) type AwaitedWithdrawals = BTreeMap<Token, Option<PublicationId>>;

impl<P: Peer> Node<P> {
    pub(super) fn withdraw(&mut self, step: &mut Step<'_, P>, token: Token, publication: PublicationId) {
        part!(self, step, over_paths | ctx | self.client.withdraw(ctx, publication));
        self.call_open_client(step, |client, ctx| client.withdraw(ctx, publication));
        if token != 0 {
            self.client.owe_withdrawal(publication);
            self.open_client.owe_withdrawal(publication);
            self.await_withdrawals(step, token, Some(publication));
        }
    }

    pub(super) fn await_withdrawals(
        &mut self,
        step: &mut Step<'_, P>,
        token: Token,
        publication: Option<PublicationId>,
    ) {
        match self.find_withdrawal_answer(publication) {
            Some(answer) => Self::answer(step, token, answer),
            None if self.awaited_withdrawals.len() >= MAX_AWAITED => {
                Self::answer(
                    step,
                    token,
                    Answer::Failed(Limit::Calls { what: "withdrawals", max: MAX_AWAITED }.into()),
                );
            }
            None => _ = self.awaited_withdrawals.insert(token, publication),
        }
    }

    /// Answers each command that need not wait any longer.
    pub(super) fn answer_withdrawals(&mut self, step: &mut Step<'_, P>) {
        for (token, publication) in std::mem::take(&mut self.awaited_withdrawals) {
            self.await_withdrawals(step, token, publication);
        }
    }

    /// Returns the answer to a command, or `None` while it must wait.
    fn find_withdrawal_answer(&self, publication: Option<PublicationId>) -> Option<Answer> {
        let Some(id) = publication else {
            let is_pending = self.client.owes_withdrawals() || self.open_client.owes_withdrawals();
            return if is_pending { None } else { Some(Answer::Ok) };
        };
        match self.client.find_row_state(id).max(self.open_client.find_row_state(id)) {
            RowState::Withdrawing => None,
            RowState::Gone => Some(Answer::Ok),
            // The application has announced it again meanwhile.
            RowState::Announced => Some(Answer::Failed(Failure::StillListed)),
            // An earlier run may have left a row, and only its announcement has the secret to remove that.
            RowState::Unknown => Some(Answer::Failed(Failure::Invalid(
                "the node has not announced this publication since it started: announce it, and then withdraw it",
            ))),
        }
    }
}
