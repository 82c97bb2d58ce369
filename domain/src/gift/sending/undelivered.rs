//! Gifts whose link was not delivered: its notification became a dead letter, or the provider reported a failure.
//!
//! The money would be stuck until the gift expires, so the gift is marked for manual review. The mark is cleared when
//! the link is delivered after all, is accepted, or is redirected to another address. A gift that has arrived is never
//! marked.

use scheduler::domain::DomainError;

use crate::base::context::Context;
use crate::notification::{News, Notification};

use super::arrival;
use crate::gift::{Gift, find, get, needs_attention, save, settle_attention};

/// The review reason of such a gift.
const TROUBLE: &str = "its link reached nobody: tell it again, or pass it on by hand";

/// Returns whether the gift's link is marked as undelivered.
pub(crate) fn is_marked(gift: &Gift) -> bool {
    gift.untold || gift.attention && gift.trouble == TROUBLE
}

/// Handles the dead letter of a notification that was to deliver the link.
pub(crate) fn dead_lettered(cx: &mut Context, id: &str, news: &Notification) -> Result<(), DomainError> {
    let Some(gift) = get(cx, cx.namespace(), id)? else { return Ok(()) };
    let is_current = match news.holder {
        // The first holder's link is useless after a transfer.
        0 => news.news() == News::Arrived || !gift.transferred,
        holder => holder == gift.holder,
    };
    if gift.state().is_held() && is_current {
        mark(cx, id)?;
    }
    Ok(())
}

/// Marks the gift's link as undelivered, which needs manual review.
pub(crate) fn mark(cx: &mut Context, id: &str) -> Result<Gift, DomainError> {
    if !cx.has_level_0_2() {
        return needs_attention(cx, id, TROUBLE);
    }
    let mut known = find(cx, id)?;
    if crate::gift::restored::renewal_failed(cx, &mut known)? || arrival::is_proven(cx, &known) {
        return Ok(known);
    }
    // Keep an existing review reason: a later delivery of the link does not resolve it.
    let waits_for_more = known.attention && known.trouble != TROUBLE;
    let mut gift = if waits_for_more { known } else { needs_attention(cx, id, TROUBLE)? };
    gift.untold = true;
    save(cx, &mut gift)?;
    Ok(gift)
}

/// Clears the mark, and returns whether it was set. Other review reasons stay.
pub(crate) fn settle(cx: &mut Context, gift: &mut Gift) -> Result<bool, DomainError> {
    let waited = is_marked(gift);
    gift.untold = false;
    if gift.attention && gift.trouble == TROUBLE {
        gift.trouble.clear();
        settle_attention(cx, gift)?;
    }
    Ok(waited)
}

/// Clears the mark that an earlier release put on a gift that had arrived, and returns whether it did.
pub(crate) fn settle_if_arrived(cx: &mut Context, gift: &mut Gift) -> Result<bool, DomainError> {
    Ok(arrival::is_proven(cx, gift) && settle(cx, gift)?)
}

/// Clears every review reason except an undelivered link.
pub(crate) fn settle_all_else(cx: &mut Context, gift: &mut Gift) -> Result<(), DomainError> {
    settle_if_arrived(cx, gift)?;
    if cx.has_level_0_2() && is_marked(gift) {
        TROUBLE.clone_into(&mut gift.trouble);
        return Ok(());
    }
    settle_attention(cx, gift)
}
