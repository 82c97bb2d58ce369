//! Announces a prepared gift that was sent: schedules its sender's notification and its seller's event. Until the gift
//! is settled, the record of that notification is in its [`UnsettledGift`] row. Needs feature level 6.

use business::Context;
use scheduler::domain::DomainError;
use scheduler::time::{Delay, Timestamp};

use super::{PreparedGift, UnsettledGift};
use crate::base::apply_rules::ApplyRule;
use crate::base::keys;
use crate::gift::notify::message_key::{self, Occasion};
use crate::gift::store::seller_events;
use crate::gift::{Gift, notify};
use crate::notification::{self, Notification, NotificationKind};

/// Senders must hear within 30 seconds, which includes the sending of the notification.
const NOTIFICATION_DELAY_MAX: Delay = Delay::from_secs(20);
/// Due times are rounded down to this. A shorter step needs more log entries. A longer one hands thousands of
/// notifications at once to executors that also confirm payments.
const DUE_STEP_MS: u64 = 100;

/// Returns when the sender's notification is due. It competes with the remaining gifts for the nodes and the provider,
/// so it waits for half as long as the burst has lasted.
fn notification_due(cx: &Context, row: &PreparedGift) -> Timestamp {
    let sent_at = row.sent_entry.unwrap_or_default().at;
    let delay = Delay::from_millis(sent_at.saturating_sub(row.send_at) / 2);
    let due = Timestamp::from_millis(sent_at).after(delay.min(NOTIFICATION_DELAY_MAX));
    if !cx.has(ApplyRule::RoundAnnouncementTimes) {
        return due;
    }
    // Each different due time needs a log entry to fire, so the notifications of a step share one.
    let rounded_ms = due.as_millis() / DUE_STEP_MS * DUE_STEP_MS;
    Timestamp::from_millis(rounded_ms.max(sent_at))
}

/// Schedules the notification and the event, and returns the record of the notification. `gift` is the row's copy.
pub(super) fn announce(
    cx: &mut Context,
    mut gift: Gift,
    row: &PreparedGift,
) -> Result<Option<Notification>, DomainError> {
    row.clone().merge_into(&mut gift);
    let mut notice = notify::build_notice(&gift, NotificationKind::Sent, |_| {});
    message_key::add_to(cx, &mut notice, &gift, Occasion::Step)?;
    // This trigger comes first, so that its number is the row's version.
    let notification = notification::schedule_and_return_record(cx, &notice, notification_due(cx, row))?;
    seller_events::schedule_event(cx, &gift, seller_events::SENT_EVENT)?;
    Ok(notification)
}

/// Changes the notification with this trigger number. Returns false if it does not belong to an unsettled gift, or if
/// `try_update` returns false.
pub(in crate::gift) fn try_update_notification(
    cx: &mut Context,
    gift_id: &str,
    trigger_number: u64,
    try_update: impl FnOnce(&mut Notification, Timestamp) -> bool,
) -> Result<bool, DomainError> {
    let is_of_gift = |row: &UnsettledGift| row.namespace == cx.namespace() && row.gift_id == gift_id;
    let Some(mut row) = UnsettledGift::get(cx, trigger_number)?.filter(is_of_gift) else { return Ok(false) };
    let has_changed = row.notification.as_mut().is_some_and(|notification| try_update(notification, cx.now()));
    if has_changed {
        cx.put(&keys::unsettled_gift(trigger_number), &row)?;
    }
    Ok(has_changed)
}
