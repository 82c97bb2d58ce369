//! `gift.send`: sends the message of a gift, at most once.
//!
//! A *turn* is the cluster's permission for one attempt on one channel. A *round* is one pass over the gift's channels,
//! and has its own idempotency keys.
//!
//! # How duplicates are prevented
//!
//! Before it calls a provider, the handler requests a turn with [`begin_send`](client::Client::begin_send), batched
//! with those of other gifts. The cluster then records that a message may be in flight on this channel in this round.
//! Every later turn has `resumed` set, whether the executor crashed, its lease expired, or its report was rejected or
//! lost. A resumed turn sends only with evidence that this causes no duplicate:
//!
//! - If the provider honours idempotency keys, the message is sent again with its first key, for as long as the
//!   provider remembers that key. No new round begins until the outcome is known, because it would have another key.
//! - If the provider can be queried (SOLAPI), the handler searches for the message. If it is found, it was sent. If it
//!   is not found twice, with a pause in which the provider's list catches up, it was not sent.
//! - Otherwise (SMTP), the handler reports `SendUnknown`, and the gift goes to manual review.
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
//! # Rejections
//!
//! After a rejection there is certainly no message on that channel, so the next channel is tried. When none is left,
//! the gift has failed. If one of the rejections was about the provider account, the gift waits instead, as it does for
//! a provider that is down.
//!
//! A message that SOLAPI has accepted never falls back here, even if KakaoTalk does not deliver it. SOLAPI itself sends
//! a text message, long after this handler has ended. [`Kakao`](crate::providers::solapi::Kakao) explains why only one
//! of the two fallbacks happens.
//!
//! # Late and repeated reports
//!
//! A rejection, `SendLater` and `SendUnknown` name their turn, and the cluster accepts them only for the newest turn.
//! Otherwise a delayed report could begin a new round, with another key, while another executor is sending.
//!
//! A report that the cluster rejects changes nothing: the gift is still being sent on this channel in this round. The
//! trigger is delivered again, and its turn is `resumed`. If a report was applied and the trigger is still delivered
//! again, its turn is `over`.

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
use super::report::{self, Report};
use super::texts::{self, Facts, Subject, Templates};
use super::turns::{self, Turns};
use super::{lost, recipient};

/// The maximum number of turns in one delivery: two per channel, the renewals of expired ones, and one that reports the
/// end.
const TURNS_MAX: usize = 16;
/// The number of expired turns that one delivery renews. After that, the gift waits for the next round.
const EXPIRIES_MAX: u32 = 3;
/// The delay before a call whose response was lost is repeated with the same key.
const REPEAT_AFTER: Duration = Duration::from_secs(1);

/// The handler of `gift.send`. It requests a turn (a send attempt) from the cluster, calls the provider of that turn's
/// channel, and reports `Sent`, `SendLater` or `SendUnknown`. After a rejection, it tries the next channel.
///
/// If an earlier attempt may have sent the message, it sends again only when the provider deduplicates the message or
/// confirms that it has none. If the provider can do neither, the gift goes to manual review.
#[derive(Clone)]
pub struct SendGift {
    turns: Turns,
    messengers: Messengers,
    templates: Templates,
    settle: Duration,
}

/// The result of trying one channel.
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

/// One attempt to send a gift on one channel.
struct Turn<'a> {
    work: &'a SendWork,
    facts: &'a BeginSendResponse,
    provider: &'a Messenger,
    to: &'a Address,
    begun: SystemTime,
    settle: Duration,
}

impl SendGift {
    /// Creates the handler for these providers. `settle` is explained at [`Services::settle`](super::Services::settle).
    pub fn new(client: Client, messengers: Messengers, templates: Templates, settle: Duration) -> Self {
        SendGift { turns: Turns::new(client), messengers, templates, settle }
    }

    async fn send(self, delivery: Delivery) -> Result<Outcome, Outcome> {
        let work: SendWork = report::work(&delivery)?;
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
                self.turns.begin_send(request).await.map_err(|error| report::refused(&error))?;
            if facts.over {
                return Ok(Outcome::Success);
            }
            if facts.later {
                let error = rejected.iter().rev().find(|one| one.account).map(|one| one.error.clone());
                let (gift, round, turn) = (work.gift, work.round, facts.turn);
                let error = cut(format!("a provider account must be fixed: {}", error.unwrap_or_default()));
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
                // A channel without a provider is rejected first. A retry would leave it marked as begun, with no
                // provider to query.
                let provider = self.messengers.on(facts.channel());
                if provider.is_some() && !std::mem::replace(&mut has_searched_lost, true) {
                    let found = lost::find(&self.messengers, &facts, &lost, self.settle).await;
                    if let Some((channel, provider_id)) = found.map_err(Outcome::retry)? {
                        return Ok(sent(&work, channel, provider_id));
                    }
                }
                // Only a provider that cannot be queried may still have a message that the cluster has forgotten.
                facts.resumed = lost.resumed || provider.is_some_and(|provider| !provider.supports_lookup());
            }
            let grant = Grant { deadline: requested + turns::validity(self.settle), is_renewal };
            match self.on_channel(&work, &facts, grant).await {
                Step::End(outcome) => return Ok(outcome),
                Step::Next(rejection) => rejected.push(rejection),
                Step::Renew => renewing = Some(facts.channel()),
                Step::Expired if expiries == EXPIRIES_MAX => {
                    let (gift, round) = (work.gift, work.round);
                    let error = "its turns expired before the provider could be called".to_owned();
                    tracing::warn!(gift, round, turn, error, "not sent; will retry in the next round");
                    return Ok(SendLater { gift, round, error, outage: true, after_ms: 0, turn }.report());
                }
                Step::Expired => {
                    tracing::info!(gift = work.gift, turn, "the turn expired unused; renewing it");
                    expiries += 1;
                    renewing = Some(facts.channel());
                }
            }
        }
        Err(Outcome::retry("the cluster keeps granting turns for channels that rejected the gift"))
    }

    /// Returns the shortest wait of the providers that rejected the account.
    fn account_retry_after(&self, rejected: &[Rejection]) -> Duration {
        let wait = |one: &Rejection| Some(self.messengers.on(one.channel())?.account_retry_after(&one.error));
        rejected.iter().filter(|one| one.account).filter_map(wait).min().unwrap_or_default()
    }

    async fn on_channel(&self, work: &SendWork, facts: &BeginSendResponse, grant: Grant) -> Step {
        let channel = facts.channel();
        if channel == Channel::Unspecified {
            // The gift has no channel, so its sender forwards the link.
            return Step::End(sent(work, channel, String::new()));
        }
        let Some(provider) = self.messengers.on(channel) else {
            if facts.resumed {
                // An executor with other settings may have sent it there.
                return Step::End(Outcome::retry(format!(
                    "sending began on {channel:?}, for which this executor has no provider"
                )));
            }
            return Step::Next(rejection(channel, "NOT_CONFIGURED"));
        };
        let Some(to) = facts.recipient.as_ref().and_then(|recipient| recipient::address(recipient, channel)) else {
            return Step::Next(rejection(channel, "NO_ADDRESS"));
        };
        let begun = facts.begun.and_then(|at| at.try_into().ok()).unwrap_or(SystemTime::UNIX_EPOCH);
        let turn = Turn { work, facts, provider, to: &to, begun, settle: self.settle };
        let must_search = facts.resumed && !grant.is_renewal && !provider.remembers(begun);
        if must_search && let Err(step) = turn.verify_not_sent().await {
            return step;
        }
        let Some(message) = self.message(work, facts, &to) else {
            return Step::Next(rejection(channel, "NO_TEMPLATE"));
        };
        if !grant.is_renewal {
            provider.wait_for_rate_limit().await;
        }
        // Only a search lets another executor send again, and only a numbered turn can be renewed.
        if facts.turn == 0 || !provider.supports_lookup() {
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

    /// Builds the gift message. Returns `None` if the channel is KakaoTalk and has no template for it.
    fn message(&self, work: &SendWork, facts: &BeginSendResponse, to: &Address) -> Option<Message> {
        let language = facts.recipient.as_ref().map_or(Language::Korean, recipient::language);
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
    /// Succeeds only if no earlier turn has sent the message.
    ///
    /// The previous turn may have been granted a moment ago, however old the first one is, so the pause counts from
    /// now.
    async fn verify_not_sent(&self) -> Result<(), Step> {
        let (key, pause) = (&self.facts.idempotency_key, turns::listed_within(self.settle));
        self.unless_found(self.provider.query_twice(key, self.to, self.begun, pause).await)
    }

    /// Succeeds if the provider does not list the message now.
    async fn search_once(&self) -> Result<(), Step> {
        self.unless_found(self.provider.query(&self.facts.idempotency_key, self.to, self.begun).await)
    }

    fn unless_found(&self, found: FindOutcome) -> Result<(), Step> {
        match found {
            FindOutcome::NotFound => Ok(()),
            FindOutcome::Found { delivered: Some(false), .. } => Err(self.next("NOT_DELIVERED")),
            FindOutcome::Found { provider_id, .. } => Err(self.sent(provider_id)),
            // The provider is down. The gift waits for it, and goes to manual review when its attempts are used up.
            FindOutcome::CannotTell { reason } if self.provider.supports_lookup() => {
                Err(Step::End(Outcome::retry(reason)))
            }
            FindOutcome::CannotTell { reason } => Err(self.unknown(&reason)),
        }
    }

    async fn judge(&self, outcome: SendOutcome) -> Step {
        // This call repeats one with an unknown outcome, which is allowed only if the provider deduplicates the key.
        let repeated = self.facts.resumed && self.provider.remembers(self.begun);
        match outcome {
            SendOutcome::Accepted { provider_id } => self.sent(provider_id),
            SendOutcome::Rejected { code, .. } => self.rejected(&code, repeated).await,
            SendOutcome::Unregistered => self.rejected("UNREGISTERED", repeated).await,
            // Stay in this round: the provider may have accepted its key, and a new round would have another.
            SendOutcome::Later { after, error } if repeated => Step::End(Outcome::Retry { error, after }),
            SendOutcome::Later { after, error } => Step::End(self.later(after, error)),
            SendOutcome::Unknown { error } if self.provider.remembers(self.begun) => {
                Step::End(Outcome::Retry { error, after: Some(REPEAT_AFTER) })
            }
            SendOutcome::Unknown { error } => match self.search_once().await {
                Err(step) => step,
                // The message may not be listed yet. The next turn is resumed, and searches before it sends. It uses
                // the trigger's growing backoff, so that the attempts outlast a provider that responds only to queries.
                Ok(()) => Step::End(Outcome::retry(error)),
            },
        }
    }

    /// Handles the rejection of this call. An earlier call may still have been accepted, because an account without
    /// balance is rejected before its keys are checked. So a repeated call needs a search first.
    async fn rejected(&self, code: &str, repeated: bool) -> Step {
        if repeated && let Err(step) = self.verify_not_sent().await {
            return step;
        }
        self.next(code)
    }

    fn next(&self, code: &str) -> Step {
        let (gift, provider) = (&self.work.gift, self.provider.name());
        let account = self.provider.is_about_account(code);
        if account {
            tracing::warn!(gift, provider, code, "the provider rejects the account: check its key, balance and sender");
        } else {
            tracing::info!(gift, provider, code, "rejected; trying the next channel");
        }
        Step::Next(Rejection { account, ..rejection(self.facts.channel(), code) })
    }

    fn sent(&self, provider_id: String) -> Step {
        Step::End(sent(self.work, self.facts.channel(), provider_id))
    }

    fn later(&self, after: Option<Duration>, error: String) -> Outcome {
        let SendWork { gift, round, .. } = self.work.clone();
        // A provider that gives a delay, as for greylisting, is expected to accept the message after it.
        let outage = after.is_some() || self.provider.is_outage();
        let after_ms = after.map_or(0, |after| u64::try_from(after.as_millis()).unwrap_or(u64::MAX));
        tracing::info!(
            gift,
            round,
            provider = self.provider.name(),
            outage,
            error,
            "not sent; will retry in the next round"
        );
        SendLater { gift, round, error: cut(error), outage, after_ms, turn: self.facts.turn }.report()
    }

    fn unknown(&self, reason: &str) -> Step {
        let SendWork { gift, round, .. } = self.work.clone();
        let name = self.provider.name();
        tracing::warn!(
            gift,
            round,
            provider = name,
            reason,
            "the gift may have been sent, and the provider cannot confirm it"
        );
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
