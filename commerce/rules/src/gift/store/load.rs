//! Loads a gift for a command that may change it.
//!
//! The row of a [prepared] gift can be out of date, so commands load gifts through this file.

use business::{Context, Refusal};
use scheduler::domain::DomainError;

use crate::base::keys;
use crate::gift::{Gift, prepared};

/// Returns a gift that the command may change. A prepared gift is first turned back into an ordinary gift with one row.
pub(crate) fn load_for_update(cx: &mut Context, id: &str) -> Result<Option<Gift>, DomainError> {
    let mut stored_gift = cx.get("gift", &keys::gift(cx.namespace(), id))?;
    if let Some(gift) = &mut stored_gift {
        prepared::merge_into_gift_row(cx, gift)?;
    }
    Ok(stored_gift)
}

/// Like [`load_for_update`], but rejects with NOT_FOUND.
pub(crate) fn require_for_update(cx: &mut Context, id: &str) -> Result<Gift, DomainError> {
    Ok(load_for_update(cx, id)?.ok_or_else(|| Refusal::not_found("gift"))?)
}

/// Loads a gift through the index of links (secret URLs) or of codes. `secret_name` names the kind of secret in errors,
/// such as NOT_FOUND.
pub(crate) fn require_for_update_by_secret(
    cx: &mut Context,
    index_key: &[u8],
    secret_name: &str,
) -> Result<Gift, DomainError> {
    let id = cx.get_raw(index_key)?.ok_or_else(|| Refusal::not_found(secret_name))?;
    let id = std::str::from_utf8(&id)
        .map_err(|_| DomainError::Halt(format!("the {secret_name} of a gift cannot be read")))?;
    let gift = require_for_update(cx, id)?;
    // The link and code of a prepared gift are indexed in advance, but must not work before sending starts.
    if gift.secrets.is_some() { Ok(gift) } else { Err(Refusal::not_found(secret_name).into()) }
}
