//! The list of gifts that need manual review ("attention" in the API).

use business::Context;
use scheduler::domain::DomainError;

use crate::base::keys;
use crate::gift::State;
use crate::gift::record::Gift;
use crate::payment::REFUND_REVIEW_REASONS;

/// The review reason of a gift whose link (the recipient's secret URL) no longer works, because a backup was restored
/// without the key that protects links.
pub(crate) const LINK_LOST_REASON: &str =
    "its link was lost with the gift key: resend it to send a new one, or refund it";

impl Gift {
    /// Returns why the gift is delayed, has failed or needs manual review. Unlike the stored `trouble`, it is empty
    /// once a problem is solved.
    pub fn current_trouble(&self) -> &str {
        let has_failed = || self.events.iter().any(|event| event.state() == State::Failed);
        let is_unsolved = match self.state() {
            State::PendingPayment | State::Sending | State::SendUnknown => true,
            // A problem with the refund counts only while `needs_review` is set.
            State::Failed | State::Refunded => has_failed() && !REFUND_REVIEW_REASONS.contains(&self.trouble.as_str()),
            _ => false,
        };
        if self.needs_review || is_unsolved { &self.trouble } else { "" }
    }
}

/// Removes a gift from the review list, unless its recipient's link was lost in a restore from backup. Such a gift is
/// put on the list instead, without a notification, because a restore can leave thousands of them.
pub(crate) fn end_review_unless_link_lost(cx: &mut Context, gift: &mut Gift) -> Result<(), DomainError> {
    if gift.is_link_lost_in_restore() && gift.state().is_held_by_recipient() {
        gift.needs_review = true;
        gift.trouble = LINK_LOST_REASON.to_owned();
        cx.put_raw(&keys::gift_needing_review(cx.namespace(), &gift.id), &[])?;
    } else if gift.needs_review {
        gift.needs_review = false;
        cx.delete(&keys::gift_needing_review(cx.namespace(), &gift.id))?;
    }
    Ok(())
}
