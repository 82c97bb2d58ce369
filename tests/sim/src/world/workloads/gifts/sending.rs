//! Sends gifts and looks up sends with an unknown outcome, by the rules of `commerce/handlers/src/gift`.
//!
//! A *turn* is the cluster's permission for one send attempt.

use bytes::Bytes;
use checkers::gifts::history::Kind as Sort;
use commerce_rules::CommandKind;
use commerce_rules::gift::{
    BeginSend, Gift, NextChannel, ReportSent, ResolveSend, SendAttempt, SendCheckResult, SendLater, SendUnknown,
    SendWork, prepared,
};
use commerce_rules::notification::Channel;
use executor::Outcome;
use scheduler::injected_bugs::{self, Bug};

use super::Gifts;
use super::executors::{Happened, Next, Refused};
use super::provider::{Class, LATE_MAX, ProviderResponse, Request, Sent as Handed};
use crate::coverage::Coverage;
use crate::events::{MS, Micros, SECOND};

/// The time after requesting a turn within which its provider call must start.
const VALIDITY: Micros = SECOND;
/// The maximum time from the grant of a turn until the provider lists its message.
const SETTLE: Micros = VALIDITY + LATE_MAX;
/// The maximum number of expired turns that one attempt renews.
const EXPIRIES_MAX: u32 = 3;
/// The attempts in which an executor with the right provider may resume a turn, or look up its message.
const ATTEMPTS_WITHOUT_PROVIDER: u32 = 6;
const FIND_ATTEMPTS_WITHOUT_PROVIDER: u32 = 5;
/// The number of lookup attempts without a response after which the gift needs manual review.
const FIND_ATTEMPTS_MAX: u32 = 19;

/// The state of a job that sends a gift.
#[derive(Debug)]
pub struct Sending {
    work: SendWork,
    attempt: u32,
    /// The channels for which the executor has no provider.
    missing: Vec<Channel>,
    rejected: Vec<SendAttempt>,
    turn: Option<Turn>,
    at: Place,
    /// The time at which the newest turn was requested.
    requested_ms: u64,
    /// The nonce of that request.
    nonce: u64,
    expiries: u32,
}

/// A turn that the cluster has granted.
#[derive(Clone, Debug)]
struct Turn {
    number: u32,
    channel: Channel,
    resumed: bool,
    key: String,
    link: Option<Bytes>,
}

/// The current step of a send job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    /// Requesting the first turn of a prepared gift.
    AsksPrepared,
    /// Requesting a turn.
    Asks,
    /// Requesting a turn to replace an unused one.
    Renews,
    /// Asking the provider whether it has the message of a resumed turn.
    LooksFirst,
    /// Waiting for the provider's list to catch up.
    Rests,
    /// Asking the provider again.
    LooksAgain,
    /// Submitting the message.
    Hands,
    /// Asking the provider whether it has the message, because the submission got no response.
    LooksAfter,
}

impl Sending {
    #[must_use]
    pub fn new(work: SendWork, attempt: u32, missing: Vec<Channel>) -> Sending {
        let rejected = Vec::new();
        Sending {
            work,
            attempt,
            missing,
            rejected,
            turn: None,
            at: Place::Asks,
            requested_ms: 0,
            nonce: 0,
            expiries: 0,
        }
    }

    /// Returns the next step, given the result of the last one.
    pub fn next(&mut self, gifts: &mut Gifts, coverage: &mut Coverage, what: Happened, true_ms: u64) -> Next {
        match what {
            Happened::Begun => self.ask_first(gifts, true_ms),
            Happened::Decided(Ok(reply)) if self.at == Place::AsksPrepared => {
                self.begin_prepared(gifts, coverage, *reply, true_ms)
            }
            Happened::Decided(Ok(reply)) => self.begin(gifts, coverage, *reply, true_ms),
            Happened::Decided(Err(Refused(why))) | Happened::Read(Err(Refused(why))) => Next::again(&why, None),
            Happened::Rested => self.look(Place::LooksAgain),
            Happened::Provided(said) => self.heard(gifts, said, true_ms),
            Happened::Read(Ok(_)) => Next::again("out of order", None),
        }
    }

    /// Requests a prepared turn even if the gift has had one, as a server with a stale read would.
    fn ask_first(&mut self, gifts: &mut Gifts, true_ms: u64) -> Next {
        let prepared = gifts.prepared.get(&self.work.gift).filter(|_| self.work.round == 1);
        let next = prepared.map(|gift| (gift.version, gift.next_channel(self.named_missing())));
        let Some((version, NextChannel { channel: Some(channel), skipped_channels: passed_over })) = next else {
            return self.ask(gifts, Place::Asks, true_ms);
        };
        (self.at, self.requested_ms, self.nonce) = (Place::AsksPrepared, true_ms, nonce(gifts));
        let (expires_at, remind_at) = validity(gifts, true_ms);
        let (gift, channel) = (self.work.gift.clone(), channel.into());
        let passed_over = passed_over.into_iter().map(i32::from).collect();
        let begin = vec![prepared::BeginFirstTurn {
            gift_id: gift,
            expected_version: version,
            expires_at,
            remind_at,
            skipped_channels: passed_over,
            channel,
            nonce: self.nonce,
        }];
        Next::Command(Box::new(super::upkeep::kind(&prepared::Command { turns_to_begin: begin, ..Default::default() })))
    }

    fn begin_prepared(
        &mut self,
        gifts: &mut Gifts,
        coverage: &mut Coverage,
        reply: commerce_rules::Reply,
        true_ms: u64,
    ) -> Next {
        let granted = reply
            .decode_business_answer::<prepared::PreparedGiftBusiness>()
            .ok()
            .and_then(|mut reply| reply.answer.granted_turns.pop());
        let Some((granted, mut gift)) = granted.zip(gifts.prepared.get(&self.work.gift).cloned()) else {
            return self.ask(gifts, Place::Asks, true_ms);
        };
        coverage.turns_prepared += 1;
        self.at = Place::Asks;
        let turn = Some(granted.to_send_turn());
        gift.send_progress.get_or_insert_default().retry_round = 1;
        gift.secrets.get_or_insert_default().link = granted.link;
        self.begin(gifts, coverage, commerce_rules::Reply { turn, gift: Some(gift), ..Default::default() }, true_ms)
    }

    fn ask(&mut self, gifts: &mut Gifts, at: Place, true_ms: u64) -> Next {
        // If no prepared turn was granted, the server continues with the same request.
        if self.at != Place::AsksPrepared {
            self.nonce = nonce(gifts);
        }
        (self.at, self.requested_ms) = (at, true_ms);
        let (expires_at, remind_at) = validity(gifts, true_ms);
        Next::Command(Box::new(CommandKind::BeginSend(BeginSend {
            gift_id: self.work.gift.clone(),
            round: self.work.round,
            rejected: self.rejected.clone(),
            secrets: Some(gifts.draw()),
            expires_at,
            remind_at,
            turn: self.number(),
            without_provider: self.named_missing().iter().copied().map(i32::from).collect(),
            nonce: self.nonce,
        })))
    }

    /// Returns the channels that a request for a turn asks to pass over.
    fn named_missing(&self) -> &[Channel] {
        if injected_bugs::is_enabled(Bug::RetriesMissingChannel) { &[] } else { &self.missing }
    }

    fn begin(
        &mut self,
        gifts: &mut Gifts,
        coverage: &mut Coverage,
        reply: commerce_rules::Reply,
        true_ms: u64,
    ) -> Next {
        let (turn, gift) = (reply.turn.unwrap_or_default(), reply.gift.unwrap_or_default());
        if turn.over {
            return Next::End(Outcome::Success);
        }
        let channel = turn.channel();
        let is_renewal = self.at == Place::Renews && self.turn.as_ref().is_some_and(|old| old.channel == channel);
        if is_renewal && turn.number != self.number() + 1 {
            return Next::again("another turn was granted", None);
        }
        let first_channel = gift.recipient().gift_delivery_channels().into_iter().next();
        let passes_over = first_channel.is_some_and(|first| first != channel && self.missing.contains(&first));
        coverage.channels_passed_over += u64::from(passes_over);
        let key = key_of(&gift, channel);
        let link = gift.secrets.and_then(|draw| draw.link).map(|link| link.hash);
        self.turn = Some(Turn { number: turn.number, channel, resumed: turn.resumed, key, link });
        coverage.turns_resumed += u64::from(turn.resumed);
        if channel == Channel::Unspecified {
            return self.sent(channel);
        }
        if self.missing.contains(&channel) {
            coverage.turns_without_provider += u64::from(turn.resumed);
            return if turn.resumed {
                self.resume_missing(gifts, channel)
            } else {
                self.reject(gifts, channel, true_ms)
            };
        }
        let remembers = gifts.provider.class(channel) == Class::Keyed;
        if turn.resumed && !is_renewal && !remembers && !injected_bugs::is_enabled(Bug::SendsAgainUnseen) {
            return self.look(Place::LooksFirst);
        }
        let expires = turn.number != 0 && gifts.provider.class(channel) != Class::Blind;
        if !expires || true_ms.saturating_sub(self.requested_ms) * MS < VALIDITY {
            return self.hand();
        }
        if turn.resumed && remembers {
            return Next::again("the turn expired", None);
        }
        self.expiries += 1;
        if self.expiries > EXPIRIES_MAX { self.later(true) } else { self.ask(gifts, Place::Renews, true_ms) }
    }

    /// Handles a channel without a provider, on which an executor with other settings may have sent the gift.
    fn resume_missing(&mut self, gifts: &Gifts, channel: Channel) -> Next {
        if injected_bugs::is_enabled(Bug::RetriesMissingChannel) {
            Next::again("no provider", None)
        } else if can_search(gifts, &self.missing, channel) {
            self.look(Place::LooksFirst)
        } else if self.attempt < ATTEMPTS_WITHOUT_PROVIDER {
            Next::again("no provider", None)
        } else {
            self.unknown()
        }
    }

    fn reject(&mut self, gifts: &mut Gifts, channel: Channel, true_ms: u64) -> Next {
        self.rejected.push(SendAttempt { channel: channel.into(), ..SendAttempt::default() });
        self.ask(gifts, Place::Asks, true_ms)
    }

    fn look(&mut self, at: Place) -> Next {
        self.at = at;
        match &self.turn {
            Some(turn) => Next::Provider(Request::Find(turn.key.clone(), turn.channel)),
            None => Next::again("no turn", None),
        }
    }

    fn hand(&mut self) -> Next {
        self.at = Place::Hands;
        let Some(Turn { channel, key, link, .. }) = self.turn.clone() else { return Next::again("no turn", None) };
        Next::Provider(Request::Send(Handed { gift: self.work.gift.clone(), kind: Sort::Gift, channel, link, key }))
    }

    fn heard(&mut self, gifts: &mut Gifts, said: ProviderResponse, true_ms: u64) -> Next {
        let Some(turn) = self.turn.clone() else { return Next::again("no turn", None) };
        let class = gifts.provider.class(turn.channel);
        // Only with a keyed provider can an earlier submission of this message still be in flight.
        let repeated = turn.resumed && class == Class::Keyed;
        match (self.at, said) {
            (_, ProviderResponse::Accepted) => self.sent(turn.channel),
            (Place::LooksFirst, ProviderResponse::NotFound) => {
                self.at = Place::Rests;
                Next::Rest(SETTLE)
            }
            (Place::LooksAgain, ProviderResponse::NotFound) if self.missing.contains(&turn.channel) => {
                self.reject(gifts, turn.channel, true_ms)
            }
            (Place::LooksAgain, ProviderResponse::NotFound) if turn.number == 0 => self.hand(),
            (Place::LooksAgain, ProviderResponse::NotFound) => self.ask(gifts, Place::Renews, true_ms),
            // The message may not be listed yet. The next attempt gets a resumed turn, and checks again.
            (Place::LooksAfter, ProviderResponse::NotFound) => Next::again("no answer", Some(SETTLE)),
            (Place::Hands, ProviderResponse::Rejected) => self.reject(gifts, turn.channel, true_ms),
            // Stay in this round. A new round would have another key, and the message may have been accepted under this
            // one.
            (Place::Hands, ProviderResponse::NotReached | ProviderResponse::Later) if repeated => {
                Next::again("later", None)
            }
            (Place::Hands, ProviderResponse::NotReached | ProviderResponse::Throttled) => self.later(true),
            (Place::Hands, ProviderResponse::Later) => self.later(false),
            (Place::Hands, _) if class == Class::Keyed => Next::again("no answer", None),
            (Place::Hands, _) => self.look(Place::LooksAfter),
            (_, ProviderResponse::Throttled) => Next::Throttled,
            (_, ProviderResponse::CannotTell) => self.unknown(),
            // The lookup failed. The job retries it if the provider supports lookups; otherwise the outcome is unknown.
            (_, _) if class == Class::Blind => self.unknown(),
            (_, _) => Next::again("it cannot be asked", None),
        }
    }

    /// Returns the number of the newest turn, or 0 before the first.
    fn number(&self) -> u32 {
        self.turn.as_ref().map_or(0, |turn| turn.number)
    }

    fn sent(&self, channel: Channel) -> Next {
        let SendWork { gift, round, .. } = self.work.clone();
        Next::report(CommandKind::Sent(ReportSent { gift, round, channel: channel.into(), provider_id: String::new() }))
    }

    fn later(&self, outage: bool) -> Next {
        let (SendWork { gift, round, .. }, turn) = (self.work.clone(), self.number());
        Next::report(CommandKind::SendLater(SendLater {
            gift,
            round,
            error: "later".to_owned(),
            outage,
            after_ms: 0,
            turn,
        }))
    }

    fn unknown(&self) -> Next {
        let (SendWork { gift, round, .. }, turn) = (self.work.clone(), self.number());
        Next::report(CommandKind::SendUnknown(SendUnknown { gift, round, error: "no answer".to_owned(), turn }))
    }
}

/// Returns whether an executor can search a channel. It needs no provider for the one with a list, as SOLAPI lists the
/// messages of KakaoTalk to an executor that sends only text messages.
fn can_search(gifts: &Gifts, missing: &[Channel], channel: Channel) -> bool {
    !missing.contains(&channel) || gifts.provider.class(channel) == Class::Listed
}

/// Returns the nonce of a new request for a turn, or 0 for none. Retries of the request keep it.
fn nonce(gifts: &mut Gifts) -> u64 {
    if gifts.provider.shop.has_nonces { gifts.rng.draw() } else { 0 }
}

/// Returns a random expiry and its reminders.
fn validity(gifts: &mut Gifts, true_ms: u64) -> (u64, Vec<u64>) {
    let expires_at = true_ms + gifts.rng.between(90, 400) * 60_000;
    (expires_at, vec![expires_at - 3_600_000, expires_at - 1_800_000])
}

/// The state of a job that finds out whether a gift was sent.
#[derive(Debug)]
pub struct Finding {
    work: SendWork,
    /// The channels for which the executor has no provider.
    missing: Vec<Channel>,
    /// Whether the job has waited for the provider's list to catch up.
    rested: bool,
    asked: Option<(String, Channel)>,
}

impl Finding {
    #[must_use]
    pub fn new(work: SendWork, missing: Vec<Channel>) -> Finding {
        Finding { work, missing, rested: false, asked: None }
    }

    /// Returns the next step, given the result of the last one.
    pub fn next(&mut self, gifts: &Gifts, attempt: u32, what: Happened) -> Next {
        let said = match what {
            Happened::Begun => return Next::Gift(self.work.gift.clone()),
            Happened::Read(Ok(gift)) => return self.look(gifts, attempt, gift.map(|gift| *gift).unwrap_or_default()),
            Happened::Rested => return self.ask(),
            Happened::Provided(said) => said,
            Happened::Read(Err(Refused(why))) | Happened::Decided(Err(Refused(why))) => return Next::again(&why, None),
            Happened::Decided(Ok(_)) => return Next::again("out of order", None),
        };
        match said {
            ProviderResponse::Accepted => self.found(SendCheckResult::Sent),
            ProviderResponse::NotFound if self.rested => self.found(SendCheckResult::NotSent),
            ProviderResponse::NotFound => {
                self.rested = true;
                Next::Rest(SETTLE)
            }
            ProviderResponse::CannotTell => self.found(SendCheckResult::Unknown),
            ProviderResponse::Throttled if attempt < FIND_ATTEMPTS_MAX => Next::Throttled,
            _ if attempt < FIND_ATTEMPTS_MAX => Next::again("no answer", None),
            _ => self.found(SendCheckResult::Unknown),
        }
    }

    fn look(&mut self, gifts: &Gifts, attempt: u32, gift: Gift) -> Next {
        let begun = gift.send_progress.as_ref().and_then(|sending| sending.attempt_in_flight.clone());
        let Some(channel) = begun.map(|begun| begun.channel()).filter(|channel| *channel != Channel::Unspecified)
        else {
            return self.found(SendCheckResult::Unknown);
        };
        let is_searchable = can_search(gifts, &self.missing, channel);
        if !is_searchable && attempt < FIND_ATTEMPTS_WITHOUT_PROVIDER {
            return Next::again("no provider", None);
        }
        if !is_searchable || gifts.provider.class(channel) == Class::Blind {
            return self.found(SendCheckResult::Unknown);
        }
        self.asked = Some((key_of(&gift, channel), channel));
        self.ask()
    }

    fn ask(&self) -> Next {
        match self.asked.clone() {
            Some((key, channel)) => Next::Provider(Request::Find(key, channel)),
            None => Next::again("out of order", None),
        }
    }

    fn found(&self, found: SendCheckResult) -> Next {
        let (gift, by) = (self.work.gift.clone(), "provider".to_owned());
        Next::report(CommandKind::ResolveSend(ResolveSend {
            gift,
            check_result: found.into(),
            provider_id: String::new(),
            reported_by: by,
            ..Default::default()
        }))
    }
}

/// Returns the idempotency key, which is the same for all attempts of one gift, channel and round.
fn key_of(gift: &Gift, channel: Channel) -> String {
    let round = gift.send_progress.as_ref().map_or(0, |sending| sending.retry_round);
    format!("{}/{}/{}/send/{}/{round}", super::NAMESPACE, gift.id, gift.created_generation, channel.name())
}
