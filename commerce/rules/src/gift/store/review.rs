//! Hands a gift over to the operators when automatic handling cannot continue.

use business::Context;
use scheduler::domain::DomainError;

use crate::base::keys;
use crate::gift::{Gift, add_history_event, notify, require_for_update, save};
use crate::notification::NotificationKind;

/// Marks a gift for manual review, and stores the reason in [`Gift::trouble`]. Notifies the operators unless it is
/// marked already.
pub(crate) fn request_review(cx: &mut Context, id: &str, reason: &str) -> Result<Gift, DomainError> {
    let mut gift = require_for_update(cx, id)?;
    if !gift.needs_review {
        // An index row, which has no value.
        let key = keys::gift_needing_review(cx.namespace(), id);
        cx.put_raw(&key, &[])?;
        gift.needs_review = true;
        gift.trouble = reason.to_owned();
        notify::schedule(cx, &gift, NotificationKind::Attention)?;
    }
    gift.trouble = reason.to_owned();
    add_history_event(cx, &mut gift, reason);
    save(cx, &mut gift)?;
    Ok(gift)
}
