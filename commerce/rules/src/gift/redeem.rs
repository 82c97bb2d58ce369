//! Redeems gifts, and undoes redemptions. Neither moves money: a gift counts as delivered from the time it is sent.
//!
//! A *return* undoes a redemption, and names it by its request id. A shop whose redemption timed out may send the
//! return before the redemption has arrived. Such an *early return* is remembered, and the redemption is then rejected.

use business::{Business, CommandOutcome, Context, Refusal};
use bytes::Bytes;
use scheduler::domain::DomainError;
use scheduler::upgrade::LEVEL_0_5;

use super::receive::check_not_expired;
use super::sending::{arrival, undelivered};
use super::{
    Gift, Redeem, State, add_history_event, change_state, end_review_unless_link_lost, require_for_update_by_secret,
    save, timers,
};
use crate::base::apply_rules::ApplyRule;
use crate::base::idempotency::{IdempotentRequest, RequestKind};
use crate::base::{keys, triggers};
use crate::product::{CodeForm, Product};
use crate::redemption::{ShopApiKey, ShopCallAllowance, other_shops_use_error, redemption_already_undone_error};

/// The [`Business`] that applies [`UndoRedemption`].
#[derive(Clone, Copy, Debug)]
pub struct UndoRedemptionBusiness;

/// Undoes the redemption of a gift.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct UndoRedemption {
    /// The keyed hash of the code.
    #[prost(bytes = "bytes", tag = "1")]
    pub code_hash: Bytes,
    /// The request id of the redemption; empty: the newest one.
    #[prost(bytes = "bytes", tag = "2")]
    pub redemption_request_id: Bytes,
    /// Present if the caller authenticated with a shop's API key.
    #[prost(message, optional, tag = "3")]
    pub shop_key: Option<ShopApiKey>,
}

/// The answer to an [`UndoRedemption`]: the part of the gift that a shop may see.
#[derive(Clone, PartialEq, prost::Message)]
pub struct UndoRedemptionAnswer {
    /// True if the gift has no such redemption. This is not an error, because a failed command stores nothing, and an
    /// early return must be stored.
    #[prost(bool, tag = "1")]
    pub is_use_unknown: bool,
    #[prost(enumeration = "State", tag = "2")]
    pub state: i32,
    #[prost(uint64, tag = "3")]
    pub expires_at: u64,
    #[prost(message, optional, tag = "4")]
    pub product: Option<Product>,
}

pub(crate) fn redeem(cx: &mut Context, mut command: Redeem) -> Result<CommandOutcome<Gift>, DomainError> {
    let mut gift =
        require_for_update_by_secret(cx, &keys::gift_code_index(cx.namespace(), &command.code_hash), "code")?;
    // A code of digits is easier to guess, so only a shop's registered terminal may redeem it. The server has already
    // checked this; here is the second line of defence.
    if gift.product().code_form() == CodeForm::Digits && command.terminal.is_empty() {
        return Err(Refusal::terminal_not_authenticated().into());
    }
    // Leave the shop key out of the digest that identifies duplicates, because earlier releases lack that field.
    let shop_key = command.shop_key.take();
    if let Some(at) = early_return_request(&command.request_id).applied_at(cx, &gift.id)? {
        return Err(redemption_already_undone_error(at).into());
    }
    let request = IdempotentRequest::new(RequestKind::Redeem, &command.request_id, &command);
    if let Some(original) = request.find_earlier_application(cx, &gift.id, &gift.recent_requests)? {
        return match &gift.redemption {
            Some(current) if current.request_id != command.request_id => {
                Err(redemption_already_undone_error(current.returned_at).into())
            }
            _ => Ok(original.replayed_outcome(gift)),
        };
    }
    // The state only appears in the rejection, as the one that was requested.
    check_not_expired(cx, &gift, State::Used)?;
    // The text describes the event in the gift's history.
    change_state(cx, &mut gift, State::Used, "used")?;
    request.record_as_applied(cx, &gift.id, &mut gift.recent_requests)?;
    if cx.has(ApplyRule::RecordRedemption) {
        load_shop_allowance(cx, &gift, &command.code_hash, shop_key.as_ref())?
            // The text is the advice in the error, if the shop has reached its limit.
            .count_use_or_reject(cx, "support can refund the gift")?;
        let redemption = gift.redemption.get_or_insert_default();
        redemption.request_id = command.request_id;
        redemption.shop_key_id = shop_key.unwrap_or_default().id;
    }
    gift.shop = cx.truncate_text(command.shop, 64);
    // A used gift has no reminders and does not expire.
    triggers::cancel_and_clear_id(cx, &mut gift.reminder_or_expiry_trigger_id)?;
    end_review_unless_link_lost(cx, &mut gift)?;
    save(cx, &mut gift)?;
    Ok(CommandOutcome::applied(gift))
}

impl Business for UndoRedemptionBusiness {
    const ID_IN_LOG: u32 = 21;
    const FEATURE_LEVEL: u32 = LEVEL_0_5;
    type Command = UndoRedemption;
    type Answer = UndoRedemptionAnswer;

    fn apply(cx: &mut Context, command: UndoRedemption) -> Result<CommandOutcome<UndoRedemptionAnswer>, DomainError> {
        let mut gift =
            require_for_update_by_secret(cx, &keys::gift_code_index(cx.namespace(), &command.code_hash), "code")?;
        let allowance = load_shop_allowance(cx, &gift, &command.code_hash, command.shop_key.as_ref())?;
        let unknown_use = UndoRedemptionAnswer { is_use_unknown: true, ..UndoRedemptionAnswer::default() };
        let early_return = early_return_request(&command.redemption_request_id);
        if early_return.applied_at(cx, &gift.id)?.is_some() {
            return Ok(CommandOutcome::replayed(unknown_use));
        }
        let has_request_id = !command.redemption_request_id.is_empty();
        if has_request_id && !early_return.has_any_request_used_id(cx, &gift.id, &gift.recent_requests)? {
            // This is an early return. Remember it, unless the shop has reached its limit for this code.
            if !allowance.is_exhausted() {
                allowance.count_return(cx)?;
                early_return.record_as_applied(cx, &gift.id, &mut gift.recent_requests)?;
            }
            return Ok(CommandOutcome::applied(unknown_use));
        }
        let redemption = gift.redemption.clone().unwrap_or_default();
        let is_callers_use =
            command.shop_key.is_none_or(|key| key.is_same_key_or_shop(&redemption.shop_key_id, &gift.shop));
        // A gift without a `Redemption` record had its only redemption before feature level 5.
        let is_newest =
            !has_request_id || gift.redemption.is_none() || redemption.request_id == command.redemption_request_id;
        if gift.state() != State::Used || !is_newest {
            let is_duplicate = redemption.returned_at != 0 && (has_request_id || is_callers_use);
            return Ok(CommandOutcome::replayed(if is_duplicate { return_answer(gift) } else { unknown_use }));
        }
        if !is_callers_use {
            return Err(other_shops_use_error().into());
        }
        allowance.count_return(cx)?;
        undo_redemption(cx, &mut gift)?;
        Ok(CommandOutcome::applied(return_answer(gift)))
    }
}

/// Makes a used gift ACCEPTED again. If its validity has ended meanwhile, its timer expires it at once.
fn undo_redemption(cx: &mut Context, gift: &mut Gift) -> Result<(), DomainError> {
    // `State::next_states` lacks USED to ACCEPTED, so that the recipient cannot revive a used gift by accepting it. The
    // state is therefore set directly.
    gift.state = State::Accepted.into();
    add_history_event(cx, gift, "its use was returned");
    gift.shop.clear();
    let redemption = gift.redemption.get_or_insert_default();
    redemption.request_id.clear();
    redemption.returned_at = cx.now().as_millis();
    // The holder has shown the code, which proves that the link arrived. So the sender can no longer redirect the gift
    // to another address.
    arrival::mark_link_arrived(cx, gift);
    undelivered::clear_link_undelivered_mark(cx, gift)?;
    let next_reminder = gift.next_reminder_index;
    timers::schedule_reminder_or_expiry(cx, gift, next_reminder)?;
    save(cx, gift)
}

/// Returns the idempotency request that records an early return of the redemption with this request id.
fn early_return_request(id: &Bytes) -> IdempotentRequest {
    IdempotentRequest::new(RequestKind::UndoRedemption, id, &())
}

/// Loads the counters that limit how often the calling shop may use and return this code.
fn load_shop_allowance(
    cx: &Context,
    gift: &Gift,
    code_hash: &[u8],
    caller: Option<&ShopApiKey>,
) -> Result<ShopCallAllowance, DomainError> {
    // The counters are stored in the table of the gift's idempotency records.
    ShopCallAllowance::load(cx, code_hash, caller, |shop_and_code_digest| {
        keys::idempotency_record(cx.namespace(), &gift.id, shop_and_code_digest)
    })
}

fn return_answer(gift: Gift) -> UndoRedemptionAnswer {
    UndoRedemptionAnswer {
        is_use_unknown: false,
        state: gift.state,
        expires_at: gift.expires_at,
        product: gift.product,
    }
}
