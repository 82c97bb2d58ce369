//! Sales: a limited number of units for many users, first come, first served.
//!
//! All rows of a sale are in one partition, which applies orders one at a time. So no unit is sold twice, and a user's
//! limit is checked in the same command that takes the units. Whether a sale is open depends only on its times and the
//! time of the log entry. No trigger opens or closes it, but its last order may end it early.
//!
//! A sale has *items*, each with a stock of *units*. An *order* takes units of one item, and gets a *voucher*, which is
//! a code, for each of them. Items that are the price classes of one performance form a *show*.
//!
//! Start with `record` and `command`, and continue with `ordering`. Of the other modules:
//!
//! - `manage` creates, changes, opens and closes a sale, and `sold_out` closes it early.
//! - `terms` has its cancellation and refund conditions.
//! - `dates` keeps an item's former dates for the tickets that were ordered under them.
//! - `housekeeping` admits the first users of the line at the opening, and later deletes old rows.

mod availability;
mod command;
mod dates;
mod housekeeping;
mod manage;
mod ordering;
mod read;
mod record;
mod seating;
mod sold_out;
mod terms;
mod timer;
mod validate;
mod vouchers;
mod waiting_line;

pub use crate::redemption::ShopApiKey;
pub use availability::Availability;
pub use command::{
    Answer, CancelOrder, ChangePlaceInLine, CloseSale, Command, CommandKind, DecideOrder, ExpireOffers, ExpireOrder,
    ExtendVoucher, Housekeeping, ItemWithCounts, LineAction, OpenSale, PayOrder, PlaceOrder, PutSale, RefundOrder,
    ReissueVoucher, ReturnVoucher, UseVoucher,
};
pub use dates::FormerDates;
pub use housekeeping::DEFAULT_ORDER_RETENTION_DAYS;
pub(crate) use housekeeping::handle_timer_dead_letter;
pub use ordering::holds::earliest_hold_end;
pub use ordering::order::{OrderEvaluation, evaluate_order};
pub use ordering::order_record::{Event, Order, OrderState, Voucher, VoucherState, VoucherUse};
pub(crate) use ordering::payment_hooks::{OrderPaymentHooks, handle_order_dead_letter};
pub use ordering::payment_metrics::{UnknownPaymentTotals, payment_outcome_counts, unknown_payment_totals};
pub use ordering::quote::{CancelQuote, quote_cancellation};
pub use ordering::rejections::{REJECTIONS_PER_EVENT_MAX, RejectedOrder, is_rejection_reported_to_seller};
pub use ordering::tally::{TallyOfItem, UnloggedOrderTally};
pub use ordering::transition::order_watch_id;
// When a hold ends, a payment whose trigger no executor has received can still be withdrawn.
pub use ordering::withdrawal::find_capture_trigger_to_withdraw;
pub use read::{
    VoucherWithOrder, find_in_all_namespaces, get_item, get_order, get_with_items, items_with_counts, list,
    list_orders, orders_in_review, orders_of_user, voucher_by_code_hash,
};
pub use record::{Item, ItemCounts, RejectionCount, Sale, State};
pub use seating::seat_map::SeatBlock;
pub use seating::seats::{Seat, SeatOccupancy, seat_occupancy};
pub use seating::show::distinct_free_units;
pub use terms::{CancelTerms, GiftCardTerms, RefundStep, RefundTerms};
pub use validate::{check_id, check_sale, validate_order_fields};
pub use vouchers::uses::list_voucher_uses;
pub use waiting_line::departures::LeaverBitmap;
pub use waiting_line::line::{LineStatus, line_status, not_admitted_error, place_watch_id};
pub use waiting_line::line_record::{LineCounters, LineSettings, Place, PlaceState, Queue};

use business::{Business, CommandOutcome, Context};
use scheduler::domain::DomainError;
use scheduler::upgrade::LEVEL_0_2;

use crate::base::apply_rules::ApplyRule;
use crate::base::keys;

/// The business of sales.
#[derive(Clone, Copy, Debug)]
pub struct SaleBusiness;

impl Business for SaleBusiness {
    const ID_IN_LOG: u32 = 1;
    const FEATURE_LEVEL: u32 = LEVEL_0_2;
    type Command = Command;
    type Answer = Answer;

    fn apply(cx: &mut Context, command: Command) -> Result<CommandOutcome<Answer>, DomainError> {
        match command.kind {
            Some(CommandKind::Put(command)) => manage::put(cx, command),
            Some(CommandKind::Open(command)) => manage::open(cx, command),
            Some(CommandKind::Close(command)) => manage::close(cx, &command),
            Some(CommandKind::PlaceOrder(command)) => ordering::order::place_order(cx, command),
            // A tally counts the orders that the leader answered without a log entry.
            Some(CommandKind::UnloggedOrderTally(command)) => ordering::tally::add_to_counts(cx, command),
            Some(CommandKind::UseVoucher(command)) => vouchers::voucher::redeem(cx, command),
            Some(CommandKind::ReturnVoucher(command)) => vouchers::voucher::return_use(cx, &command),
            Some(CommandKind::PayOrder(command)) => ordering::pay::pay(cx, command),
            Some(CommandKind::CancelOrder(command)) => ordering::cancel::cancel(cx, &command),
            Some(CommandKind::ExpireOrder(command)) => ordering::payment_hooks::end_hold(cx, &command),
            // A user joins the line, enters or leaves, or the user's time to order is up.
            Some(CommandKind::ChangePlaceInLine(command)) => waiting_line::line::apply(cx, &command),
            Some(CommandKind::ExpireOffers(command)) => {
                waiting_line::line::expire_offers(cx, &manage::require_sale(cx, &command.sale)?)
                    .map(|()| CommandOutcome::default())
            }
            Some(CommandKind::Housekeeping(command)) => {
                housekeeping::run_batch(cx, manage::require_sale(cx, &command.sale)?, command)
                    .map(|()| CommandOutcome::default())
            }
            Some(CommandKind::DecideOrder(_) | CommandKind::RefundOrder(_) | CommandKind::ExtendVoucher(_))
                if !cx.has(ApplyRule::OperatorAdjustments) =>
            {
                Err(DomainError::Halt("a command of a later feature level than the one in force".to_owned()))
            }
            Some(CommandKind::DecideOrder(command)) => ordering::approval::apply_decision(cx, command),
            Some(CommandKind::RefundOrder(command)) => ordering::adjust::refund_chosen_amount(cx, &command),
            Some(CommandKind::ExtendVoucher(command)) => ordering::adjust::extend_vouchers(cx, &command),
            Some(CommandKind::ReissueVoucher(command)) => vouchers::reissue::reissue(cx, command),
            None => Err(DomainError::Halt("a command about sales that this build does not know".to_owned())),
        }
    }

    fn prefetch_keys(command: &Command, namespace: &str, prefetch_key: &mut dyn FnMut(Vec<u8>)) {
        // Only these commands are frequent enough to make prefetching worthwhile.
        match &command.kind {
            Some(CommandKind::PlaceOrder(command)) => ordering::order::prefetch_keys(command, namespace, prefetch_key),
            Some(CommandKind::ChangePlaceInLine(command)) => {
                prefetch_key(keys::place_in_line(namespace, &command.sale, &command.user))
            }
            _ => {}
        }
    }
}
