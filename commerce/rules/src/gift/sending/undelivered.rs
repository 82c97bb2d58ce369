//! Gifts whose *link* (the secret URL) was not delivered to the *holder* (the current recipient): its notification
//! became a dead letter, or the provider reported a failure.
//!
//! The money would be stuck until the gift expires, so the gift is marked for manual review. The mark is cleared when
//! the link is delivered after all, is accepted, or is redirected to another address. A gift is never marked if it has
//! *arrived*: an acceptance or a provider's delivery report proves that its holder has the link.
//!
//! A *lost* link is a different problem: a restore from a backup has made it unusable.

use business::Context;
use scheduler::domain::DomainError;

use super::arrival;
use crate::base::apply_rules::ApplyRule;
use crate::gift::{Gift, RestoreMarks, end_review_unless_link_lost, get, request_review, require_for_update, save};
use crate::notification::{Notification, NotificationKind};

/// The review reason of such a gift, which is stored in [`Gift::trouble`].
const REVIEW_REASON: &str = "its link reached nobody: tell it again, or pass it on by hand";

/// Returns whether the gift's link is marked as undelivered.
pub(crate) fn is_link_undelivered(gift: &Gift) -> bool {
    gift.is_link_undelivered || gift.needs_review && gift.trouble == REVIEW_REASON
}

/// Handles the dead letter of a notification that was to deliver the link.
pub(crate) fn handle_dead_letter(cx: &mut Context, id: &str, notification: &Notification) -> Result<(), DomainError> {
    let Some(gift) = get(cx, cx.namespace(), id)? else { return Ok(()) };
    let is_for_current_holder = match notification.holder_number {
        // The notification is from before holder numbers were stored. The kind `Arrived` announces a transferred or
        // resent gift, so it counts as the current holder's. Any other kind has the first holder's link, which is
        // useless after a transfer.
        0 => notification.news() == NotificationKind::Arrived || !gift.transferred,
        holder => holder == gift.holder_number,
    };
    if gift.state().is_held_by_recipient() && is_for_current_holder {
        mark_for_review(cx, id)?;
    }
    Ok(())
}

/// Marks the gift's link as undelivered, which needs manual review.
pub(crate) fn mark_for_review(cx: &mut Context, id: &str) -> Result<Gift, DomainError> {
    if !cx.has(ApplyRule::TrackUndeliveredLink) {
        return request_review(cx, id, REVIEW_REASON);
    }
    let mut stored_gift = require_for_update(cx, id)?;
    if review_if_renewed_link_failed(cx, &mut stored_gift)? || arrival::holder_provably_has_link(cx, &stored_gift) {
        return Ok(stored_gift);
    }
    // Keep an existing review reason: a later delivery of the link does not resolve it.
    let has_other_reason = stored_gift.needs_review && stored_gift.trouble != REVIEW_REASON;
    let mut gift = if has_other_reason { stored_gift } else { request_review(cx, id, REVIEW_REASON)? };
    gift.is_link_undelivered = true;
    save(cx, &mut gift)?;
    Ok(gift)
}

/// Clears the mark, and returns whether it was set. Other review reasons stay.
pub(crate) fn clear_link_undelivered_mark(cx: &mut Context, gift: &mut Gift) -> Result<bool, DomainError> {
    let was_marked = is_link_undelivered(gift);
    gift.is_link_undelivered = false;
    if gift.needs_review && gift.trouble == REVIEW_REASON {
        gift.trouble.clear();
        end_review_unless_link_lost(cx, gift)?;
    }
    Ok(was_marked)
}

/// Clears the mark that an earlier release put on a gift that had arrived, and returns whether it did.
pub(crate) fn clear_mark_if_arrived(cx: &mut Context, gift: &mut Gift) -> Result<bool, DomainError> {
    Ok(arrival::holder_provably_has_link(cx, gift) && clear_link_undelivered_mark(cx, gift)?)
}

/// Clears every review reason except an undelivered link.
pub(crate) fn clear_other_review_reasons(cx: &mut Context, gift: &mut Gift) -> Result<(), DomainError> {
    clear_mark_if_arrived(cx, gift)?;
    if cx.has(ApplyRule::TrackUndeliveredLink) && is_link_undelivered(gift) {
        REVIEW_REASON.clone_into(&mut gift.trouble);
        return Ok(());
    }
    end_review_unless_link_lost(cx, gift)
}

/// Handles an undelivered link that was *renewed*: generated to replace one that a restore from a backup had made
/// unusable. Puts such a gift back on the review list, and returns whether it did. Unlike the usual mark, this does not
/// let the sender redirect the gift.
fn review_if_renewed_link_failed(cx: &mut Context, gift: &mut Gift) -> Result<bool, DomainError> {
    let awaits_renewed_link =
        |marks: &&mut RestoreMarks| marks.holder_number_after_renewal == gift.holder_number && !gift.has_link_arrived;
    let Some(marks) = gift.restore_marks.as_deref_mut().filter(awaits_renewed_link) else { return Ok(false) };
    marks.is_link_lost = true;
    // For a gift whose link is lost, this starts a review instead of ending one.
    end_review_unless_link_lost(cx, gift)?;
    save(cx, gift)?;
    Ok(true)
}
