//! Checks whether a message with a gift's *link*, its secret URL, has reached the *holder*, its current recipient.
//! Providers accept a message first, and learn only minutes later that a number does not exist.
//!
//! An undelivered message is sent again as a notification on the next channel. If no channel is left, the gift needs
//! manual review. So does a gift whose message is still pending or unknown at the last check. Once the link is known to
//! have [arrived](super::arrival), only a failed resend is tried on the next channel, and nothing needs review.
//!
//! If the provider or the seller's account there caused the failure, the channel is not given up. The link is sent
//! again, for up to a day.

use business::{CommandOutcome, Context};
use scheduler::domain::DomainError;

use super::send::PROVIDER_OUTAGE_WAIT_MAX;
use super::{arrival, undelivered};
use crate::base::apply_rules::ApplyRule;
use crate::gift::notify::message_key::Occasion;
use crate::gift::timers::schedule_delivery_check;
use crate::gift::{
    Gift, ResolveSend, SendCheckResult, State, add_history_event, load_for_update, notify, prepared, save,
};
use crate::notification::{self, Channel, Notification, NotificationKind, NotificationReport, NotificationStatus};

/// The error stored for a channel that accepted the message and did not deliver it.
const NOT_DELIVERED: &str = "NOT_DELIVERED";

/// Applies an executor's result for a notification.
pub(crate) fn apply_notification_result(
    cx: &mut Context,
    command: NotificationReport,
) -> Result<CommandOutcome<()>, DomainError> {
    let try_update = |notification: &mut Notification, now| notification.try_apply_report(&command, now);
    if prepared::try_update_notification(cx, &command.gift, command.trigger_number, try_update)? {
        return Ok(CommandOutcome::applied(()));
    }
    let gift_id = command.gift.clone();
    let notification = notification::apply_report(cx, command)?;
    let replayed = notification.is_none();
    if let Some(notification) = notification.filter(|notification| notification.news().contains_gift_link()) {
        after_link_notification(cx, &gift_id, &notification)?;
    }
    Ok(CommandOutcome { replayed, ..CommandOutcome::applied(()) })
}

/// Updates the gift after a notification with its link was sent or became obsolete.
fn after_link_notification(cx: &mut Context, id: &str, notification: &Notification) -> Result<(), DomainError> {
    let delivers_gift = notification.news().is_first_link_delivery();
    if !delivers_gift && !cx.has(ApplyRule::TrackUndeliveredLink) {
        return Ok(());
    }
    let Some(mut gift) = load_for_update(cx, id)? else { return Ok(()) };
    // An obsolete notification, or one for an earlier holder, did not deliver the current link. Holder number 0 means
    // that the notification names no holder.
    let sent_current_link = notification.status() == NotificationStatus::Sent
        && (notification.holder_number == 0 || notification.holder_number == gift.holder_number);
    if cx.has(ApplyRule::TrackUndeliveredLink) && !sent_current_link {
        return Ok(());
    }
    if undelivered::clear_link_undelivered_mark(cx, &mut gift)? {
        save(cx, &mut gift)?;
    }
    if delivers_gift {
        schedule_delivery_check(cx, &gift, notification.channel(), &notification.provider_id, cx.now())
    } else {
        Ok(())
    }
}

/// Applies a provider's delivery report, which arrives as a [`ResolveSend`], to a gift that was sent. Here `Sent` means
/// delivered, and `NotSent` undelivered. `provider_id` is the provider's id of the message. A report that changes
/// nothing counts as replayed.
pub(crate) fn apply_report(
    cx: &mut Context,
    gift: Gift,
    command: &ResolveSend,
) -> Result<CommandOutcome<Gift>, DomainError> {
    if cx.has(ApplyRule::ReviewUnconfirmedDelivery) && command.check_result() == SendCheckResult::Unknown {
        return handle_unconfirmed(cx, gift, &command.provider_id);
    }
    if cx.has(ApplyRule::TrackLinkArrival) && command.check_result() == SendCheckResult::Sent {
        return handle_delivered(cx, gift, &command.provider_id);
    }
    let has_failed = command.check_result() == SendCheckResult::NotSent && !command.provider_id.is_empty();
    if !cx.has(ApplyRule::CheckDelivery) || !has_failed || !gift.state().is_held_by_recipient() {
        return Ok(CommandOutcome::replayed(gift));
    }
    handle_failed(cx, gift, command)
}

/// Records that a message was not delivered. Sends the link again, or requests a review if no channel is left.
fn handle_failed(cx: &mut Context, mut gift: Gift, command: &ResolveSend) -> Result<CommandOutcome<Gift>, DomainError> {
    // `kind` is set only if the report is new, and concerns a notification that was to bring this holder the link.
    let (kind, mut failed_channels) =
        notification::mark_undelivered(cx, &gift.id, gift.holder_number, &command.provider_id)?;
    // The report may be about the original gift message, if the gift still has its first holder and link.
    let original = gift
        .send_progress
        .as_mut()
        .and_then(|sending| sending.attempt_accepted_by_provider.as_mut())
        .filter(|_| gift.holder_number == 1);
    let mut is_original = false;
    if let Some(original) = original {
        is_original = original.provider_id == command.provider_id && original.error.is_empty();
        if is_original {
            NOT_DELIVERED.clone_into(&mut original.error);
        }
        if !original.error.is_empty() {
            failed_channels.push(original.channel());
        }
    }
    // A failed original message is sent again as `Arrived`, the notification that brings a recipient the link.
    let Some(kind) = kind.or(is_original.then_some(NotificationKind::Arrived)) else {
        return Ok(CommandOutcome::replayed(gift));
    };
    let has_arrived = arrival::holder_provably_has_link(cx, &gift);
    if has_arrived && (is_original || gift.recent_resend_times.is_empty()) {
        add_history_event(cx, &mut gift, "a message has failed, but the recipient has the link");
        save(cx, &mut gift)?;
        return Ok(CommandOutcome::applied(gift));
    }
    let try_failed_last =
        |channels: &mut Vec<Channel>| channels.sort_by_key(|channel| failed_channels.contains(channel));
    let occasion = Occasion::Undelivered(&command.provider_id);
    // Both `notify` functions return whether they have scheduled a notification.
    if record_account_outage(cx, &mut gift, command)
        && notify::schedule_with_adjusted_channels(cx, &gift, kind, occasion, try_failed_last)?
    {
        save(cx, &mut gift)?;
        return Ok(CommandOutcome::applied(gift));
    }
    let has_next_channel = gift.is_unexpired_at(cx.now())
        && notify::schedule_excluding_channels(cx, &gift, kind, occasion, &failed_channels)?;
    let description = if has_next_channel {
        "its message reached nobody, the next channel is tried"
    } else {
        "its message reached nobody"
    };
    add_history_event(cx, &mut gift, description);
    save(cx, &mut gift)?;
    if !has_next_channel {
        gift = undelivered::mark_for_review(cx, &gift.id)?;
    }
    Ok(CommandOutcome::applied(gift))
}

/// Records an error of the provider account as an outage. Returns whether the failed channels may be tried again.
fn record_account_outage(cx: &Context, gift: &mut Gift, report: &ResolveSend) -> bool {
    if !cx.has(ApplyRule::AccountOutageCostsNoChannel) || !report.is_account_error || !gift.is_unexpired_at(cx.now()) {
        return false;
    }
    let now = cx.now().as_millis();
    let sending = gift.send_progress.get_or_insert_default();
    let waited_ms = now.saturating_sub(sending.outage_since);
    // A message gets its report within about a day, so an older outage has ended.
    if sending.outage_since == 0 || waited_ms > 3 * PROVIDER_OUTAGE_WAIT_MAX.as_millis() {
        sending.outage_since = now;
        add_history_event(cx, gift, "a provider is down, it waits");
        return true;
    }
    waited_ms <= PROVIDER_OUTAGE_WAIT_MAX.as_millis()
}

/// Records that the holder has the link, if the delivered message contained the current one.
fn handle_delivered(cx: &mut Context, mut gift: Gift, provider_id: &str) -> Result<CommandOutcome<Gift>, DomainError> {
    if !gift.state().is_held_by_recipient()
        || gift.has_link_arrived
        || !message_has_current_link(cx, &gift, provider_id)?
    {
        return Ok(CommandOutcome::replayed(gift));
    }
    arrival::mark_link_arrived(cx, &mut gift);
    undelivered::clear_link_undelivered_mark(cx, &mut gift)?;
    save(cx, &mut gift)?;
    Ok(CommandOutcome::applied(gift))
}

/// Returns whether this message contains the current link, and is not known to have failed.
fn message_has_current_link(cx: &Context, gift: &Gift, provider_id: &str) -> Result<bool, DomainError> {
    if provider_id.is_empty() {
        return Ok(false);
    }
    let original = gift.accepted_attempt_with_current_link();
    let is_original = original.is_some_and(|original| original.provider_id == provider_id && original.error.is_empty());
    Ok(is_original || notification::may_have_delivered_link(cx, &gift.id, gift.holder_number, provider_id)?)
}

/// Puts a gift up for manual review, because the last check found the message with its link neither delivered nor
/// failed. The message may still arrive, so no other channel is tried.
fn handle_unconfirmed(
    cx: &mut Context,
    mut gift: Gift,
    provider_id: &str,
) -> Result<CommandOutcome<Gift>, DomainError> {
    // A later holder can inherit the state ACCEPTED without ever seeing the link.
    let holder_has_link =
        gift.state() == State::Accepted && gift.holder_number == 1 || arrival::holder_provably_has_link(cx, &gift);
    let awaits_delivery =
        gift.state().is_held_by_recipient() && !holder_has_link && !undelivered::is_link_undelivered(&gift);
    if !awaits_delivery || !message_has_current_link(cx, &gift, provider_id)? {
        return Ok(CommandOutcome::replayed(gift));
    }
    add_history_event(cx, &mut gift, arrival::UNCONFIRMED_EVENT);
    save(cx, &mut gift)?;
    Ok(CommandOutcome::applied(undelivered::mark_for_review(cx, &gift.id)?))
}
