//! Sales: a limited number of units for many users, first come, first served.
//!
//! All rows of a sale are in one partition, which applies orders one at a time. So no unit is sold twice, and a user's
//! limit is checked in the same command that takes the units. Whether a sale is open depends only on its times and the
//! time of the log entry. No trigger opens or closes it, but its last order may end it early.
//!
//! A sale has *items*, each with a stock of *units*. An *order* takes units of one item, and gets a *voucher*, which is
//! a code, for each of them. Items that are the price classes of one performance form a *show*.
//!
//! Start with `record` and `command`, and continue with `ordering`.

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

pub use crate::redemption::ShopKey;
pub use availability::Availability;
pub use command::{
    Answer, CancelOrder, CloseSale, Command, DecideOrder, EndOffers, EndOrder, ExtendVoucher, Housekeeping, ItemStock,
    Kind, Move, MoveInLine, OpenSale, PayOrder, PlaceOrder, PutSale, RefundOrder, ReissueVoucher, ReturnVoucher,
    UseVoucher,
};
pub use dates::FormerDates;
pub use housekeeping::KEEP_DAYS;
pub(crate) use housekeeping::timer_dead_lettered;
pub use ordering::holds::earliest_hold_end;
pub use ordering::order::{Evaluation, evaluate};
pub use ordering::order_record::{Event, Order, OrderState, Voucher, VoucherState, VoucherUse};
pub(crate) use ordering::owner::{OrderPaymentOwner, dead_lettered};
pub use ordering::payment_metrics::{UnknownPayments, payment_outcomes, unknown_payments};
pub use ordering::quote::{Quote, quote};
pub use ordering::rejections::{REJECTIONS_MAX, Rejection, is_announced};
pub use ordering::tally::{Tally, TallyOfItem};
pub use ordering::transition::watch_id;
pub use ordering::withdrawal::withdrawal;
pub use read::{
    FoundVoucher, find_in_all_namespaces, get, item, item_stocks, list, order, orders, orders_in_review,
    orders_of_user, voucher,
};
pub use record::{Counts, Item, RejectionCount, Sale, State};
pub use seating::seat_map::Block;
pub use seating::seats::{Seat, SeatOccupancy, seat_occupancy};
pub use seating::show::free_units;
pub use terms::{CancelTerms, CardTerms, RefundStep, Terms};
pub use validate::{check_id, check_order, check_sale};
pub use vouchers::uses::uses;
pub use waiting_line::departures::LeaverBitmap;
pub use waiting_line::line::{LineStatus, line_status, not_admitted, place_watch_id};
pub use waiting_line::line_record::{Line, LineTerms, Place, PlaceState, Queue};

use scheduler::domain::DomainError;
use scheduler::upgrade::LEVEL_0_2;

use crate::base::business::{Business, CommandOutcome};
use crate::base::context::Context;
use crate::base::keys;

/// The business of sales.
#[derive(Clone, Copy, Debug)]
pub struct Sales;

impl Business for Sales {
    const NUMBER: u32 = 1;
    const LEVEL: u32 = LEVEL_0_2;
    type Command = Command;
    type Answer = Answer;

    fn apply(cx: &mut Context, command: Command) -> Result<CommandOutcome<Answer>, DomainError> {
        match command.kind {
            Some(Kind::Put(command)) => manage::put(cx, command),
            Some(Kind::Open(command)) => manage::open(cx, command),
            Some(Kind::Close(command)) => manage::close(cx, &command),
            Some(Kind::PlaceOrder(command)) => ordering::order::place(cx, command),
            Some(Kind::Tally(command)) => ordering::tally::add(cx, command),
            Some(Kind::UseVoucher(command)) => vouchers::voucher::redeem(cx, command),
            Some(Kind::ReturnVoucher(command)) => vouchers::voucher::return_use(cx, &command),
            Some(Kind::PayOrder(command)) => ordering::pay::pay(cx, command),
            Some(Kind::CancelOrder(command)) => ordering::cancel::cancel(cx, &command),
            Some(Kind::EndOrder(command)) => ordering::owner::end_hold(cx, &command),
            Some(Kind::MoveInLine(command)) => waiting_line::line::apply(cx, &command),
            Some(Kind::EndOffers(command)) => waiting_line::line::end_offers(cx, &manage::find(cx, &command.sale)?)
                .map(|()| CommandOutcome::default()),
            Some(Kind::Housekeeping(command)) => {
                housekeeping::run(cx, manage::find(cx, &command.sale)?, command).map(|()| CommandOutcome::default())
            }
            Some(Kind::DecideOrder(_) | Kind::RefundOrder(_) | Kind::ExtendVoucher(_)) if !cx.has_level_3() => {
                Err(DomainError::Halt("a command of a later feature level than the one in force".to_owned()))
            }
            Some(Kind::DecideOrder(command)) => ordering::approval::decide(cx, command),
            Some(Kind::RefundOrder(command)) => ordering::adjust::refund(cx, &command),
            Some(Kind::ExtendVoucher(command)) => ordering::adjust::extend(cx, &command),
            Some(Kind::ReissueVoucher(command)) => vouchers::reissue::reissue(cx, command),
            None => Err(DomainError::Halt("a command about sales that this build does not know".to_owned())),
        }
    }

    fn reads(command: &Command, namespace: &str, prefetch_key: &mut dyn FnMut(Vec<u8>)) {
        // Only these commands are frequent enough to make prefetching worthwhile.
        match &command.kind {
            Some(Kind::PlaceOrder(command)) => ordering::order::reads(command, namespace, prefetch_key),
            Some(Kind::MoveInLine(command)) => prefetch_key(keys::place(namespace, &command.sale, &command.user)),
            _ => {}
        }
    }
}
