//! `bosingak order cancel`, `quote` and `refund`: the ways in which the money of an order is refunded.

use std::time::SystemTime;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use proto::payment::v1::{GetPaymentRequest, RefundObstacle};
use proto::sale::v1::{CancelOrderRequest, Order, QuoteCancelRequest, RefundOrderRequest};

use super::order;
use crate::common::failure::Failure;
use crate::common::operation_id::{RequestIdOption, warn_of_reused_id};
use crate::common::output::warn;
use crate::common::table::escape_controls;
use crate::common::{ConfirmOption, Context, money};

/// The units to cancel, and the terms to apply.
#[derive(Args)]
pub struct CancellationArgs {
    /// The id of the sale.
    sale: String,
    /// The id of the order.
    id: String,
    /// Only this many units, unused ones first.
    #[arg(long, group = "part", value_parser = clap::value_parser!(u32).range(1..))]
    units: Option<u32>,
    /// Only these seats.
    #[arg(long = "seat", alias = "seats", group = "part", value_name = "SEATS", value_delimiter = ',')]
    seats: Vec<String>,
    /// Only these vouchers, counted from 1.
    #[arg(long = "voucher", group = "part", value_name = "NUMBERS", value_delimiter = ',')]
    vouchers: Vec<u32>,
    /// Ignores the terms, and also cancels used vouchers. Refunds the price less earlier refunds, or the balance of a
    /// gift card.
    #[arg(long)]
    in_full: bool,
}

#[derive(Args)]
#[command(mut_arg("units", |arg| arg.requires("request_id")))]
pub struct CancelOptions {
    #[command(flatten)]
    cancellation: CancellationArgs,
    /// Cancels only if the refund is this sum in won, as `order quote` printed it.
    #[arg(long, value_name = "WON", value_parser = money::parse)]
    expect: Option<u64>,
    /// Your id for this request. Required with --units. A retry with the same id cancels nothing more.
    #[arg(long, value_name = "ID", value_parser = NonEmptyStringValueParser::new())]
    request_id: Option<String>,
    /// The reason, for the audit log. Do not put a name or an address into it.
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
}

#[derive(Args)]
pub struct RefundOptions {
    /// The id of the sale.
    sale: String,
    /// The id of the order.
    order: String,
    /// The amount in won.
    #[arg(long, value_name = "WON", value_parser = money::parse)]
    amount: u64,
    /// The gift card to take it from, counted from 1. Needed if the order has several.
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..))]
    voucher: Option<u32>,
    /// The reason, for the audit log: at most 200 characters without personal data.
    #[arg(long, value_name = "TEXT")]
    reason: String,
    /// Your name, for the audit log.
    #[arg(long, value_name = "NAME")]
    operator: String,
    #[command(flatten)]
    id: RequestIdOption,
    #[command(flatten)]
    confirm: ConfirmOption,
}

pub(super) async fn cancel(context: &Context, options: CancelOptions) -> Result<Order, Failure> {
    let CancellationArgs { sale, id, units, seats, vouchers, in_full } = options.cancellation;
    let request = CancelOrderRequest {
        sale_id: sale,
        order_id: id,
        units: units.unwrap_or_default(),
        seats,
        vouchers,
        in_full,
        expected_refund_won: options.expect,
        request_id: options.request_id.unwrap_or_default(),
        reason: options.reason.unwrap_or_default(),
        ..Default::default()
    };
    Ok(context.client.send(request).await?.order.unwrap_or_default())
}

pub(super) async fn print_cancel_quote(context: &mut Context, cancellation: CancellationArgs) -> Result<(), Failure> {
    let CancellationArgs { sale: sale_id, id: order_id, units, seats, vouchers, in_full } = cancellation;
    let units = units.unwrap_or_default();
    let request = QuoteCancelRequest { sale_id, order_id, units, seats, vouchers, in_full, ..Default::default() };
    let quote = context.client.send(request).await?;
    warn_of_obstacle(context, quote.refund_obstacle());
    if context.out.is_json() {
        return context.out.write_as_json(&quote);
    }
    if quote.vouchers.is_empty() {
        return context.out.write_line("nothing is left to cancel");
    }
    let numbers = quote.vouchers.iter().map(u32::to_string).collect::<Vec<_>>().join(",");
    let noun = if quote.vouchers.len() == 1 { "voucher" } else { "vouchers" };
    let refund = money::format_won(quote.refund_won);
    let fee = money::format_won(quote.fee_won);
    context.out.write_line(&format!("cancelling {noun} {numbers} now refunds {refund}; the fee is {fee}"))
}

fn warn_of_obstacle(context: &Context, obstacle: RefundObstacle) {
    let cause = match obstacle {
        RefundObstacle::Unspecified => return,
        RefundObstacle::WholeOnly => "the provider refunds this payment only as a whole, and not this part",
        RefundObstacle::DeadlinePassed => "the provider's deadline for refunds of this payment has passed",
    };
    warn(context.out.format, &format!("{cause}; an operator would have to pay the refund by other means"));
}

/// Returns the reason why the provider would reject a refund of a chosen amount, or `Unspecified` if there is none. The
/// server quotes only cancellations, so the reason is derived here from the payment.
async fn refund_obstacle(context: &Context, order: &Order, won: u64) -> RefundObstacle {
    let request = GetPaymentRequest { id: order.payment_order_id.clone(), ..Default::default() };
    // An error is ignored here: if the order has no payment, the refund call fails and reports that.
    let payment = context.client.get_payment(request).await.unwrap_or_default();
    let deadline = payment.refundable_until.and_then(|until| SystemTime::try_from(until).ok());
    // Add the refund that is in progress or has failed, and the amount that is refunded after it.
    let owed_won = won.saturating_add(payment.owed_won + payment.owed_next_won);
    if deadline.is_some_and(|deadline| deadline <= SystemTime::now()) {
        RefundObstacle::DeadlinePassed
    } else if payment.whole_refund_only && owed_won < payment.captured_won {
        RefundObstacle::WholeOnly
    } else {
        RefundObstacle::Unspecified
    }
}

pub(super) async fn refund_chosen_amount(context: &Context, options: RefundOptions) -> Result<Order, Failure> {
    let RefundOptions { sale, order: order_id, amount, voucher, reason, operator, id, confirm } = options;
    let before = order::get_order(context, sale.clone(), order_id.clone()).await?;
    warn_of_obstacle(context, refund_obstacle(context, &before, amount).await);
    let [amount_text, price, refunded] = [amount, before.price_won, before.refund_won].map(money::format_won);
    confirm.require_confirmation(&format!(
        "refunding {amount_text} to {} (price {price}, refunded {refunded})",
        escape_controls(&before.user_id)
    ))?;
    let voucher = voucher.unwrap_or_default();
    let request = RefundOrderRequest {
        request_id: id.request_id.clone(),
        sale_id: sale,
        order_id,
        amount_won: amount,
        voucher,
        reason,
        operator,
        ..Default::default()
    };
    let after = context.client.send(request).await?.order.unwrap_or_default();
    // Nothing more was refunded, so the server took this for a duplicate of an earlier request.
    if after.refund_won == before.refund_won {
        warn_of_reused_id(context.out.format, &id.request_id, "refunded");
    }
    Ok(after)
}
