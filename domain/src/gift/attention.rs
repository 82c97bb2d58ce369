//! The list of gifts that need manual review ("attention").

use scheduler::domain::DomainError;

use crate::context::Context;
use crate::keys;
use crate::notification::News;

use super::record::Gift;
use super::{add_event, find, notify, save};

/// Marks a gift for manual review. Notifies the operators unless it is marked already.
pub(crate) fn needs_attention(cx: &mut Context<'_, '_, '_, '_>, id: &str, why: &str) -> Result<Gift, DomainError> {
    let mut gift = find(cx, id)?;
    if !gift.attention {
        let key = keys::attention(cx.namespace(), id);
        cx.put_raw(&key, &[])?;
        gift.attention = true;
        gift.trouble = why.to_owned();
        notify::send(cx, &gift, News::Attention)?;
    }
    gift.trouble = why.to_owned();
    add_event(cx, &mut gift, why);
    save(cx, &mut gift)?;
    Ok(gift)
}

/// Removes a gift from the review list.
pub(super) fn settle_attention(cx: &mut Context<'_, '_, '_, '_>, gift: &mut Gift) -> Result<(), DomainError> {
    if gift.attention {
        gift.attention = false;
        let key = keys::attention(cx.namespace(), &gift.id);
        cx.delete(&key)?;
    }
    Ok(())
}
