//! Gifts that a lost cluster may have sent after its backup.

use scheduler::domain::DomainError;

use super::{add_event, find, save};
use crate::context::Context;

/// Marks a gift so that executors check with the providers before they send it.
pub(crate) fn mark_restored(cx: &mut Context<'_, '_, '_, '_>, id: &str, at: u64) -> Result<(), DomainError> {
    let mut gift = find(cx, id)?;
    gift.restored_at = at;
    add_event(cx, &mut gift, "the cluster was restored; it may have been sent already");
    save(cx, &mut gift)
}
