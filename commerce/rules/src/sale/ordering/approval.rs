//! Orders that the seller's executor approves or rejects. Their units stay reserved meanwhile, until the hold expires.

use business::text::truncate;
use business::{CommandOutcome, Context};
use scheduler::domain::DomainError;
use scheduler::lane::Class;

use super::order_record::{Order, OrderState};
use super::seller_events::{self, OrderChange};
use super::{holds, transition};
use crate::base::secret::HashedAndEncryptedSecret;
use crate::base::triggers::{self, Purpose, TriggerPlan};
use crate::sale::command::{Answer, DecideOrder};
use crate::sale::read;
use crate::sale::record::Item;
use crate::sale::vouchers::voucher;

/// The length to which the reason of a rejection is cut.
const REASON_CHARS_MAX: usize = 256;

/// Schedules the request for approval of a new order. An order without a price gets its vouchers now, because no
/// payment command will bring their codes. Their expiry is 0 until the approval.
pub(crate) fn schedule_request(
    cx: &mut Context,
    order: &mut Order,
    item: &Item,
    codes: Vec<HashedAndEncryptedSecret>,
) -> Result<(), DomainError> {
    if order.price_won == 0 {
        order.vouchers = voucher::issue(cx, order, codes, 0)?;
    }
    let plan = TriggerPlan {
        subject: &order.sale_and_order_id(),
        purpose: Purpose::ApproveOrder,
        topic: &item.approval_topic,
        due: cx.now(),
        local_time: None,
        // `None`: the JSON has no event name.
        payload: seller_events::encode_order_json(order, None)?,
        class: Class::Normal,
        // Up to 100 attempts, with short pauses of 0.5 to 30 s, because a user waits. The end of the order aborts the
        // trigger.
        retry: triggers::retry_policy(100, 500, 30_000),
    };
    order.approval_trigger_id = triggers::schedule(cx, plan)?;
    Ok(())
}

/// Applies the executor's decision. A decision that comes after the end of the hold changes nothing.
pub(crate) fn apply_decision(cx: &mut Context, command: DecideOrder) -> Result<CommandOutcome<Answer>, DomainError> {
    let now = cx.now();
    let stored_order = read::get_order(cx, cx.namespace(), &command.sale, &command.order)?;
    let Some(mut order) =
        stored_order.filter(|order| order.awaits_approval && order.state_at(now) == OrderState::Pending)
    else {
        return Ok(CommandOutcome::replayed(Answer::default()));
    };
    order.awaits_approval = false;
    if command.approved && order.price_won > 0 {
        transition::add_event_and_notify_seller(cx, &mut order, OrderChange::Approved, "approved, to be paid")?;
    } else {
        holds::remove_from_hold_expiry_index(cx, &order)?;
        holds::cancel_expiry_trigger(cx, &order)?;
        if command.approved { complete(cx, &mut order) } else { reject(cx, &mut order, command.reason) }?;
    }
    transition::save(cx, &mut order)?;
    Ok(CommandOutcome::applied(Answer::default()))
}

fn complete(cx: &mut Context, order: &mut Order) -> Result<(), DomainError> {
    let expires_at = transition::item_of(cx, order)?.latest_voucher_expiry_since_ordered(order, cx.now());
    if expires_at <= cx.now().as_millis() {
        return holds::end_order_and_free_units(cx, order, OrderState::Failed, "approved too late to use its vouchers");
    }
    order.vouchers.iter_mut().for_each(|voucher| voucher.expires_at = expires_at);
    transition::change_state(cx, order, OrderState::Completed, "approved")
}

fn reject(cx: &mut Context, order: &mut Order, reason: String) -> Result<(), DomainError> {
    order.rejection_reason =
        if reason.is_empty() { "no reason given".to_owned() } else { truncate(reason, REASON_CHARS_MAX) };
    transition::update_item_counts(cx, order, |counts| counts.rejected += 1)?;
    holds::end_order_and_free_units(cx, order, OrderState::Failed, "rejected")
}
