//! Reminders and expiry of a sent gift. The gift has one such trigger at a time, its *lifetime timer*, and each
//! schedules the next.
//!
//! A gift is *held* while it is SENT or ACCEPTED: its recipient has it, and has not used it.

use business::{CommandOutcome, Context};
use scheduler::domain::DomainError;

use super::sending::undelivered;
use super::timers::schedule_reminder_or_expiry;
use super::{
    Expire, Gift, Remind, State, add_history_event, change_state, end_review_unless_link_lost, notify,
    require_for_update, save, start_refund,
};
use crate::base::triggers::{self};
use crate::ledger::Account;
use crate::notification::NotificationKind;

/// Reminds the recipient, unless the gift has been used.
pub(crate) fn remind(cx: &mut Context, command: &Remind) -> Result<CommandOutcome<Gift>, DomainError> {
    let mut gift = require_for_update(cx, &command.gift_id)?;
    let remind_at_ms =
        usize::try_from(command.reminder_index).ok().and_then(|number| gift.remind_at.get(number).copied());
    if !gift.state().is_held_by_recipient() || command.reminder_index != gift.next_reminder_index {
        // The gift has ended, or this is a duplicate and the next timer exists already.
        return Ok(CommandOutcome::replayed(gift));
    }
    if remind_at_ms.is_none_or(|due| due > cx.now().as_millis()) {
        return reschedule_timer(cx, gift);
    }
    if gift.is_unexpired_at(cx.now()) {
        let description = match notify::schedule(cx, &gift, NotificationKind::ExpiresSoon)? {
            true => "a reminder goes to the recipient",
            false => "nobody is reminded: no channel reaches the recipient",
        };
        add_history_event(cx, &mut gift, description);
    }
    // End a manual review, such as one for a dead-lettered reminder, unless it is about an undelivered link.
    undelivered::clear_other_review_reasons(cx, &mut gift)?;
    schedule_reminder_or_expiry(cx, &mut gift, command.reminder_index.saturating_add(1))?;
    save(cx, &mut gift)?;
    Ok(CommandOutcome::applied(gift))
}

/// Expires an unused gift and starts the refund.
pub(crate) fn expire(cx: &mut Context, command: &Expire) -> Result<CommandOutcome<Gift>, DomainError> {
    let mut gift = require_for_update(cx, &command.gift_id)?;
    if !gift.state().is_held_by_recipient() {
        // `replayed` also stands for a command that has nothing left to do.
        return Ok(CommandOutcome::replayed(gift));
    }
    if gift.is_unexpired_at(cx.now()) {
        return reschedule_timer(cx, gift);
    }
    change_state(cx, &mut gift, State::Expired, "not used in time")?;
    triggers::cancel_and_clear_id(cx, &mut gift.reminder_or_expiry_trigger_id)?;
    // A gift whose link was lost in a restore from backup needs manual review even after it has expired.
    end_review_unless_link_lost(cx, &mut gift)?;
    // `Delivered` is the ledger account that has the money of sent gifts.
    start_refund(cx, &gift, Account::Delivered, "the gift was not used in time")?;
    save(cx, &mut gift)?;
    Ok(CommandOutcome::applied(gift))
}

/// Handles a timer that fired before its time. It was the gift's only timer, so it must be scheduled again.
fn reschedule_timer(cx: &mut Context, mut gift: Gift) -> Result<CommandOutcome<Gift>, DomainError> {
    let next_index = gift.next_reminder_index;
    schedule_reminder_or_expiry(cx, &mut gift, next_index)?;
    save(cx, &mut gift)?;
    Ok(CommandOutcome::replayed(gift))
}
