//! Passes the application's commands to the parts.

use super::log::log_answer;
use super::{Node, Output, ReplyTo, Step, check_port, part};
use crate::context::Peer;
use crate::interface::{Answer, Command, Failure, Token};
use crate::messaging::{Hiding, OutgoingRequest};
use crate::topics::Caller;

fn answer_end_of_code(is_kept: bool) -> Answer {
    match is_kept {
        true => Answer::Ok,
        false => Answer::Failed(Failure::Invalid("this node is in no circle, or may take back no more codes")),
    }
}

impl<P: Peer> Node<P> {
    pub(super) fn on_command(&mut self, step: &mut Step<'_, P>, command: Command<P>) {
        match command {
            Command::Subscribe { token, known } => self.subscribe(step, token, known),
            Command::CreateRing { token, known } => self.create_ring(step, token, known),
            Command::Rejoin { token, known } => self.rejoin(step, token, known),
            Command::AddKnownPeers { known } => self.add_known_peers(step, known),
            Command::AllowWeak => self.renew_consent(step),
            Command::SetConsent { consent } => self.set_consent(step, Some(consent)),
            Command::RefuseWeak => self.set_consent(step, None),
            Command::Leave { token } => self.leave(step, token),
            Command::Send { token, recipients, port, to, payload } => {
                let result = check_port(port).and_then(|()| {
                    self.messaging(step, |messaging, ctx, router| {
                        messaging.send(ctx, router, recipients, port, to, payload)
                    })
                });
                let answer = match result {
                    Ok(()) => {
                        self.ring.on_data_flow();
                        Answer::Ok
                    }
                    Err(failure) => Answer::Failed(failure),
                };
                Self::answer(step, token, answer);
            }
            Command::Request { token, recipients, port, to, payload, timeout } => match check_port(port) {
                Ok(()) => {
                    let request =
                        OutgoingRequest { recipients, port, to, payload, wait: timeout, via: None, hiding: None };
                    self.send_request(step, request, ReplyTo::Application(token));
                }
                Err(failure) => Self::answer(step, token, Answer::Failed(failure)),
            },
            Command::SendHidden { token, recipients, port, to, payload, timeout, allow_weak } => {
                let hiding = Some(Hiding { allow_weak, is_one_way: true });
                let message = OutgoingRequest { recipients, port, to, payload, wait: timeout, via: None, hiding };
                self.send_hidden(step, token, message);
            }
            Command::RequestHidden { token, recipients, port, to, payload, timeout, allow_weak } => {
                let hiding = Some(Hiding { allow_weak, is_one_way: false });
                let request = OutgoingRequest { recipients, port, to, payload, wait: timeout, via: None, hiding };
                self.send_hidden(step, token, request);
            }
            Command::CallExit { token, call } => {
                let sent = self.call_exit(step, token, *call);
                Self::answer_failure(step, token, sent);
            }
            Command::SetExitService { secret } => self.set_exit_service(step, secret),
            Command::AnswerExitCall { flight, payload } => self.answer_exit_call(step, flight, payload),
            Command::Cancel { token } => self.cancel(step, token),
            Command::SetHandler { port, kind, on } => self.set_handler(step, port, kind, on),
            Command::SetRangeHandlers { migration, regeneration } => {
                let handlers = &mut self.handlers;
                handlers.migration = migration.unwrap_or(handlers.migration);
                handlers.regeneration = regeneration.unwrap_or(handlers.regeneration);
                self.ring.set_has_data(handlers.migration);
            }
            Command::Pass { pass, passage } => {
                self.messaging(step, |messaging, ctx, router| messaging.pass(ctx, router, pass, passage));
            }
            Command::RangeWorkDone { work } => self.on_range_work_done(step, work),
            Command::RangeWorkFailed { work } => self.on_range_work_failed(step, work),
            Command::Owns { token, address } => {
                Self::answer(step, token, Answer::Owns(self.ring.ownership(address)));
            }
            Command::Respond { ask, payload } => self.respond(step, ask, payload),
            Command::Announce { .. }
            | Command::Withdraw { .. }
            | Command::Pause { .. }
            | Command::Resume { .. }
            | Command::Lookup { .. }
            | Command::Connect { .. }
            | Command::AnnounceOpenly { .. }
            | Command::ConnectOpenly { .. }
            | Command::ConnectToServer { .. }
            | Command::AvoidFirstRelays { .. }
            | Command::DirectoryAnswer { .. }
            | Command::FollowCatalogue { .. }
            | Command::ReplayRows => self.mechanism.on_command(self, step, command),
            Command::AwaitWithdrawals { token } => self.await_withdrawals(step, token, None),
            // There, a row goes with its publisher anyway.
            Command::Abandon { publication } if self.config.path_policy.is_paper() => {
                self.on_command(step, Command::Withdraw { token: 0, publication });
            }
            Command::Abandon { publication } => {
                part!(self, step, over_paths | ctx | self.client.abandon(ctx, publication));
                self.call_open_client(step, |client, ctx| client.abandon(ctx, publication));
            }
            Command::Status { token } => {
                let status = self.status();
                Self::answer(step, token, Answer::Status(Box::new(status)));
            }
            Command::RemoveCode { token, code } => {
                let is_kept = part!(self, step, |ctx| self.subgroups.remove_code(ctx, &code));
                Self::answer(step, token, answer_end_of_code(is_kept));
            }
            Command::AddRemoval { token, removal } => {
                let is_kept = part!(self, step, |ctx| self.subgroups.add_removal(ctx, &removal));
                Self::answer(step, token, answer_end_of_code(is_kept));
            }
            Command::AddClosing { token, closing } => {
                let is_kept = part!(self, step, |ctx| self.subgroups.add_closing(ctx, closing));
                Self::answer(step, token, answer_end_of_code(is_kept));
            }
            Command::DescribeCircle { token } => {
                Self::answer(step, token, Answer::Circle(self.subgroups.describe_circle()));
            }
            Command::PreferRelays { relays } => {
                self.subgroups.prefer(relays.first().map(|(subgroup, _)| *subgroup));
                self.paths.prefer(relays);
            }
            Command::Details { token } => Self::answer(step, token, Answer::Details(Box::new(self.details()))),
            Command::SetClientMode { is_client } => self.set_client_mode(step, is_client),
            Command::StartTopics => _ = self.start_topics(step),
            Command::RestorePosts { saved } => {
                if self.start_topics(step).is_ok() {
                    part!(self, step, |ctx| self.topics.attach_storage(ctx, &saved));
                }
            }
            Command::PostsSaved { number, is_saved } => {
                part!(self, step, |ctx| self.topics.on_saved(ctx, number, is_saved));
            }
            Command::HoldPosts { token, on } => {
                let set =
                    self.start_topics(step).and_then(|()| part!(self, step, |ctx| self.topics.set_holding(ctx, on)));
                Self::answer(step, token, set.map_or_else(Answer::Failed, |()| Answer::Ok));
            }
            Command::SubmitEntry { token, entry, batch, allow_weak, max_wait } => {
                let caller = Caller { token, max_wait };
                let sent = self.submit_entry(step, caller, (entry, batch), allow_weak);
                Self::answer_failure(step, token, sent);
            }
        }
    }

    fn cancel(&mut self, step: &mut Step<'_, P>, token: Token) {
        let requests: Vec<u64> = self
            .open_requests
            .iter()
            .filter(|(_, reply_to)| matches!(reply_to, ReplyTo::Application(other) if *other == token))
            .map(|(request, _)| *request)
            .collect();
        for request in requests {
            self.open_requests.remove(&request);
            self.messaging.cancel(request);
            self.depart_soon(step);
        }
        if self.subscription.token == Some(token) {
            self.stop_joining(step);
        }
        self.awaited_withdrawals.remove(&token);
        part!(self, step, |ctx| self.topics.cancel_call(ctx, token));
        self.mechanism.on_command(self, step, Command::Cancel { token });
    }

    pub(super) fn answer(step: &mut Step<'_, P>, token: Token, answer: Answer) {
        log_answer(&answer);
        step.out.push(Output::Done { token, answer });
    }

    pub(super) fn answer_failure(step: &mut Step<'_, P>, token: Token, result: Result<(), Failure>) {
        if let Err(failure) = result {
            Self::answer(step, token, Answer::Failed(failure));
        }
    }
}
