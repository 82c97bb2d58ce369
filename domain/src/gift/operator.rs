//! What operators decide about the money of a gift that waits for them: the gift keeps who decided what, and knows a repetition.

use scheduler::domain::DomainError;
use scheduler::time::{Delay, Timestamp};

use crate::business::Answered;
use crate::context::Context;
use crate::idempotency::Request;

use super::{Gift, add_event, find, save, settle_attention};

/// The time in which a payment's queries run out if an executor runs them.
const STALLED_AFTER: Delay = Delay::from_secs(86_400);

/// Returns whether the gift was reserved so long ago that its payment should have a result.
pub(crate) fn is_stalled(cx: &Context<'_, '_, '_, '_>, id: &str) -> Result<bool, DomainError> {
    Ok(cx.now() >= Timestamp::from_millis(find(cx, id)?.created).after(STALLED_AFTER))
}

/// Whether the gift is on the list of those that wait for a human.
pub(crate) fn needs_review(cx: &Context<'_, '_, '_, '_>, id: &str) -> Result<bool, DomainError> {
    Ok(find(cx, id)?.attention)
}

/// The answer to a request that has decided already.
pub(crate) fn decided_before(
    cx: &Context<'_, '_, '_, '_>,
    id: &str,
    request: &Request,
) -> Result<Option<Answered<Gift>>, DomainError> {
    let gift = find(cx, id)?;
    Ok(request.decided(cx, id, &gift.requests)?.map(|first| first.again(gift)))
}

/// Somebody has seen to it: the gift leaves the list. What comes of it is the caller's to apply.
pub(crate) fn decided_by(
    cx: &mut Context<'_, '_, '_, '_>,
    id: &str,
    request: &Request,
    what: &str,
) -> Result<Gift, DomainError> {
    let mut gift = find(cx, id)?;
    request.remember(cx, id, &mut gift.requests)?;
    add_event(cx, &mut gift, what);
    settle_attention(cx, &mut gift)?;
    save(cx, &mut gift)?;
    Ok(gift)
}
