//! Schedules the triggers that drive a paid gift.
//!
//! ```text
//! paid --> send (one trigger for each round) --> reminder --> ... --> reminder --> expiry
//!                                           `--> delivery check
//! ```
//!
//! A *round* is one try to send the gift. If it fails, the next round begins after a pause. The reminders and the
//! expiry share one trigger at a time, and each schedules the next.

use business::{Context, stored};
use prost::Message;
use scheduler::domain::DomainError;
use scheduler::lane::Class;
use scheduler::time::{Delay, Timestamp};

use super::{Expire, Gift, Remind, SendWork};
use crate::base::apply_rules::ApplyRule;
use crate::base::triggers::{self, Purpose, TriggerPlan};
use crate::notification::Channel;

/// The delay before the first delivery check. Most messages have arrived or failed by then.
const DELIVERY_CHECK_DELAY: Delay = Delay::from_secs(300);

/// Schedules the trigger that sends the gift. `round` is 1 for the first one, and grows with every retry.
pub(super) fn schedule_send(cx: &mut Context, gift: &mut Gift, due: Timestamp, round: u32) -> Result<(), DomainError> {
    let local = gift.send_at_local.clone().filter(|_| round == 1);
    // The previous round's trigger is being completed, or is obsolete.
    triggers::cancel_and_clear_id(cx, &mut gift.send_trigger_id)?;
    let plan = TriggerPlan {
        subject: &gift.id,
        purpose: Purpose::Send,
        topic: triggers::GIFT_SEND_TOPIC,
        due,
        local_time: local,
        payload: SendWork { gift: gift.id.clone(), round, ..SendWork::default() }.encode_to_vec(),
        class: Class::High,
        // A provider's error completes the trigger normally, so these retries only cover executors that crashed: 10
        // attempts, with delays from a second to a minute.
        retry: triggers::retry_policy(10, 1_000, 60_000),
    };
    gift.send_trigger_id = triggers::schedule(cx, plan)?;
    Ok(())
}

/// Schedules a delivery check for a message with the gift's secret URL, if its channel has delivery reports.
/// `provider_id` is the provider's id of that message.
pub(crate) fn schedule_delivery_check(
    cx: &mut Context,
    gift: &Gift,
    channel: Channel,
    provider_id: &str,
    sent_at: Timestamp,
) -> Result<(), DomainError> {
    if !cx.has(ApplyRule::CheckDelivery) || !matches!(channel, Channel::Kakao | Channel::Sms) || provider_id.is_empty()
    {
        return Ok(());
    }
    let round = gift.send_progress.as_ref().map_or(0, |sending| sending.retry_round);
    let work = SendWork { gift: gift.id.clone(), round, channel: channel.into(), provider_id: provider_id.into() };
    let plan = TriggerPlan {
        subject: &gift.id,
        purpose: Purpose::CheckSend,
        topic: triggers::GIFT_SEND_CHECK_TOPIC,
        due: sent_at.after(DELIVERY_CHECK_DELAY),
        local_time: None,
        payload: work.encode_to_vec(),
        class: Class::Low,
        // 40 attempts, with delays from 5 minutes to an hour, last more than a day. That is how long providers retry a
        // phone that is off.
        retry: triggers::retry_policy(40, 300_000, 3_600_000),
    };
    triggers::schedule(cx, plan)?;
    Ok(())
}

/// Replaces the gift's reminder or expiry trigger with the first future reminder from index `first_index` on, or with
/// the expiry if none is left.
pub(super) fn schedule_reminder_or_expiry(
    cx: &mut Context,
    gift: &mut Gift,
    first_index: u32,
) -> Result<(), DomainError> {
    schedule_reminder_or_expiry_after(cx, gift, first_index, cx.now())
}

/// Like [`schedule_reminder_or_expiry`], but skips only the reminders up to the time `after`.
pub(super) fn schedule_reminder_or_expiry_after(
    cx: &mut Context,
    gift: &mut Gift,
    first_index: u32,
    after: Timestamp,
) -> Result<(), DomainError> {
    let upcoming = (0..).zip(&gift.remind_at).find(|(number, at)| *number >= first_index && **at > after.as_millis());
    let (purpose, due, command) = match upcoming {
        Some((number, at)) => (
            Purpose::Remind,
            *at,
            stored::encode_command(
                Remind::COMMAND_FIELD_NUMBER,
                &Remind { gift_id: gift.id.clone(), reminder_index: number },
            ),
        ),
        None => (
            Purpose::Expire,
            gift.expires_at,
            stored::encode_command(Expire::COMMAND_FIELD_NUMBER, &Expire { gift_id: gift.id.clone() }),
        ),
    };
    // `u32::MAX` means that no reminder is left.
    gift.next_reminder_index = upcoming.map_or(u32::MAX, |(number, _)| number);
    triggers::cancel_and_clear_id(cx, &mut gift.reminder_or_expiry_trigger_id)?;
    gift.reminder_or_expiry_trigger_id =
        triggers::schedule_command_to_apply(cx, &gift.id, purpose, Timestamp::from_millis(due), command)?;
    Ok(())
}
