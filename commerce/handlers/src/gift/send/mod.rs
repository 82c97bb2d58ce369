//! `gift.send`: sends the message of a gift, at most once.
//!
//! A *round* here is one pass over the gift's channels, and has its own idempotency keys. The *listing delay* is the
//! longest time from the start of a provider call until a search at the provider finds its message.
//!
//! # How duplicates are prevented
//!
//! Before it calls a provider, the handler requests a turn with [`begin_send`](client::Client::begin_send), batched
//! with those of other gifts. The cluster then records that a message may be in flight on this channel in this round.
//! Every later turn has `resumed` set, whether the executor crashed, its lease expired, or its report was rejected or
//! lost. A request that is repeated because its response was lost gets the same turn again, if that is still the
//! newest. A resumed turn sends only with evidence that this causes no duplicate:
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
//! 1. A turn expires. Its provider call starts within [`turns::turn_lifetime`] of the request for the turn, or not at
//!    all.
//! 2. A handler with a resumed turn pauses until the provider must have listed the message of every earlier turn.
//! 3. It then renews its turn, and sends only if the new number follows its old one: no other executor has had a turn
//!    since the wait began. An executor whose turn expired unused renews it in the same way.
//!
//! ```text
//! executor A:  turn 1 |-- may start its call --|-- listing delay --|
//! executor B:      turn 2 (resumed) |------------------ pause -------------------| not found, turn 3, sends
//! ```
//!
//! After a restore the cluster has forgotten the turns since its backup, so the handler first searches all channels for
//! their messages ([`lost_sends`](super::lost_sends)).
//!
//! # Channels without a provider
//!
//! The request names the channels for which this executor has no provider. The cluster stores them as rejected,
//! together with the turn on the next channel. An executor that has such a channel therefore resumes that turn, and
//! does not send on the earlier channel. If no channel would be left, the gift gets no turn, and is left to other
//! executors for a few attempts before it fails.
//!
//! The cluster never passes over a channel on which a turn has begun, because another executor may have sent there. If
//! the handler can search that channel, as it can for KakaoTalk with only the text messages of SOLAPI, it does so as
//! above and then rejects the channel. The rejection counts only for the newest turn, which replaces the third rule.
//! Otherwise it leaves the gift to other executors for a few attempts, and then reports `SendUnknown`.
//!
//! # Waiting for a provider
//!
//! A gift whose provider has no [capacity](super::capacity) gets no turn, and its trigger is snoozed. It loses no
//! attempt and no round, and is not in doubt. If it has a turn already, because another channel has rejected it, it
//! waits as for an outage. So does a gift whose call was throttled: that round does not count as a failure. A gift in
//! doubt is snoozed until its provider can be searched and accepts it, because a dead letter would end in a refund.
//!
//! # Shutdown
//!
//! An [interrupted](crate::interruption) handler reports `SendLater` for a turn whose message it has not
//! handed to the provider, so that the gift is not in doubt.
//!
//! # Rejections
//!
//! After a rejection there is certainly no message on that channel, so the next channel is tried. When none is left,
//! the gift has failed. If one of the rejections was about the provider account, the gift waits instead, as it does for
//! a provider that is down.
//!
//! A message that SOLAPI has accepted never falls back here, even if KakaoTalk does not deliver it. SOLAPI itself sends
//! a text message, long after this handler has ended. [`Kakao`](providers::solapi::Kakao) explains why only one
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
use std::time::Duration;

use client::Client;
use executor_runtime::internal::{INTERRUPTED_REASON, time_or_epoch};
use executor_runtime::{Delivery, Outcome};
use proto::gift::v1::{BeginSendRequest, BeginSendResponse, Channel, Rejection, SendLater, SendWork};
use providers::address::Address;
use providers::message::{Language, Link, Message};
use tokio::time::Instant;

use super::capacity::{ProviderCallGuard, ProviderCapacity};
use super::lost_sends::SharedLostSendFinder;
use super::turns::{self, TurnClient};
use crate::interruption::InterruptGuard;
use crate::messengers::{Messengers, RateLimitedMessageProvider};
use crate::provider_alarm::ProviderAlarm;
use crate::recipient;
use crate::report::{self, ATTEMPTS_WITHOUT_PROVIDER_MAX, Report, truncate_error};
use crate::texts::{self, Subject, Templates, TextValues};
use mail::MailResultReporter;
use turn::{ChannelResult, Turn, rejection, sent_report, unknown_report};

/// The maximum number of requests for turns in one delivery: two per channel, the renewals of expired ones, one that
/// finds its provider busy, and one that reports the end.
const TURNS_MAX: usize = 16;
/// The number of expired turns that one delivery renews. After that, the gift waits for the next round.
const EXPIRED_TURNS_MAX: u32 = 3;
/// The maximum number of handlers in an executor's pool.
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
    alarm: ProviderAlarm,
    turn_client: TurnClient,
    capacity: Arc<ProviderCapacity>,
    lost_send_finder: SharedLostSendFinder,
    messengers: Messengers,
    templates: Templates,
    listing_delay: Duration,
}

/// A turn that the cluster has granted to this handler.
struct GrantedTurn<'a> {
    delivery: &'a Delivery,
    interrupt_guard: &'a InterruptGuard,
    work: &'a SendWork,
    response: BeginSendResponse,
    call_guard: ProviderCallGuard<'a>,
    /// The time by which the provider call must start.
    deadline: Instant,
    /// The turn directly follows an unused turn of this handler on the same channel.
    is_renewal: bool,
}

impl SendGift {
    /// Creates the handler for these providers. `listing_delay` is explained at
    /// [`Services::settle`](crate::Services::settle).
    pub fn new(client: Client, messengers: Messengers, templates: Templates, listing_delay: Duration) -> Self {
        let capacity = Arc::new(ProviderCapacity::new(&messengers, None));
        SendGift {
            alarm: ProviderAlarm::new(&client),
            turn_client: TurnClient::new(client),
            capacity,
            lost_send_finder: SharedLostSendFinder::default(),
            messengers,
            templates,
            listing_delay,
        }
    }

    /// Sets the number of gifts that each provider gets at once. `None` selects the providers' defaults.
    pub(crate) fn with_concurrency(self, concurrency: Option<usize>) -> Self {
        SendGift { capacity: Arc::new(ProviderCapacity::new(&self.messengers, concurrency)), ..self }
    }

    /// Returns the size of the pool in which no provider can occupy the handlers of another.
    pub(crate) fn pool_size(&self) -> usize {
        self.capacity.pool_size().min(HANDLERS_MAX)
    }

    /// Handles a delivery. `Err` is an outcome like `Ok`; it only lets `?` end the handler early.
    async fn send(self, delivery: Delivery) -> Result<Outcome, Outcome> {
        let interrupt_guard = InterruptGuard::new();
        interrupt_guard.run_until_interrupted(&delivery, self.try_channels(&delivery, &interrupt_guard)).await
    }

    /// Requests turns and tries their channels, until the gift is sent, has ended or must wait.
    async fn try_channels(&self, delivery: &Delivery, interrupt_guard: &InterruptGuard) -> Result<Outcome, Outcome> {
        let work: SendWork = report::decode_payload(delivery)?;
        let mut request = self.first_request(delivery, &work);
        let mut mail_reporter = MailResultReporter::new(&self.turn_client.client, &self.messengers, &request);
        let mut permits = self.capacity.acquire_first_provider_permit().await;
        let mut has_turn = false;
        let mut expired_turns = 0;
        let mut finder = None;
        let mut renewing_channel: Option<Channel> = None;
        for _ in 0..TURNS_MAX {
            // The channels whose providers have no capacity now. The cluster grants no turn on them.
            request.busy = if has_turn {
                Vec::new()
            } else {
                permits.acquire_free_and_list_busy().into_iter().map(i32::from).collect()
            };
            request.nonce = turns::generate_nonce();
            mail_reporter.record_request(request.nonce);
            interrupt_guard.defer_stop_during_call();
            let response = self.turn_client.begin_send(request.clone()).await;
            let (mut granted, requested_at) =
                response.map_err(|error| report::outcome_of_cluster_error(delivery, &error))?;
            mail_reporter.record_response(&granted);
            let channel = granted.channel();
            let turn_number = granted.turn;
            // The gift was sent, will never be sent, or is handled by a newer round.
            if granted.over {
                return Ok(Outcome::Success);
            }
            // No channel is left, but one of the rejections was about a provider account, such as an empty balance or a
            // wrong key.
            if granted.later {
                let account_rejection = request.rejected.iter().rev().find(|rejection| rejection.account);
                let error = account_rejection.map(|rejection| rejection.error.clone());
                let error = format!("a provider account must be fixed: {}", error.unwrap_or_default());
                return Ok(send_later_report(&work, turn_number, self.account_retry_after(&request.rejected), error));
            }
            if granted.busy && self.messengers.provider_for_sending(channel).is_none() {
                return Ok(Outcome::retry(format!(
                    "the gift needs {channel:?}, for which this executor has no provider"
                )));
            }
            // If the handler stops with a fresh turn, it must report that it sent nothing, or the gift is in doubt. It
            // cannot report that for a resumed turn, because an earlier turn may have sent the message. After a
            // restore, `granted.resumed` is always true, and `lost_sends.resumed` has the value without the restore.
            let is_fresh_turn =
                !granted.busy && !granted.lost.as_ref().map_or(granted.resumed, |lost_sends| lost_sends.resumed);
            interrupt_guard.allow_stop_with_outcome(
                is_fresh_turn
                    .then(|| send_later_report(&work, turn_number, Duration::ZERO, INTERRUPTED_REASON.to_owned())),
            );
            if let Err(retry_after) = permits.acquire_and_release_others(channel).await {
                let error = format!("the provider of {channel:?} is overloaded or does not respond");
                return Ok(match is_fresh_turn {
                    true => send_later_report(&work, turn_number, retry_after, error),
                    false => report::snooze_for_provider(delivery, Some(retry_after), error),
                });
            }
            // The cluster granted no turn. The handler now has a permit for the channel's provider, and can ask again.
            if granted.busy {
                continue;
            }
            let is_renewal = renewing_channel.take() == Some(channel);
            if is_renewal && turn_number != request.turn.saturating_add(1) {
                tracing::info!(
                    gift = work.gift,
                    turn = request.turn,
                    newest = turn_number,
                    "not sent: another turn was granted"
                );
                return Ok(Outcome::retry("another executor may be sending this gift"));
            }
            has_turn = true;
            request.turn = turn_number;
            let call_guard = permits.count_call_in_flight(channel);
            // The cluster was restored, and may have forgotten that it sent this gift.
            if let Some(lost_sends) = granted.lost.take() {
                // Do not search while the turn is on a channel without a provider. A failed search would end the
                // handler before it rejects that channel, and leave it recorded that sending has begun there.
                let provider = self.messengers.provider_for_sending(channel);
                if provider.is_some() && finder.is_none() {
                    let finder = finder.insert(self.lost_send_finder.get_or_create(&lost_sends, self.listing_delay));
                    let found = finder.find(&self.messengers, &granted, &lost_sends).await;
                    if let Some((channel, id)) =
                        found.map_err(|error| report::snooze_for_provider(delivery, None, error))?
                    {
                        return Ok(sent_report(&work, channel, id));
                    }
                }
                // Only a channel that cannot be queried may still have a message that the cluster has forgotten.
                granted.resumed = lost_sends.resumed
                    || !self
                        .messengers
                        .provider_for_lookup(channel)
                        .is_some_and(RateLimitedMessageProvider::supports_lookup);
            }
            let deadline = requested_at + turns::turn_lifetime(self.listing_delay);
            let grant = GrantedTurn {
                delivery,
                interrupt_guard,
                work: &work,
                response: granted,
                call_guard,
                deadline,
                is_renewal,
            };
            match self.try_channel(&grant, &mut mail_reporter).await {
                ChannelResult::Finished(outcome) => return Ok(outcome),
                ChannelResult::Rejected(rejection) => {
                    request.rejected.retain(|earlier| earlier.channel != rejection.channel);
                    request.rejected.push(rejection);
                }
                ChannelResult::NeedsNewTurn => renewing_channel = Some(channel),
                ChannelResult::TurnExpired if expired_turns == EXPIRED_TURNS_MAX => {
                    let error = "its turns expired before the provider could be called".to_owned();
                    tracing::warn!(
                        gift = work.gift,
                        turn = turn_number,
                        error,
                        "not sent; will retry in the next round"
                    );
                    return Ok(send_later_report(&work, turn_number, Duration::ZERO, error));
                }
                ChannelResult::TurnExpired => {
                    tracing::debug!(gift = work.gift, turn = turn_number, "the turn expired unused; renewing it");
                    expired_turns += 1;
                    renewing_channel = Some(channel);
                }
            }
        }
        Err(Outcome::retry("the cluster keeps granting turns for channels that rejected the gift"))
    }

    /// Builds the request for the first turn of a delivery.
    fn first_request(&self, delivery: &Delivery, work: &SendWork) -> BeginSendRequest {
        let without_provider =
            CHANNELS.into_iter().filter(|channel| self.messengers.provider_for_sending(*channel).is_none());
        BeginSendRequest {
            namespace: delivery.namespace().to_owned(),
            gift_id: work.gift.clone(),
            round: work.round,
            // This executor understands the response's `later`.
            can_wait: true,
            without_provider: without_provider.map(i32::from).collect(),
            // If it has no provider for any remaining channel, the response is `busy`, and the gift does not fail.
            leave_to_others: delivery.attempt() < ATTEMPTS_WITHOUT_PROVIDER_MAX,
            ..BeginSendRequest::default()
        }
    }

    /// Returns the shortest retry delay of the providers that rejected the gift because of a problem with the account.
    fn account_retry_after(&self, rejected: &[Rejection]) -> Duration {
        let wait = |rejection: &Rejection| {
            Some(self.messengers.provider_for_sending(rejection.channel())?.account_retry_after(&rejection.error))
        };
        rejected.iter().filter(|rejection| rejection.account).filter_map(wait).min().unwrap_or_default()
    }

    /// Uses one turn: rules out an earlier message if the turn is resumed, and then calls the channel's provider.
    async fn try_channel(&self, grant: &GrantedTurn<'_>, mail_reporter: &mut MailResultReporter) -> ChannelResult {
        let work = grant.work;
        let granted = &grant.response;
        let channel = grant.response.channel();
        if channel == Channel::Unspecified {
            // The gift has no channel, so its sender passes the gift's secret URL to the recipient. No provider is
            // called, so the provider's message id is empty.
            return ChannelResult::Finished(sent_report(work, channel, String::new()));
        }
        let to = granted.recipient.as_ref().and_then(|recipient| recipient::address(recipient, channel));
        let Some(provider) = self.messengers.provider_for_sending(channel) else {
            return self.skip_channel(grant, to).await;
        };
        let Some(to) = to else { return ChannelResult::Rejected(rejection(channel, "NO_ADDRESS")) };
        let turn = self.build_turn(grant, provider, &to);
        let must_search =
            granted.resumed && !grant.is_renewal && !provider.deduplicates_key_first_used_at(turn.first_turn_at);
        if must_search && let Err(channel_result) = turn.verify_not_sent().await {
            return channel_result;
        }
        let Some(message) = self.build_message(work, granted, &to, grant.delivery.seller_name()) else {
            return ChannelResult::Rejected(rejection(channel, "NO_TEMPLATE"));
        };
        if !grant.is_renewal {
            provider.wait_for_rate_limit().await;
        }
        if channel == Channel::Email {
            return turn
                .handle_send_outcome(mail_reporter.send(provider.clone(), message, grant.interrupt_guard.clone()).await)
                .await;
        }
        if must_search {
            tracing::info!(
                gift = work.gift,
                turn = granted.turn,
                "no earlier turn sent the message; renewing the turn"
            );
            return ChannelResult::NeedsNewTurn;
        }
        grant.interrupt_guard.defer_stop_during_call();
        match provider.send_before(&message, grant.deadline).await {
            Some(outcome) => turn.handle_send_outcome(outcome).await,
            // A new round has another key, and the provider may have accepted this one in an earlier turn.
            None if granted.resumed && provider.deduplicates_key_first_used_at(turn.first_turn_at) => {
                ChannelResult::Finished(Outcome::retry("the turn expired"))
            }
            None => ChannelResult::TurnExpired,
        }
    }

    /// Rejects a channel without a provider, unless an executor with other settings may have sent the gift there.
    async fn skip_channel(&self, grant: &GrantedTurn<'_>, to: Option<Address>) -> ChannelResult {
        let channel = grant.response.channel();
        let not_configured = ChannelResult::Rejected(rejection(channel, "NOT_CONFIGURED"));
        let Some(to) = to.filter(|_| grant.response.resumed) else { return not_configured };
        if let Some(provider) = self.messengers.provider_for_lookup(channel) {
            return self.build_turn(grant, provider, &to).verify_not_sent().await.err().unwrap_or(not_configured);
        }
        let error = format!("sending began on {channel:?}, for which this executor has no provider");
        ChannelResult::Finished(match grant.delivery.attempt() < ATTEMPTS_WITHOUT_PROVIDER_MAX {
            true => Outcome::retry(error),
            false => unknown_report(grant.work, grant.response.turn, error),
        })
    }

    fn build_turn<'a>(
        &'a self,
        grant: &'a GrantedTurn<'_>,
        provider: &'a RateLimitedMessageProvider,
        to: &'a Address,
    ) -> Turn<'a> {
        let GrantedTurn { delivery, work, response: granted, call_guard: call, .. } = grant;
        let begun = time_or_epoch(granted.begun);
        Turn {
            delivery,
            work,
            granted,
            call_guard: call,
            provider,
            alarm: &self.alarm,
            to,
            first_turn_at: begun,
            listing_delay: self.listing_delay,
        }
    }

    /// Builds the gift message. Returns `None` if the channel is KakaoTalk and has no template for it.
    fn build_message(
        &self,
        work: &SendWork,
        granted: &BeginSendResponse,
        to: &Address,
        seller: &str,
    ) -> Option<Message> {
        let language = granted.recipient.as_ref().map_or(Language::Korean, recipient::language);
        let values = TextValues::from_granted_turn(&work.gift, granted, language);
        let text = texts::render(Subject::Gift, &values, language, granted.channel());
        let text = text.with_seller_name(seller, granted.channel(), to, &granted.link);
        let template = match granted.channel() {
            Channel::Kakao => {
                Some(self.templates.fill_kakao_template(Subject::Gift, language, &values, &granted.link)?)
            }
            _ => None,
        };
        Some(Message {
            to: to.clone(),
            title: text.title,
            body: text.body,
            // The link is the recipient's secret URL, which opens the gift.
            link: Some(Link { label: text.link_label.to_owned(), url: granted.link.clone() }),
            template,
            idempotency_key: granted.idempotency_key.clone(),
            language,
        })
    }
}

report::impl_handler!(SendGift::send);

/// Reports that the turn sent nothing, through no fault of the gift. Its next round waits for at least the delay
/// `after`.
fn send_later_report(work: &SendWork, turn: u32, after: Duration, error: String) -> Outcome {
    let SendWork { gift, round, .. } = work.clone();
    let after_ms = after.as_millis().try_into().unwrap_or(u64::MAX);
    SendLater { gift, round, error: truncate_error(error), outage: true, after_ms, turn }.to_outcome()
}
