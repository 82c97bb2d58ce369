//! Sales: a limited number of units for many users, first come, first served.
//!
//! All rows of a sale are in one partition, which applies orders one at a time. So no unit is sold twice, and a user's
//! limit is checked in the same command that takes the units. Whether a sale is open depends only on its times and the
//! time of the log entry. No trigger opens or closes it, but its last order may end it early.
//!
//! Start with `record` and `command`. In `ordering`, an order (`order_record`) passes `order`, `holds`, `pay`, `owner`
//! and perhaps `cancel`; `transition` has what these share. A complete order gets `vouchers`.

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
    Answer, CancelOrder, CloseSale, Command, DecideOrder, EndOffers, EndOrder, ExtendVoucher, Housekeeping, Kind, Move,
    MoveInLine, OpenSale, PayOrder, PlaceOrder, PutSale, RefundOrder, ReissueVoucher, ReturnVoucher, Stocked,
    UseVoucher,
};
pub use dates::FormerDates;
pub use housekeeping::KEEP_DAYS;
pub(crate) use housekeeping::timer_dead_lettered;
pub use ordering::holds::earliest_return;
pub use ordering::order::{Evaluation, evaluate};
pub use ordering::order_record::{Event, Order, OrderState, Use, Voucher, VoucherState};
pub(crate) use ordering::owner::{Orders, dead_lettered};
pub use ordering::payment_metrics::{Unknown, payment_outcomes, unknown_payments};
pub use ordering::quote::{Quote, quote};
pub use ordering::rejections::{REJECTIONS_MAX, Rejection, is_announced};
pub use ordering::tally::{Tally, TallyOfItem};
pub use ordering::transition::watched;
pub use ordering::withdrawal::withdrawal;
pub use read::{
    Voucher as FoundVoucher, attention, everywhere, get, item, list, of_user, order, orders, stocked, voucher,
};
pub use record::{Counts, Item, Refused, Sale, State};
pub use seating::seat_map::Block;
pub use seating::seats::{Plan, Seat, plan};
pub use seating::show::free_units;
pub use terms::{CancelTerms, CardTerms, RefundStep, Terms};
pub use validate::{check_id, check_order, check_sale};
pub use vouchers::uses::uses;
pub use waiting_line::departures::Leavers;
pub use waiting_line::line::{LineStatus, line_status, not_admitted, watched_place};
pub use waiting_line::line_record::{Line, LineTerms, Place, PlaceState, Queue};

use scheduler::domain::DomainError;
use scheduler::upgrade::LEVEL_0_2;

use crate::base::business::{Answered, Business};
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

    fn apply(cx: &mut Context, command: Command) -> Result<Answered<Answer>, DomainError> {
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
            Some(Kind::EndOffers(command)) => {
                waiting_line::line::end_offers(cx, &manage::find(cx, &command.sale)?).map(|()| Answered::default())
            }
            Some(Kind::Housekeeping(command)) => {
                housekeeping::run(cx, manage::find(cx, &command.sale)?, command).map(|()| Answered::default())
            }
            Some(Kind::DecideOrder(_) | Kind::RefundOrder(_) | Kind::ExtendVoucher(_)) if !cx.has_level_0_3() => {
                Err(DomainError::Halt("a command of a later feature level than the one in force".to_owned()))
            }
            Some(Kind::DecideOrder(command)) => ordering::approval::decide(cx, command),
            Some(Kind::RefundOrder(command)) => ordering::adjust::refund(cx, &command),
            Some(Kind::ExtendVoucher(command)) => ordering::adjust::extend(cx, &command),
            Some(Kind::ReissueVoucher(command)) => vouchers::reissue::reissue(cx, command),
            None => Err(DomainError::Halt("a command about sales that this build does not know".to_owned())),
        }
    }

    fn reads(command: &Command, namespace: &str, call: &mut dyn FnMut(Vec<u8>)) {
        // Only these commands are frequent enough for prefetching to pay.
        match &command.kind {
            Some(Kind::PlaceOrder(command)) => ordering::order::reads(command, namespace, call),
            Some(Kind::MoveInLine(command)) => call(keys::place(namespace, &command.sale, &command.user)),
            _ => {}
        }
    }
}
