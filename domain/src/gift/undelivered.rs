//! A gift whose link reached nobody: the news that was to bring it was given up, or its provider says that nobody got the message.
//! The money would lie there until the gift expires. It waits for a human until the link is told after all, somebody opens it, or it
//! is given to another address.

use scheduler::domain::DomainError;

use crate::context::Context;
use crate::keys;
use crate::notification::{News, Notification};

use super::{Gift, find, needs_attention, save, settle_attention};

/// Why such a gift waits for a human.
const TROUBLE: &str = "its link reached nobody: tell it again, or pass it on by hand";

/// Whether nobody has the link, as far as is known.
pub(super) fn is_marked(gift: &Gift) -> bool {
    gift.untold || gift.attention && gift.trouble == TROUBLE
}

/// News that was to bring the link was given up.
pub(super) fn dead_lettered(
    cx: &mut Context<'_, '_, '_, '_>,
    id: &str,
    news: &Notification,
) -> Result<(), DomainError> {
    let Some(gift) = cx.get::<Gift>("gift", &keys::gift(cx.namespace(), id))? else { return Ok(()) };
    let is_current = match news.holder {
        // That of the first holder is of no use to anybody once the gift was passed on.
        0 => news.news() == News::Arrived || !gift.transferred,
        holder => holder == gift.holder,
    };
    if gift.state().is_held() && is_current {
        mark(cx, id)?;
    }
    Ok(())
}

/// A human has to see to it.
pub(super) fn mark(cx: &mut Context<'_, '_, '_, '_>, id: &str) -> Result<Gift, DomainError> {
    if !cx.is_corrected() {
        return needs_attention(cx, id, TROUBLE);
    }
    let known = find(cx, id)?;
    // What it waits for already is not settled by a link that is told after all.
    let waits_for_more = known.attention && known.trouble != TROUBLE;
    let mut gift = if waits_for_more { known } else { needs_attention(cx, id, TROUBLE)? };
    gift.untold = true;
    save(cx, &mut gift)?;
    Ok(gift)
}

/// Somebody has the link. Whether the gift waited for that; what else it may wait for stays.
pub(super) fn settle(cx: &mut Context<'_, '_, '_, '_>, gift: &mut Gift) -> Result<bool, DomainError> {
    let waited = is_marked(gift);
    gift.untold = false;
    if gift.attention && gift.trouble == TROUBLE {
        gift.trouble.clear();
        settle_attention(cx, gift)?;
    }
    Ok(waited)
}

/// Whatever else it waited for a human for is settled.
pub(super) fn settle_all_else(cx: &mut Context<'_, '_, '_, '_>, gift: &mut Gift) -> Result<(), DomainError> {
    if cx.is_corrected() && is_marked(gift) {
        TROUBLE.clone_into(&mut gift.trouble);
        return Ok(());
    }
    settle_attention(cx, gift)
}
