//! Gifts that a lost cluster may have sent after its backup.

use scheduler::domain::DomainError;

use super::{add_event, find, save};
use crate::context::Context;

/// From now on executors are told to ask the providers before they send the gift.
pub(crate) fn mark_restored(cx: &mut Context<'_, '_, '_, '_>, id: &str, at: u64) -> Result<(), DomainError> {
    let mut gift = find(cx, id)?;
    gift.restored_at = at;
    add_event(cx, &mut gift, "the cluster was restored; it may have been sent already");
    save(cx, &mut gift)
}
