//! Operators' decisions about the payment of a gift. The gift records who decided what, and recognizes duplicate
//! requests.

use business::{CommandOutcome, Context, Refusal};
use scheduler::domain::DomainError;
use scheduler::time::{Delay, Timestamp};

use crate::base::idempotency::IdempotentRequest;
use crate::gift::{Gift, add_history_event, end_review_unless_link_lost, get, require_for_update, save};

/// The age from which a payment without a result counts as stalled. By then, executors would have used up their
/// attempts to ask the provider for the result.
const STALLED_AFTER: Delay = Delay::from_secs(86_400);

fn get_gift(cx: &Context, id: &str) -> Result<Gift, DomainError> {
    Ok(get(cx, cx.namespace(), id)?.ok_or_else(|| Refusal::not_found("gift"))?)
}

/// Returns whether the gift was reserved so long ago that its payment should have a result.
pub(crate) fn is_payment_stalled(cx: &Context, id: &str) -> Result<bool, DomainError> {
    Ok(cx.now() >= Timestamp::from_millis(get_gift(cx, id)?.created_at).after(STALLED_AFTER))
}

/// Returns whether the gift is on the review list.
pub(crate) fn needs_review(cx: &Context, id: &str) -> Result<bool, DomainError> {
    Ok(get_gift(cx, id)?.needs_review)
}

/// Returns the answer to a request that was already applied.
pub(crate) fn answer_if_duplicate(
    cx: &Context,
    id: &str,
    request: &IdempotentRequest,
) -> Result<Option<CommandOutcome<Gift>>, DomainError> {
    let gift = get_gift(cx, id)?;
    Ok(request.find_earlier_application(cx, id, &gift.recent_requests)?.map(|original| original.replayed_outcome(gift)))
}

/// Records an operator's decision, whose effect the caller applies. It also removes the gift from the review list,
/// unless the gift's secret URL was lost in a restore from backup.
pub(crate) fn record_decision(
    cx: &mut Context,
    id: &str,
    request: &IdempotentRequest,
    description: &str,
) -> Result<Gift, DomainError> {
    let mut gift = require_for_update(cx, id)?;
    request.record_as_applied(cx, id, &mut gift.recent_requests)?;
    add_history_event(cx, &mut gift, description);
    end_review_unless_link_lost(cx, &mut gift)?;
    save(cx, &mut gift)?;
    Ok(gift)
}
