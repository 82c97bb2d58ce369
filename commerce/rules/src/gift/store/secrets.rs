//! The indexes that lead to a gift from the hash of its link (the recipient's secret URL) or of its code.

use business::Context;
use scheduler::domain::DomainError;

use crate::base::keys;
use crate::gift::GiftSecrets;

/// Indexes a link and a code for a gift. Returns false if one of them is invalid or belongs to another gift.
pub(crate) fn try_add_to_indexes(cx: &mut Context, gift_id: &str, secrets: &GiftSecrets) -> Result<bool, DomainError> {
    let Some((link, code)) = secrets.link_and_code_if_valid() else { return Ok(false) };
    let link_key = keys::gift_link_index(cx.namespace(), &link.hash);
    let code_key = keys::gift_code_index(cx.namespace(), &code.hash);
    if cx.get_raw(&link_key)?.is_some() || cx.get_raw(&code_key)?.is_some() {
        return Ok(false);
    }
    cx.put_raw(&link_key, gift_id.as_bytes())?;
    cx.put_raw(&code_key, gift_id.as_bytes())?;
    Ok(true)
}

/// Removes a link and a code from the indexes.
pub(crate) fn remove_from_indexes(cx: &mut Context, secrets: &GiftSecrets) -> Result<(), DomainError> {
    let Some((link, code)) = secrets.link_and_code_if_valid() else { return Ok(()) };
    cx.delete(&keys::gift_link_index(cx.namespace(), &link.hash))?;
    cx.delete(&keys::gift_code_index(cx.namespace(), &code.hash))
}
