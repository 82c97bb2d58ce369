//! Sales: a limited number of units for many users, first come, first served.
//!
//! All rows of a sale are in one partition, which applies orders one at a time. So no unit is sold twice, and a user's
//! limit is checked in the same command that takes the units. Whether a sale is open depends only on its times and the
//! time of the log entry. No trigger opens or closes it, but its last order may end it early.
//!
//! Start with `record`, `order_record` and `command`. An order then passes `order`, `holds`, `pay`, `owner` and
//! `voucher` or `cancel`; `transition` has what these share. `line` is the waiting line.

mod adjust;
mod allowance;
mod approval;
mod availability;
mod cancel;
mod command;
mod dates;
mod departures;
mod holds;
mod housekeeping;
mod line;
mod line_record;
mod manage;
mod notify;
mod order;
mod order_record;
mod owner;
mod pay;
mod payment_metrics;
mod pools;
mod quote;
mod read;
mod record;
mod reissue;
mod rejections;
mod seat_map;
mod seats;
mod show;
mod sold_out;
mod tally;
mod terms;
mod timer;
mod transition;
mod uses;
mod validate;
mod voucher;
mod withdrawal;

pub use availability::Availability;
pub use command::{
    Answer, CancelOrder, CloseSale, Command, DecideOrder, EndOffers, EndOrder, ExtendVoucher, Kind, Move, MoveInLine,
    OpenSale, PayOrder, PlaceOrder, PutSale, RefundOrder, ReissueVoucher, ReturnVoucher, ShopKey, Stocked, Tend,
    UseVoucher,
};
pub use dates::FormerDates;
pub use departures::Leavers;
pub use holds::earliest_return;
pub use housekeeping::KEEP_DAYS;
pub(crate) use housekeeping::timer_dead_lettered;
pub use line::{Standing, not_admitted, standing, watched_place};
pub use line_record::{Line, LineTerms, Place, PlaceState, Queue};
pub use order::{Weighed, weigh};
pub use order_record::{Event, Order, OrderState, Use, Voucher, VoucherState};
pub(crate) use owner::{Orders, dead_lettered};
pub use payment_metrics::{Unknown, payment_outcomes, unknown_payments};
pub use quote::{Quote, quote};
pub use read::{
    Voucher as FoundVoucher, attention, count_attention, everywhere, get, item, list, of_user, order, orders, stocked,
    voucher,
};
pub use record::{Counts, Item, Refused, Sale, State};
pub use rejections::{REJECTIONS_MAX, Rejection, is_announced};
pub use seat_map::Block;
pub use seats::{Plan, Seat, plan};
pub use show::free_units;
pub use tally::{Tally, TallyOfItem};
pub use terms::{CancelTerms, CardTerms, RefundStep, Terms};
pub use transition::watched;
pub use uses::uses;
pub use validate::{check_id, check_order, check_sale, needs_fourth_level};
pub use withdrawal::withdrawal;

use scheduler::domain::DomainError;
use scheduler::upgrade::LEVEL_CORRECTED;

use crate::business::{Answered, Business};
use crate::context::Context;
use crate::keys;

/// The business of sales.
#[derive(Clone, Copy, Debug)]
pub struct Sales;

impl Business for Sales {
    const NUMBER: u32 = 1;
    const LEVEL: u32 = LEVEL_CORRECTED;
    type Command = Command;
    type Answer = Answer;

    fn apply(cx: &mut Context<'_, '_, '_, '_>, command: Command) -> Result<Answered<Answer>, DomainError> {
        match command.kind {
            Some(Kind::Put(command)) => manage::put(cx, command),
            Some(Kind::Open(command)) => manage::open(cx, command),
            Some(Kind::Close(command)) => manage::close(cx, &command),
            Some(Kind::PlaceOrder(command)) => order::place(cx, command),
            Some(Kind::Tally(command)) => tally::add(cx, command),
            Some(Kind::UseVoucher(command)) => voucher::redeem(cx, command),
            Some(Kind::ReturnVoucher(command)) => voucher::return_use(cx, &command),
            Some(Kind::PayOrder(command)) => pay::pay(cx, command),
            Some(Kind::CancelOrder(command)) => cancel::cancel(cx, &command),
            Some(Kind::EndOrder(command)) => owner::end_hold(cx, &command),
            Some(Kind::MoveInLine(command)) => line::apply(cx, &command),
            Some(Kind::EndOffers(command)) => {
                line::end_offers(cx, &manage::find(cx, &command.sale)?).map(|()| Answered::default())
            }
            Some(Kind::Tend(command)) => {
                housekeeping::run(cx, manage::find(cx, &command.sale)?, command).map(|()| Answered::default())
            }
            Some(Kind::DecideOrder(_) | Kind::RefundOrder(_) | Kind::ExtendVoucher(_)) if !cx.has_control_level() => {
                Err(DomainError::Halt("a command of a later feature level than the one in force".to_owned()))
            }
            Some(Kind::DecideOrder(command)) => approval::decide(cx, command),
            Some(Kind::RefundOrder(command)) => adjust::refund(cx, &command),
            Some(Kind::ExtendVoucher(command)) => adjust::extend(cx, &command),
            Some(Kind::ReissueVoucher(command)) => reissue::reissue(cx, command),
            None => Err(DomainError::Halt("a command about sales that this build does not know".to_owned())),
        }
    }

    fn reads(command: &Command, namespace: &str, call: &mut dyn FnMut(Vec<u8>)) {
        // Only these commands are frequent enough for prefetching to pay.
        match &command.kind {
            Some(Kind::PlaceOrder(command)) => order::reads(command, namespace, call),
            Some(Kind::MoveInLine(command)) => call(keys::place(namespace, &command.sale, &command.user)),
            _ => {}
        }
    }
}
