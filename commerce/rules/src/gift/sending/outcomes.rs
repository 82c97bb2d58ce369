//! The three ways in which the sending of a gift ends (SENT, SEND_UNKNOWN and FAILED), and their counters.

use business::Context;
use business::text::truncate;
use prost::Message;
use scheduler::domain::DomainError;
use scheduler::lane::Class;
use scheduler::overlay::decode_counter;
use scheduler::store::{Read, StoreError};
use scheduler::time::{Delay, Timestamp};

use crate::base::apply_rules::ApplyRule;
use crate::base::keys;
use crate::base::triggers::{self, Purpose, TriggerPlan};
use crate::gift::record::sent_event_text;
use crate::gift::store::secrets;
use crate::gift::{
    Gift, SendAttempt, SendWork, State, add_history_event, change_state, end_review_unless_link_lost, notify, save,
    start_refund, timers,
};
use crate::ledger::{self, Account};
use crate::notification::{Channel, NotificationKind};

/// The delay before the provider is asked whether a message was sent.
const SEND_CHECK_DELAY: Delay = Delay::from_secs(60);

/// Moves the gift to SENT, because a provider has accepted its message, and saves it. `provider_id` is the provider's
/// id of that message.
pub(super) fn mark_sent(
    cx: &mut Context,
    gift: &mut Gift,
    channel: Channel,
    provider_id: String,
) -> Result<(), DomainError> {
    let attempt = SendAttempt {
        channel: channel.into(),
        at: cx.now().as_millis(),
        provider_id: truncate(provider_id, 128),
        ..SendAttempt::default()
    };
    let sending = gift.send_progress.get_or_insert_default();
    sending.attempt_in_flight = None;
    sending.attempt_accepted_by_provider = Some(attempt);
    change_state(cx, gift, State::Sent, &sent_event_text(channel))?;
    // The executor reports a message of the lost cluster like one that it has just sent.
    if gift.restored_while_due_at != 0 && cx.has(ApplyRule::NoteUnknownSendTime) {
        add_history_event(cx, gift, "the message may have been sent before the restore");
    }
    count_send_outcome(cx, State::Sent)?;
    // In the ledger, the price follows the gift: from the account of gifts being sent to that of delivered ones.
    ledger::post_movement(cx, &gift.id, Account::InTransit, Account::Delivered, gift.price_won())?;
    schedule_after_sending(cx, gift)?;
    save(cx, gift)
}

/// Schedules what follows the sending of a gift: its first reminder or its expiry, the check with the provider that the
/// message has arrived, and the sender's notification.
pub(crate) fn schedule_after_sending(cx: &mut Context, gift: &mut Gift) -> Result<(), DomainError> {
    // A gift whose link was lost in a restore from a backup needs manual review even after it is sent.
    end_review_unless_link_lost(cx, gift)?;
    schedule_timers_after_sending(cx, gift, cx.now())?;
    let Some(sent) = gift.send_progress.as_ref().and_then(|sending| sending.attempt_accepted_by_provider.as_ref())
    else {
        return Ok(());
    };
    // Without a channel, the recipient has no address, so the sender gets the gift's URL to forward.
    let kind = if sent.channel() == Channel::Unspecified { NotificationKind::PassOn } else { NotificationKind::Sent };
    notify::schedule(cx, gift, kind).map(drop)
}

/// Schedules the first reminder or the expiry, and the delivery check, of a gift that was sent at `sent_at`.
pub(crate) fn schedule_timers_after_sending(
    cx: &mut Context,
    gift: &mut Gift,
    sent_at: Timestamp,
) -> Result<(), DomainError> {
    // 0 is the index of the first reminder.
    timers::schedule_reminder_or_expiry_after(cx, gift, 0, sent_at)?;
    let sent = gift.send_progress.as_ref().and_then(|sending| sending.attempt_accepted_by_provider.as_ref());
    sent.map_or(Ok(()), |sent| timers::schedule_delivery_check(cx, gift, sent.channel(), &sent.provider_id, sent_at))
}

/// Moves the gift to SEND_UNKNOWN and schedules a check with the provider. If that finds nothing, an operator decides.
pub(super) fn mark_send_unknown(cx: &mut Context, gift: &mut Gift) -> Result<(), DomainError> {
    change_state(cx, gift, State::SendUnknown, "it may have been sent")?;
    count_send_outcome(cx, State::SendUnknown)?;
    let round = gift.send_progress.as_ref().map_or(0, |sending| sending.retry_round);
    let due = cx.now().after(SEND_CHECK_DELAY);
    let plan = TriggerPlan {
        subject: &gift.id,
        purpose: Purpose::CheckSend,
        topic: triggers::GIFT_SEND_CHECK_TOPIC,
        due,
        local_time: None,
        payload: SendWork { gift: gift.id.clone(), round, ..SendWork::default() }.encode_to_vec(),
        class: Class::Normal,
        // 20 attempts, with delays that grow from 5 seconds to 10 minutes.
        retry: triggers::retry_policy(20, 5_000, 600_000),
    };
    triggers::schedule(cx, plan)?;
    save(cx, gift)
}

/// Fails a gift that will not be sent, starts the refund and notifies the sender.
pub(super) fn fail_and_refund(cx: &mut Context, gift: &mut Gift, reason: &str) -> Result<(), DomainError> {
    // The ledger moves the price from `Held` to `InTransit` when sending starts.
    let account = if gift.state() == State::Reserved { Account::Held } else { Account::InTransit };
    if gift.trouble.is_empty() {
        gift.trouble = reason.to_owned();
    }
    change_state(cx, gift, State::Failed, reason)?;
    count_send_outcome(cx, State::Failed)?;
    if let Some(secrets) = &gift.secrets {
        // The gift's link and code no longer find it.
        secrets::remove_from_indexes(cx, secrets)?;
    }
    end_review_unless_link_lost(cx, gift)?;
    start_refund(cx, gift, account, "the gift could not be sent")?;
    notify::schedule(cx, gift, NotificationKind::Failed)?;
    save(cx, gift)
}

pub(crate) fn count_send_outcome(cx: &mut Context, state: State) -> Result<(), DomainError> {
    if cx.has(ApplyRule::CountSendOutcomes) {
        cx.add_to_counter(&keys::send_outcome_counter(cx.namespace(), state.name()), 1)
    } else {
        Ok(())
    }
}

/// Returns how often sending a gift ended in SENT, FAILED or SEND_UNKNOWN in a namespace, since feature level 2.
pub fn send_outcome_counts(rows: &dyn Read, namespace: &str) -> Result<Vec<(State, i64)>, StoreError> {
    let read_counter = |state: State| {
        let value = rows.get(&keys::send_outcome_counter(namespace, state.name()))?;
        Ok((state, value.map_or(0, |value| decode_counter(&value))))
    };
    [State::Sent, State::Failed, State::SendUnknown].into_iter().map(read_counter).collect()
}
