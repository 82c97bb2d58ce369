//! Redeems gifts, and undoes redemptions. Neither moves money: a gift counts as delivered from the time it is sent.
//!
//! A *return* undoes a redemption, and names it by its request id. A shop whose redemption timed out may send the
//! return before the redemption has arrived. Such an *early return* is remembered, and the redemption is then rejected.

use bytes::Bytes;
use scheduler::domain::DomainError;
use scheduler::upgrade::LEVEL_0_5;

use super::receive::check_not_expired;
use super::sending::{arrival, undelivered};
use super::{Gift, Redeem, State, add_event, change_state, end_review, find_by_secret, save, timers};
use crate::base::business::{Business, CommandOutcome};
use crate::base::context::Context;
use crate::base::idempotency::{Request, RequestKind};
use crate::base::refusal::Refusal;
use crate::base::{keys, triggers};
use crate::product::{CodeForm, Product};
use crate::redemption::{ShopAllowance, ShopKey, foreign_use_error, use_returned_error};

/// The [`Business`] that applies [`UndoRedemption`].
#[derive(Clone, Copy, Debug)]
pub struct Returns;

/// Undoes the redemption of a gift.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Return {
    /// The keyed hash of the code.
    #[prost(bytes = "bytes", tag = "1")]
    pub code: Bytes,
    /// The request id of the redemption; empty: the newest one.
    #[prost(bytes = "bytes", tag = "2")]
    pub request: Bytes,
    /// Present if the caller authenticated with a shop's API key.
    #[prost(message, optional, tag = "3")]
    pub shop_key: Option<ShopKey>,
}

/// The answer to an [`UndoRedemption`]: the part of the gift that a shop may see.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ReturnAnswer {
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
    let mut gift = find_by_secret(cx, &keys::code(cx.namespace(), &command.code), "code")?;
    // A code of digits is easier to guess, so only a shop's registered terminal may redeem it. The server has already
    // checked this; here is the second line of defence.
    if gift.product().code_form() == CodeForm::Digits && command.terminal.is_empty() {
        return Err(Refusal::not_authenticated().into());
    }
    // Leave the shop key out of the digest that identifies duplicates, because earlier releases lack that field.
    let shop_key = command.shop_key.take();
    if let Some(at) = early_return_request(&command.request).applied_at(cx, &gift.id)? {
        return Err(use_returned_error(at).into());
    }
    let request = Request::new(RequestKind::Redeem, &command.request, &command);
    if let Some(original) = request.find_original(cx, &gift.id, &gift.requests)? {
        return match &gift.redemption {
            Some(current) if current.request != command.request => Err(use_returned_error(current.returned_at).into()),
            _ => Ok(original.replay(gift)),
        };
    }
    check_not_expired(cx, &gift, State::Used)?;
    change_state(cx, &mut gift, State::Used, "used")?;
    request.remember(cx, &gift.id, &mut gift.requests)?;
    if cx.has_level_5() {
        shop_allowance(cx, &gift, &command.code, shop_key.as_ref())?.count_use(cx, "support can refund the gift")?;
        let redemption = gift.redemption.get_or_insert_default();
        redemption.request = command.request;
        redemption.key_id = shop_key.unwrap_or_default().id;
    }
    gift.shop = cx.truncate(command.shop, 64);
    // A used gift has no reminders and does not expire.
    triggers::cancel_and_clear(cx, &mut gift.lifetime_timer)?;
    end_review(cx, &mut gift)?;
    save(cx, &mut gift)?;
    Ok(CommandOutcome::applied(gift))
}

impl Business for Returns {
    const NUMBER: u32 = 21;
    const LEVEL: u32 = LEVEL_0_5;
    type Command = Return;
    type Answer = ReturnAnswer;

    fn apply(cx: &mut Context, command: Return) -> Result<CommandOutcome<ReturnAnswer>, DomainError> {
        let mut gift = find_by_secret(cx, &keys::code(cx.namespace(), &command.code), "code")?;
        let allowance = shop_allowance(cx, &gift, &command.code, command.shop_key.as_ref())?;
        let unknown_use = ReturnAnswer { is_use_unknown: true, ..ReturnAnswer::default() };
        let early_return = early_return_request(&command.request);
        if early_return.applied_at(cx, &gift.id)?.is_some() {
            return Ok(CommandOutcome::replayed(unknown_use));
        }
        let has_request_id = !command.request.is_empty();
        if has_request_id && !early_return.is_id_known(cx, &gift.id, &gift.requests)? {
            // This is an early return. Remember it, unless the shop has reached its limit for this code.
            if !allowance.is_spent() {
                allowance.count_return(cx)?;
                early_return.remember(cx, &gift.id, &mut gift.requests)?;
            }
            return Ok(CommandOutcome::applied(unknown_use));
        }
        let redemption = gift.redemption.clone().unwrap_or_default();
        let is_callers_use = command.shop_key.is_none_or(|key| key.owns(&redemption.key_id, &gift.shop));
        // A gift without a `Redemption` record had its only redemption before feature level 5.
        let is_newest = !has_request_id || gift.redemption.is_none() || redemption.request == command.request;
        if gift.state() != State::Used || !is_newest {
            let is_repeat = redemption.returned_at != 0 && (has_request_id || is_callers_use);
            return Ok(CommandOutcome::replayed(if is_repeat { return_answer(gift) } else { unknown_use }));
        }
        if !is_callers_use {
            return Err(foreign_use_error().into());
        }
        allowance.count_return(cx)?;
        undo_redemption(cx, &mut gift)?;
        Ok(CommandOutcome::applied(return_answer(gift)))
    }
}

/// Makes a used gift ACCEPTED again. If its validity has ended meanwhile, its timer expires it at once.
fn undo_redemption(cx: &mut Context, gift: &mut Gift) -> Result<(), DomainError> {
    // `State::next` lacks USED to ACCEPTED, so that the recipient cannot revive a used gift by accepting it. The state
    // is therefore set directly.
    gift.state = State::Accepted.into();
    add_event(cx, gift, "its use was returned");
    gift.shop.clear();
    let redemption = gift.redemption.get_or_insert_default();
    redemption.request.clear();
    redemption.returned_at = cx.now().as_millis();
    // The holder has shown the code, so the sender can no longer redirect the gift.
    arrival::record(cx, gift);
    undelivered::clear_mark(cx, gift)?;
    let next_reminder = gift.next_reminder;
    timers::schedule_lifetime_timer(cx, gift, next_reminder)?;
    save(cx, gift)
}

/// Returns the idempotency request that records an early return of the redemption with this request id.
fn early_return_request(id: &Bytes) -> Request {
    Request::new(RequestKind::ReturnGift, id, &())
}

fn shop_allowance(
    cx: &Context,
    gift: &Gift,
    code: &[u8],
    caller: Option<&ShopKey>,
) -> Result<ShopAllowance, DomainError> {
    ShopAllowance::load(cx, code, caller, |name| keys::request(cx.namespace(), &gift.id, name))
}

fn return_answer(gift: Gift) -> ReturnAnswer {
    ReturnAnswer { is_use_unknown: false, state: gift.state, expires_at: gift.expires_at, product: gift.product }
}
