//! `gift.send`: sends the gift message, once.
//!
//! # Why never twice
//!
//! Before a provider is called, [`begin_send`](client::Client::begin_send), asked together with others of its moment, has the cluster
//! write down that a message may be on its way on this channel, in this round. Whoever comes after, whether the executor died, its lease
//! ran out, or its report was refused or lost, is told so by `resumed`, and nothing but evidence takes that back:
//!
//! | the provider | what is done about a message that may be on its way |
//! |---|---|
//! | honours idempotency keys | sent again with the key of the first attempt, for as long as the provider remembers it; until its fate is known no new round is begun, for that has another key |
//! | can be asked (SOLAPI) | asked: found is sent; not found twice, with a pause between in which a list catches up, is not sent |
//! | neither (SMTP) | nothing: `SendUnknown`, and a human finds out |
//!
//! After a leader change, two executors can work on one gift at the same time. Three rules keep "not found" true:
//!
//! 1. A turn expires. Its provider call starts within [`turns::validity`] of the request for the turn, or not at all.
//! 2. Between its two searches, a resumed executor waits until the call of every earlier turn would be listed.
//! 3. It then renews its turn, and sends only if the new number follows its old one: no other executor has had a turn
//!    since the wait began. An executor whose turn expired unused renews it in the same way.
//!
//! At feature level 1 turns have no numbers, so only the second rule applies.
//!
//! A channel that refuses makes way for the next: then there is certainly no message on the first. When none is left, the gift has failed,
//! unless one refused for what concerns our account with the provider: then it waits, as for a provider that is down.
//!
//! What SOLAPI took is another matter,
//! also when KakaoTalk does not deliver it: SOLAPI sends a text message in its place, long after this work is done, and nobody here
//! does. [`Kakao`](crate::providers::solapi::Kakao) says how the two are kept apart.
//!
//! Turns are numbered, and what is said of one names it. The cluster believes "refused", "later" and "unknown" only of the last turn it
//! gave out: a report that was held up must not begin a new round, with another key, while somebody else is sending.
//!
//! A report that the cluster refuses changes nothing there: the gift is still being sent, on this channel, in this round. The trigger
//! is delivered again and goes the way of `resumed`. The same holds for a report that is repeated after it counted: the next turn is
//! `over`.

use std::time::{Duration, SystemTime};

use client::Client;
use futures::future::BoxFuture;
use proto::gift::v1::{
    BeginSendRequest, BeginSendResponse, Channel, Rejection, SendLater, SendUnknown, SendWork, Sent,
};
use tokio::time::Instant;

use crate::delivery::Delivery;
use crate::handler::Handler;
use crate::outcome::Outcome;
use crate::providers::address::Address;
use crate::providers::message::{FindOutcome, Language, Link, Message, SendOutcome};

use super::messengers::{Messenger, Messengers};
use super::payments::cut;
use super::result::{self, Report};
use super::texts::{self, Facts, Subject, Templates};
use super::turns::{self, Turns};
use super::{lost, person};

/// Turns of one attempt: two per channel, the renewals of expired ones, and one that reports the end.
const TURNS_MAX: usize = 16;
/// Expired turns that one attempt renews. After that, the gift waits for the next round.
const EXPIRIES_MAX: u32 = 3;
/// Before an attempt whose answer was lost is repeated under its key.
const REPEAT_AFTER: Duration = Duration::from_secs(1);

/// Sends gifts: asks for a turn, calls the provider of its channel, and reports `Sent`, `SendLater` or `SendUnknown`; a channel that
/// refuses makes way for the next. See the module for what keeps it from sending twice.
#[derive(Clone)]
pub struct SendGift {
    turns: Turns,
    messengers: Messengers,
    templates: Templates,
    settle: Duration,
}

/// What a channel came to.
enum Step {
    End(Outcome),
    Next(Rejection),
    /// No earlier turn has sent the message, but sending it takes a new turn.
    Renew,
    /// The turn expired before the provider was called.
    Expired,
}

/// The executor's side of a turn.
#[derive(Clone, Copy)]
struct Grant {
    /// The time by which the provider call must start.
    deadline: Instant,
    /// The turn directly follows an unused turn of this handler on the same channel.
    is_renewal: bool,
}

/// One gift in one round.
struct Turn<'a> {
    work: &'a SendWork,
    facts: &'a BeginSendResponse,
    provider: &'a Messenger,
    to: &'a Address,
    begun: SystemTime,
    settle: Duration,
}

impl SendGift {
    /// By these providers. `settle` is how long a provider that lists what it took may take to list it.
    pub fn new(client: Client, messengers: Messengers, templates: Templates, settle: Duration) -> Self {
        SendGift { turns: Turns::new(client), messengers, templates, settle }
    }

    async fn send(self, delivery: Delivery) -> Result<Outcome, Outcome> {
        let work: SendWork = result::work(&delivery)?;
        let mut rejected: Vec<Rejection> = Vec::new();
        let (mut turn, mut expiries, mut has_searched_lost) = (0, 0, false);
        let mut renewing: Option<Channel> = None;
        for _ in 0..TURNS_MAX {
            let request = BeginSendRequest {
                namespace: delivery.namespace().to_owned(),
                gift_id: work.gift.clone(),
                round: work.round,
                rejected: rejected.clone(),
                turn,
                can_wait: true,
            };
            let (mut facts, requested) =
                self.turns.begin_send(request).await.map_err(|error| result::refused(&error))?;
            if facts.over {
                return Ok(Outcome::Success);
            }
            if facts.later {
                let error = rejected.iter().rev().find(|one| one.account).map(|one| one.error.clone());
                let (gift, round, turn) = (work.gift, work.round, facts.turn);
                let error = cut(format!("an account has to be mended: {}", error.unwrap_or_default()));
                let after_ms = self.account_retry_after(&rejected).as_millis().try_into().unwrap_or(u64::MAX);
                return Ok(SendLater { gift, round, error, outage: true, after_ms, turn }.report());
            }
            let is_renewal = renewing.take() == Some(facts.channel());
            if is_renewal && facts.turn != turn.saturating_add(1) {
                tracing::info!(gift = work.gift, turn, newest = facts.turn, "not sent: another turn was granted");
                return Ok(Outcome::retry("another executor may be sending this gift"));
            }
            turn = facts.turn;
            if let Some(lost) = facts.lost.take() {
                // A channel without a provider is refused first: a retry would leave it begun, with nobody to ask.
                let provider = self.messengers.on(facts.channel());
                if provider.is_some() && !std::mem::replace(&mut has_searched_lost, true) {
                    let found = lost::find(&self.messengers, &facts, &lost, self.settle).await;
                    if let Some((channel, provider_id)) = found.map_err(Outcome::retry)? {
                        return Ok(sent(&work, channel, provider_id));
                    }
                }
                // Only a provider that cannot be asked may still have a forgotten message.
                facts.resumed = lost.resumed || provider.is_some_and(|provider| !provider.can_be_asked());
            }
            let grant = Grant { deadline: requested + turns::validity(self.settle), is_renewal };
            match self.on_channel(&work, &facts, grant).await {
                Step::End(outcome) => return Ok(outcome),
                Step::Next(rejection) => rejected.push(rejection),
                Step::Renew => renewing = Some(facts.channel()),
                Step::Expired if expiries == EXPIRIES_MAX => {
                    let (gift, round) = (work.gift, work.round);
                    let error = "its turns expired before the provider could be called".to_owned();
                    tracing::warn!(gift, round, turn, error, "not sent, later");
                    return Ok(SendLater { gift, round, error, outage: true, after_ms: 0, turn }.report());
                }
                Step::Expired => {
                    tracing::info!(gift = work.gift, turn, "the turn expired unused; renewing it");
                    expiries += 1;
                    renewing = Some(facts.channel());
                }
            }
        }
        Err(Outcome::retry("the cluster asks for channels that were refused"))
    }

    /// Returns the shortest wait of the providers that rejected the account.
    fn account_retry_after(&self, rejected: &[Rejection]) -> Duration {
        let wait = |one: &Rejection| Some(self.messengers.on(one.channel())?.account_retry_after(&one.error));
        rejected.iter().filter(|one| one.account).filter_map(wait).min().unwrap_or_default()
    }

    async fn on_channel(&self, work: &SendWork, facts: &BeginSendResponse, grant: Grant) -> Step {
        let channel = facts.channel();
        if channel == Channel::Unspecified {
            // Nobody to call: whoever gave it passes the link on.
            return Step::End(sent(work, channel, String::new()));
        }
        let Some(provider) = self.messengers.on(channel) else {
            if facts.resumed {
                // An executor with other settings may have sent it there.
                return Step::End(Outcome::retry(format!("no provider for {channel:?} here, and it was begun there")));
            }
            return Step::Next(rejection(channel, "NOT_CONFIGURED"));
        };
        let Some(to) = facts.recipient.as_ref().and_then(|recipient| person::address(recipient, channel)) else {
            return Step::Next(rejection(channel, "NO_ADDRESS"));
        };
        let begun = facts.begun.and_then(|at| at.try_into().ok()).unwrap_or(SystemTime::UNIX_EPOCH);
        let turn = Turn { work, facts, provider, to: &to, begun, settle: self.settle };
        let must_search = facts.resumed && !grant.is_renewal && !provider.remembers(begun);
        if must_search && let Err(step) = turn.make_sure().await {
            return step;
        }
        let Some(message) = self.message(work, facts, &to) else {
            return Step::Next(rejection(channel, "NO_TEMPLATE"));
        };
        if !grant.is_renewal {
            provider.wait_for_rate_limit().await;
        }
        // Only a search lets another executor send again, and only a numbered turn can be renewed.
        if facts.turn == 0 || !provider.can_be_asked() {
            return turn.judge(provider.send_now(&message).await).await;
        }
        if must_search {
            tracing::info!(gift = work.gift, turn = facts.turn, "no earlier turn sent the message; renewing the turn");
            return Step::Renew;
        }
        match provider.send_before(&message, grant.deadline).await {
            Some(outcome) => turn.judge(outcome).await,
            // A new round has another key, and the provider may have accepted this one in an earlier turn.
            None if facts.resumed && provider.remembers(begun) => Step::End(Outcome::retry("the turn expired")),
            None => Step::Expired,
        }
    }

    /// `None` when Kakao has no template for it.
    fn message(&self, work: &SendWork, facts: &BeginSendResponse, to: &Address) -> Option<Message> {
        let language = facts.recipient.as_ref().map_or(Language::Korean, person::language);
        let known = Facts::of_turn(&work.gift, facts, language);
        let words = texts::words(Subject::Gift, &known, language, facts.channel());
        let template = match facts.channel() {
            Channel::Kakao => Some(self.templates.fill(Subject::Gift, language, &known)?),
            _ => None,
        };
        Some(Message {
            to: to.clone(),
            title: words.title,
            body: words.body,
            link: Some(Link { label: words.label.to_owned(), url: facts.link.clone() }),
            template,
            idempotency_key: facts.idempotency_key.clone(),
            language,
        })
    }
}

impl Handler for SendGift {
    fn handle(&self, delivery: Delivery) -> BoxFuture<'static, Outcome> {
        let handler = self.clone();
        Box::pin(async move { handler.send(delivery).await.unwrap_or_else(|outcome| outcome) })
    }
}

impl Turn<'_> {
    /// Goes on only when an attempt that was begun has certainly sent nothing.
    ///
    /// The previous turn may have been granted a moment ago, however old the first one is, so the pause counts from now.
    async fn make_sure(&self) -> Result<(), Step> {
        let (key, pause) = (&self.facts.idempotency_key, turns::listed_within(self.settle));
        self.unless_found(self.provider.query_twice(key, self.to, self.begun, pause).await)
    }

    /// Goes on when the provider does not list it.
    async fn look(&self) -> Result<(), Step> {
        self.unless_found(self.provider.query(&self.facts.idempotency_key, self.to, self.begun).await)
    }

    fn unless_found(&self, found: FindOutcome) -> Result<(), Step> {
        match found {
            FindOutcome::NotFound => Ok(()),
            FindOutcome::Found { delivered: Some(false), .. } => Err(self.next("NOT_DELIVERED")),
            FindOutcome::Found { provider_id, .. } => Err(self.sent(provider_id)),
            // Down, as its other calls may be: the gift waits for it, and for a human when the attempts are used up.
            FindOutcome::CannotTell { reason } if self.provider.can_be_asked() => {
                Err(Step::End(Outcome::retry(reason)))
            }
            FindOutcome::CannotTell { reason } => Err(self.unknown(&reason)),
        }
    }

    async fn judge(&self, outcome: SendOutcome) -> Step {
        // Begun before and its fate unknown: possible only where the same key is the same message.
        let repeated = self.facts.resumed && self.provider.remembers(self.begun);
        match outcome {
            SendOutcome::Accepted { provider_id } => self.sent(provider_id),
            SendOutcome::Rejected { code, .. } => self.rejected(&code, repeated).await,
            SendOutcome::Unregistered => self.rejected("UNREGISTERED", repeated).await,
            // A new round has another key; the one that may have been taken stays.
            SendOutcome::Later { after, error } if repeated => Step::End(Outcome::Retry { error, after }),
            SendOutcome::Later { after, error } => Step::End(self.later(after, error)),
            SendOutcome::Unknown { error } if self.provider.remembers(self.begun) => {
                Step::End(Outcome::Retry { error, after: Some(REPEAT_AFTER) })
            }
            SendOutcome::Unknown { error } => match self.look().await {
                Err(step) => step,
                // Not listed, or not yet: the next attempt is told that one was begun, and makes sure. When, is for the trigger, whose
                // pauses grow: the attempts are to outlast a provider that answers nothing but questions.
                Ok(()) => Step::End(Outcome::retry(error)),
            },
        }
    }

    /// No for this attempt. Of one before that may have been taken it says something only when that is not listed: an account
    /// without balance refuses before it looks at keys.
    async fn rejected(&self, code: &str, repeated: bool) -> Step {
        if repeated && let Err(step) = self.make_sure().await {
            return step;
        }
        self.next(code)
    }

    fn next(&self, code: &str) -> Step {
        let (gift, provider) = (&self.work.gift, self.provider.name());
        let account = self.provider.is_about_account(code);
        if account {
            tracing::warn!(gift, provider, code, "the provider refuses everybody: our account has to be mended");
        } else {
            tracing::info!(gift, provider, code, "refused; the next channel");
        }
        Step::Next(Rejection { account, ..rejection(self.facts.channel(), code) })
    }

    fn sent(&self, provider_id: String) -> Step {
        Step::End(sent(self.work, self.facts.channel(), provider_id))
    }

    fn later(&self, after: Option<Duration>, error: String) -> Outcome {
        let SendWork { gift, round, .. } = self.work.clone();
        // Whoever says when to come back, as for a greylisted mail box, takes it then.
        let outage = after.is_some() || self.provider.is_out_for_everybody();
        let after_ms = after.map_or(0, |after| u64::try_from(after.as_millis()).unwrap_or(u64::MAX));
        tracing::info!(gift, round, provider = self.provider.name(), outage, error, "not sent, later");
        SendLater { gift, round, error: cut(error), outage, after_ms, turn: self.facts.turn }.report()
    }

    fn unknown(&self, reason: &str) -> Step {
        let SendWork { gift, round, .. } = self.work.clone();
        let name = self.provider.name();
        tracing::warn!(gift, round, provider = name, reason, "it may have been sent, and nobody can tell");
        let error = cut(format!("{name}: {reason}"));
        Step::End(SendUnknown { gift, round, error, turn: self.facts.turn }.report())
    }
}

fn sent(work: &SendWork, channel: Channel, provider_id: String) -> Outcome {
    let SendWork { gift, round, .. } = work.clone();
    Sent { gift, round, channel: channel.into(), provider_id }.report()
}

fn rejection(channel: Channel, error: &str) -> Rejection {
    Rejection { channel: channel.into(), error: error.chars().take(128).collect(), account: false }
}
