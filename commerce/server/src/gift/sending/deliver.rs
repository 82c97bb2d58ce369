//! Starts a turn of a gift, and serves the other calls of the executors that send gifts. A *link* here is the
//! recipient's secret URL. Prepared gifts have a faster path, in `turns`.

use commerce_rules::CommandKind;
use commerce_rules::gift::{self, Gift, GiftSecrets, SendAttempt, SendTurn};
use node::error::{Error, not_found};
use node::partition::Replica;
use proto::gift::v1;
use rpc::calls::{LeaderContext, LeaderHandler};
use scheduler::store::Read;
use scheduler::time::Timestamp;

use super::turn_request;
use crate::collisions;
use crate::commands::EnumStyleCommands;
use crate::gift::derivation;
use crate::gift::manage::{find_gift, require_valid_gift_id};
use crate::gift::{GiftHandler, after_restore, convert, expiry, link, people};
use crate::times::proto_time;

/// Returns the time at which a gift counts as sent, given that an executor holds its send trigger. A new leader's
/// watermark may still be before the send time. At midnight that is the previous day, and the gift would expire a day
/// early.
fn effective_send_time(gift: &Gift, watermark: Timestamp) -> Timestamp {
    watermark.max(Timestamp::from_millis(gift.send_at))
}

impl GiftHandler {
    /// Starts or resumes a send attempt. `local_gift` is the gift from the local replica, if the caller has already
    /// read it.
    pub(crate) async fn begin_turn(
        &self,
        partition: &Replica,
        namespace: &str,
        message: v1::BeginSendRequest,
        local_gift: Option<Gift>,
    ) -> Result<v1::BeginSendResponse, Error> {
        let vault = self.node.require_commerce_vault()?;
        // Fail before the turn is recorded. Otherwise the next turn would assume that a message may have been sent.
        self.require_link_base()?;
        require_valid_gift_id(&message.gift_id)?;
        turn_request::check_list_lengths(&message)?;
        // A stale read is enough. A gift's product never changes, its recipient cannot change in the last hour before
        // sending, and apply checks the command against the current state.
        let read = |rows: &dyn Read| gift::get(rows, namespace, &message.gift_id);
        let stored = match local_gift {
            Some(gift) => Some(gift),
            None => match partition.read_few_rows_local(read)? {
                Some(gift) => Some(gift),
                None => partition.read_few_rows_linearizable(read).await?,
            },
        };
        let gift = stored.ok_or_else(|| not_found(partition.number(), "gift"))?;
        let skipped_channels = turn_request::channels_to_skip(&message, &gift);
        if let Some(channel) = turn_request::next_channel_executor_cannot_use(&message, &gift, &skipped_channels) {
            let channel = convert::channel_to_proto(channel).into();
            // `busy`: no turn begins, because the executor has no capacity or no provider for this channel.
            return Ok(v1::BeginSendResponse { busy: true, channel, ..Default::default() });
        }
        let expiry = self.expiry_times_if_sent_now(partition, &gift)?;
        let channel_rejections: Vec<SendAttempt> = message
            .rejected
            .iter()
            .map(|rejection| SendAttempt {
                channel: crate::gift::channel_from_proto(rejection.channel).into(),
                error: rejection.error.clone(),
                is_account_error: rejection.account,
                ..SendAttempt::default()
            })
            .collect();
        // A new link or code may collide with that of another gift. The command is then repeated with other secrets.
        let attempt = |attempt_number| {
            let command = CommandKind::BeginSend(gift::BeginSend {
                gift_id: gift.id.clone(),
                // The gift's retry round, from the payload of its send trigger.
                round: message.round,
                rejected: channel_rejections.clone(),
                secrets: Some(derivation::derive_first_link_and_code(
                    vault,
                    namespace,
                    &gift,
                    partition.feature_level_for_writes(),
                    attempt_number,
                )),
                expires_at: expiry.expires_at,
                remind_at: expiry.remind_at.clone(),
                // The earlier turn in which the last of these rejections happened.
                turn: message.turn,
                nonce: message.nonce,
                without_provider: skipped_channels.iter().copied().map(i32::from).collect(),
            });
            partition.commit_enum_style_command(namespace, command)
        };
        let reply = collisions::retry_on_secret_collision(attempt).await?;
        let turn = reply.turn.unwrap_or_default();
        let gift = reply.gift.unwrap_or_default();
        // `over` means that nothing is left to send, and `later` that the executor must try again later.
        if turn.over {
            return Ok(v1::BeginSendResponse { over: true, ..Default::default() });
        }
        // An executor that does not set `can_wait` would take a response without a channel to mean that the sender must
        // forward the gift.
        if turn.later && !message.can_wait {
            let why = "all channels rejected the gift: check the provider account (key, balance, sender)";
            return Err(Error::WrongState { why });
        }
        if turn.later {
            return Ok(v1::BeginSendResponse { later: true, turn: turn.number, ..Default::default() });
        }
        let link = self.decrypt_link_url(namespace, &gift.id, gift.secrets.as_ref())?;
        Ok(turn_response(namespace, gift, &turn, link))
    }

    /// Computes the expiry and the reminders of a gift whose turn begins now.
    pub(crate) fn expiry_times_if_sent_now(
        &self,
        partition: &Replica,
        gift: &Gift,
    ) -> Result<expiry::ExpiryTimes, Error> {
        let sent = effective_send_time(gift, partition.published_state().watermark());
        expiry::expiry_times(self.node.time_zones(), &gift.recipient().time_zone, gift.product(), sent)
    }

    /// Returns the prefix of the recipients' URLs. Fails if `gift.link_base` is not set.
    pub(crate) fn require_link_base(&self) -> Result<&str, Error> {
        self.node.config().gift_link_base.as_deref().ok_or(Error::NotConfigured { what: "gift.link_base" })
    }

    pub(crate) fn decrypt_link_url(
        &self,
        namespace: &str,
        gift_id: &str,
        secrets: Option<&GiftSecrets>,
    ) -> Result<String, Error> {
        let vault = self.node.require_commerce_vault()?;
        let secret = secrets.and_then(|secrets| secrets.link.as_ref());
        let token = link::decrypt_secret(vault, "link", namespace, gift_id, secret)?;
        Ok(format!("{}{}", self.require_link_base()?, link::path_segment(namespace, &token)))
    }
}

/// Builds the response for a turn that has begun.
pub(crate) fn turn_response(namespace: &str, gift: Gift, turn: &SendTurn, link: String) -> v1::BeginSendResponse {
    v1::BeginSendResponse {
        over: false,
        later: false,
        busy: false,
        turn: turn.number,
        channel: convert::channel_to_proto(turn.channel()).into(),
        // `resumed` means that an earlier attempt may have sent the message. That includes an attempt of the lost
        // cluster, if a restore from a backup found the gift due and not sent.
        resumed: turn.resumed || gift.restored_while_due_at != 0,
        lost: after_restore::possible_sends_by_lost_cluster(namespace, &gift, turn.resumed),
        begun: Some(after_restore::earliest_possible_send_time(&gift, turn.begun_at)),
        idempotency_key: idempotency_key(namespace, &gift, turn.channel().name()),
        link,
        sender_name: gift.sender.unwrap_or_default().name,
        product: Some(crate::product::product_to_proto(gift.product.unwrap_or_default())),
        expires_at: Some(proto_time(gift.expires_at)),
        recipient: Some(people::party_to_proto(gift.recipient.unwrap_or_default())),
        message: gift.message,
    }
}

/// Records an executor's report of whether its turn has sent the gift's e-mail.
impl LeaderHandler<v1::ReportMailRequest> for GiftHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::ReportMailRequest,
    ) -> Result<v1::ReportMailResponse, Error> {
        require_valid_gift_id(&message.gift_id)?;
        if message.nonce == 0 {
            return Err(Error::invalid("nonce", "expected the nonce of a turn, got 0"));
        }
        let result = if message.sent { gift::SendCheckResult::Sent } else { gift::SendCheckResult::NotSent };
        let report = gift::ResolveSend {
            gift: message.gift_id,
            check_result: result.into(),
            provider_id: message.provider_id,
            nonce: message.nonce,
            ..Default::default()
        };
        leader.replica.commit_enum_style_command(leader.namespace, CommandKind::ResolveSend(report)).await?;
        Ok(v1::ReportMailResponse {})
    }
}

impl LeaderHandler<v1::GetLinkRequest> for GiftHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::GetLinkRequest,
    ) -> Result<v1::GetLinkResponse, Error> {
        // Fail early if this node has no gift key.
        self.node.require_commerce_vault()?;
        // The empty sender id matches every gift.
        let gift = find_gift(leader, &message.gift_id, "").await?;
        let attempt = gift
            .send_progress
            .clone()
            .and_then(|sending| sending.attempt_in_flight.or(sending.attempt_accepted_by_provider))
            .unwrap_or_default();
        // `holder` numbers the gift's successive recipients, and 0 means the current one.
        let is_current_holder = message.holder == 0 || message.holder == gift.holder_number;
        let link = if gift.state().is_held_by_recipient() && is_current_holder && !gift.is_link_lost_in_restore() {
            self.decrypt_link_url(leader.namespace, &gift.id, gift.secrets.as_ref())?
        } else {
            String::new()
        };
        Ok(v1::GetLinkResponse {
            link,
            channel: convert::channel_to_proto(attempt.channel()).into(),
            begun: (attempt.at != 0).then(|| after_restore::earliest_possible_send_time(&gift, attempt.at)),
            idempotency_key: idempotency_key(leader.namespace, &gift, attempt.channel().name()),
            recipient: Some(people::party_to_proto(gift.recipient.unwrap_or_default())),
        })
    }
}

/// Returns the idempotency key, which all attempts for one gift, channel and retry round share. A new round starts only
/// if the previous message was certainly not accepted.
fn idempotency_key(namespace: &str, gift: &Gift, channel: &str) -> String {
    let round = gift.send_progress.as_ref().map_or(0, |sending| sending.retry_round);
    format!("{}{round}", derivation::idempotency_key_prefix(namespace, gift, channel))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails if the day of sending is taken from a watermark that lags.
    #[test]
    fn a_gift_of_midnight_is_sent_on_the_day_that_begins() {
        let midnight = 1_802_530_800_000;
        let gift = Gift { send_at: midnight, ..Gift::default() };
        let sent = |watermark| effective_send_time(&gift, Timestamp::from_millis(watermark)).as_millis();
        assert_eq!([midnight - 5, midnight, midnight + 5].map(sent), [midnight, midnight, midnight + 5]);
    }
}
