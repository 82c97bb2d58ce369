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
//! lost. A request that is repeated because its response was lost gets the same turn again, if that is still the newest
//! and the cluster has feature level 4. A resumed turn sends only with evidence that this causes no duplicate:
//!
//! - If the provider honours idempotency keys, the message is sent again with its first key, for as long as the
//!   provider remembers that key. No new round begins until the outcome is known, because it would have another key.
//! - If the provider can be queried (SOLAPI), the handler searches for the message. If it is found, it was sent. If a
//!   listing that began after a pause does not have it, it was not sent. Many gifts can share that listing.
//! - Otherwise (SMTP), the handler reports `SendUnknown`. The gift goes to manual review, unless the executor of the
//!   first turn still [reports](mail) its result.
//!
//! After a leader change, two executors can work on one gift at the same time. Three rules keep "not found" true:
//!
//! 1. A turn expires. Its provider call starts within [`turns::validity`] of the request for the turn, or not at all.
//! 2. The pause lasts from the resumed turn until the call of every earlier turn would be listed.
//! 3. It then renews its turn, and sends only if the new number follows its old one: no other executor has had a turn
//!    since the wait began. An executor whose turn expired unused renews it in the same way.
//!
//! At feature level 1 turns have no numbers, so only the second rule applies.
//!
//! After a restore the cluster has forgotten the turns since its backup, so the handler first searches all channels for
//! their messages ([`lost`](super::lost)).
//!
//! # Channels without a provider
//!
//! The request names the channels for which this executor has no provider. From feature level 4 on, the cluster stores
//! them as rejected, together with the turn on the next channel. An executor that has such a channel, of any release,
//! therefore resumes that turn, and does not send on the earlier channel. Below that level the channel gets a turn, and
//! the handler rejects it. If no channel would be left, the gift gets no turn, and is left to other executors for a few
//! attempts before it fails.
//!
//! The cluster never passes over a channel on which a turn has begun, because another executor may have sent there. If
//! the handler can search that channel, as it can for KakaoTalk with only the text messages of SOLAPI, it does so as
//! above and then rejects the channel. The rejection counts only for the newest turn, which replaces the third rule.
//! Otherwise it leaves the gift to other executors for a few attempts, and then reports `SendUnknown`.
//!
//! # Waiting for a provider
//!
//! A gift whose provider has no [capacity](super::capacity) gets no turn, and its trigger is snoozed. It loses no
//! attempt and no round, and is not in doubt. If it has a turn already, from an older node or after a rejection, it
//! waits as for an outage. So does a gift whose call was throttled: that round does not count as a failure. A gift in
//! doubt is snoozed until its provider can be searched and accepts it, because a dead letter would end in a refund.
//!
//! # Shutdown
//!
//! An [interrupted](crate::business::interruption) handler reports `SendLater` for a turn whose message it has not
//! handed to the provider, so that the gift is not in doubt.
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

mod mail;
mod turn;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use client::Client;
use proto::gift::v1::{BeginSendRequest, BeginSendResponse, Channel, Rejection, SendLater, SendWork};
use tokio::time::Instant;

use crate::delivery::Delivery;
use crate::outcome::{INTERRUPTED, Outcome};
use crate::providers::address::Address;
use crate::providers::message::{Language, Link, Message};

use super::capacity::{Call, Capacity};
use super::lost::Restores;
use super::turns::{self, Turns};
use crate::business::interruption::Stage;
use crate::business::messengers::{Messenger, Messengers};
use crate::business::recipient;
use crate::business::report::{self, ATTEMPTS_WITHOUT_PROVIDER, Report, cut};
use crate::business::texts::{self, Facts, Subject, Templates};
use mail::MailTurn;
use turn::{Step, Turn, rejection, sent, unknown};

/// The maximum number of requests for turns in one delivery: two per channel, the renewals of expired ones, one that
/// finds its provider busy, and one that reports the end.
const TURNS_MAX: usize = 16;
/// The number of expired turns that one delivery renews. After that, the gift waits for the next round.
const EXPIRIES_MAX: u32 = 3;
/// The size of the largest pool.
const HANDLERS_MAX: usize = 65_536;
/// The channels of gifts.
const CHANNELS: [Channel; 3] = [Channel::Kakao, Channel::Sms, Channel::Email];

/// The handler of `gift.send`. It requests a turn (a send attempt) from the cluster, calls the provider of that turn's
/// channel, and reports `Sent`, `SendLater` or `SendUnknown`. After a rejection, it tries the next channel.
///
/// If an earlier attempt may have sent the message, it sends again only when the provider deduplicates the message or
/// confirms that it has none. If the provider can do neither, the gift goes to manual review.
#[derive(Clone)]
pub struct SendGift {
    turns: Turns,
    capacity: Arc<Capacity>,
    restores: Restores,
    messengers: Messengers,
    templates: Templates,
    settle: Duration,
}

/// A turn that the cluster has granted to this handler.
struct Grant<'a> {
    delivery: &'a Delivery,
    stage: &'a Stage,
    work: &'a SendWork,
    facts: BeginSendResponse,
    call: Call<'a>,
    /// The time by which the provider call must start.
    deadline: Instant,
    /// The turn directly follows an unused turn of this handler on the same channel.
    is_renewal: bool,
}

impl SendGift {
    /// Creates the handler for these providers. `settle` is explained at
    /// [`Services::settle`](crate::business::Services::settle).
    pub fn new(client: Client, messengers: Messengers, templates: Templates, settle: Duration) -> Self {
        let capacity = Arc::new(Capacity::new(&messengers, None));
        SendGift { turns: Turns::new(client), capacity, restores: Restores::default(), messengers, templates, settle }
    }

    /// Sets the number of gifts that each provider gets at once. `None` selects the providers' defaults.
    pub(crate) fn with_concurrency(self, concurrency: Option<usize>) -> Self {
        SendGift { capacity: Arc::new(Capacity::new(&self.messengers, concurrency)), ..self }
    }

    /// Returns the size of the pool in which no provider can occupy the handlers of another.
    pub(crate) fn handlers(&self) -> usize {
        self.capacity.handlers().min(HANDLERS_MAX)
    }

    async fn send(self, delivery: Delivery) -> Result<Outcome, Outcome> {
        let stage = Stage::new();
        stage.run(&delivery, self.work(&delivery, &stage)).await
    }

    async fn work(&self, delivery: &Delivery, stage: &Stage) -> Result<Outcome, Outcome> {
        let work: SendWork = report::work(delivery)?;
        let without_provider = CHANNELS.into_iter().filter(|channel| self.messengers.on(*channel).is_none());
        let mut request = BeginSendRequest {
            namespace: delivery.namespace().to_owned(),
            gift_id: work.gift.clone(),
            round: work.round,
            can_wait: true,
            without_provider: without_provider.map(i32::from).collect(),
            leave_to_others: delivery.attempt() < ATTEMPTS_WITHOUT_PROVIDER,
            ..BeginSendRequest::default()
        };
        let mut mail = MailTurn::new(&self.turns.client, &self.messengers, &request);
        let mut slots = self.capacity.reserve().await;
        let (mut has_turn, mut expiries, mut restore) = (false, 0, None);
        let mut renewing: Option<Channel> = None;
        for _ in 0..TURNS_MAX {
            request.busy = if has_turn { Vec::new() } else { slots.fill().into_iter().map(i32::from).collect() };
            request.nonce = turns::nonce();
            mail.record_request(request.nonce);
            stage.set_calling();
            let granted = self.turns.begin_send(request.clone()).await;
            let (mut facts, requested) = granted.map_err(|error| report::refused(delivery, &error))?;
            mail.record_response(&facts);
            let (channel, turn) = (facts.channel(), facts.turn);
            if facts.over {
                return Ok(Outcome::Success);
            }
            if facts.later {
                let error = request.rejected.iter().rev().find(|one| one.account).map(|one| one.error.clone());
                let error = format!("a provider account must be fixed: {}", error.unwrap_or_default());
                return Ok(outage(&work, turn, self.account_retry_after(&request.rejected), error));
            }
            if facts.busy && self.messengers.on(channel).is_none() {
                return Ok(Outcome::retry(format!(
                    "the gift needs {channel:?}, for which this executor has no provider"
                )));
            }
            // An unused turn leaves the gift in doubt, unless it is reported. A resumed one is in doubt anyway.
            let is_unused = !facts.busy && !facts.lost.as_ref().map_or(facts.resumed, |lost| lost.resumed);
            stage.set_waiting(is_unused.then(|| outage(&work, turn, Duration::ZERO, INTERRUPTED.to_owned())));
            if let Err(after) = slots.keep(channel).await {
                let error = format!("the provider of {channel:?} is overloaded or does not respond");
                return Ok(match is_unused {
                    true => outage(&work, turn, after, error),
                    false => report::wait_for_provider(delivery, Some(after), &error),
                });
            }
            if facts.busy {
                continue;
            }
            let is_renewal = renewing.take() == Some(channel);
            if is_renewal && turn != request.turn.saturating_add(1) {
                tracing::info!(
                    gift = work.gift,
                    turn = request.turn,
                    newest = turn,
                    "not sent: another turn was granted"
                );
                return Ok(Outcome::retry("another executor may be sending this gift"));
            }
            (has_turn, request.turn) = (true, turn);
            let call = slots.call(channel);
            if let Some(lost) = facts.lost.take() {
                // A channel without a provider is rejected first. A retry would leave it marked as begun.
                let provider = self.messengers.on(channel);
                if provider.is_some() && restore.is_none() {
                    let restore = restore.insert(self.restores.of(&lost, self.settle));
                    let found = restore.find(&self.messengers, &facts, &lost).await;
                    if let Some((channel, id)) =
                        found.map_err(|error| report::wait_for_provider(delivery, None, &error))?
                    {
                        return Ok(sent(&work, channel, id));
                    }
                }
                // Only a channel that cannot be queried may still have a message that the cluster has forgotten.
                facts.resumed =
                    lost.resumed || !self.messengers.lookup_on(channel).is_some_and(Messenger::supports_lookup);
            }
            let deadline = requested + turns::validity(self.settle);
            let grant = Grant { delivery, stage, work: &work, facts, call, deadline, is_renewal };
            match self.on_channel(&grant, &mut mail).await {
                Step::End(outcome) => return Ok(outcome),
                Step::Next(rejection) => {
                    request.rejected.retain(|known| known.channel != rejection.channel);
                    request.rejected.push(rejection);
                }
                Step::Renew => renewing = Some(channel),
                Step::Expired if expiries == EXPIRIES_MAX => {
                    let error = "its turns expired before the provider could be called".to_owned();
                    tracing::warn!(gift = work.gift, turn, error, "not sent; will retry in the next round");
                    return Ok(outage(&work, turn, Duration::ZERO, error));
                }
                Step::Expired => {
                    tracing::debug!(gift = work.gift, turn, "the turn expired unused; renewing it");
                    expiries += 1;
                    renewing = Some(channel);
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

    async fn on_channel(&self, grant: &Grant<'_>, mail: &mut MailTurn) -> Step {
        let (work, facts, channel) = (grant.work, &grant.facts, grant.facts.channel());
        if channel == Channel::Unspecified {
            // The gift has no channel, so its sender forwards the link.
            return Step::End(sent(work, channel, String::new()));
        }
        let to = facts.recipient.as_ref().and_then(|recipient| recipient::address(recipient, channel));
        let Some(provider) = self.messengers.on(channel) else { return self.pass_over(grant, to).await };
        let Some(to) = to else { return Step::Next(rejection(channel, "NO_ADDRESS")) };
        let turn = self.turn(grant, provider, &to);
        let must_search = facts.resumed && !grant.is_renewal && !provider.remembers(turn.begun);
        if must_search && let Err(step) = turn.verify_not_sent().await {
            return step;
        }
        let Some(message) = self.message(work, facts, &to, grant.delivery.seller_name()) else {
            return Step::Next(rejection(channel, "NO_TEMPLATE"));
        };
        if !grant.is_renewal {
            provider.wait_for_rate_limit().await;
        }
        if channel == Channel::Email {
            return turn.judge(mail.send(provider.clone(), message, grant.stage.clone()).await).await;
        }
        // Only a numbered turn can be renewed.
        if facts.turn == 0 {
            return turn.judge(provider.send_now(&message, &|| grant.stage.set_calling()).await).await;
        }
        if must_search {
            tracing::info!(gift = work.gift, turn = facts.turn, "no earlier turn sent the message; renewing the turn");
            return Step::Renew;
        }
        grant.stage.set_calling();
        match provider.send_before(&message, grant.deadline).await {
            Some(outcome) => turn.judge(outcome).await,
            // A new round has another key, and the provider may have accepted this one in an earlier turn.
            None if facts.resumed && provider.remembers(turn.begun) => Step::End(Outcome::retry("the turn expired")),
            None => Step::Expired,
        }
    }

    /// Rejects a channel without a provider, unless an executor with other settings may have sent the gift there.
    async fn pass_over(&self, grant: &Grant<'_>, to: Option<Address>) -> Step {
        let channel = grant.facts.channel();
        let next = Step::Next(rejection(channel, "NOT_CONFIGURED"));
        let Some(to) = to.filter(|_| grant.facts.resumed) else { return next };
        if let Some(provider) = self.messengers.lookup_on(channel) {
            return self.turn(grant, provider, &to).verify_not_sent().await.err().unwrap_or(next);
        }
        let error = format!("sending began on {channel:?}, for which this executor has no provider");
        Step::End(match grant.delivery.attempt() < ATTEMPTS_WITHOUT_PROVIDER {
            true => Outcome::retry(error),
            false => unknown(grant.work, grant.facts.turn, error),
        })
    }

    fn turn<'a>(&self, grant: &'a Grant<'_>, provider: &'a Messenger, to: &'a Address) -> Turn<'a> {
        let Grant { delivery, work, facts, call, .. } = grant;
        let begun = facts.begun.and_then(|at| at.try_into().ok()).unwrap_or(SystemTime::UNIX_EPOCH);
        Turn { delivery, work, facts, call, provider, to, begun, settle: self.settle }
    }

    /// Builds the gift message. Returns `None` if the channel is KakaoTalk and has no template for it.
    fn message(&self, work: &SendWork, facts: &BeginSendResponse, to: &Address, seller: &str) -> Option<Message> {
        let language = facts.recipient.as_ref().map_or(Language::Korean, recipient::language);
        let known = Facts::of_turn(&work.gift, facts, language);
        let words = texts::words(Subject::Gift, &known, language, facts.channel()).with_seller(seller, facts.channel());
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

report::impl_handler!(SendGift::send);

/// Reports that the turn sent nothing, through no fault of the gift. Its next round begins after `after` or later.
fn outage(work: &SendWork, turn: u32, after: Duration, error: String) -> Outcome {
    let SendWork { gift, round, .. } = work.clone();
    let after_ms = after.as_millis().try_into().unwrap_or(u64::MAX);
    SendLater { gift, round, error: cut(error), outage: true, after_ms, turn }.report()
}
