//! `bosingak payment`: the payments of gifts and orders, the ledger, and the decisions of operators.
//!
//! `compare` checks the ledger against a `statement`, a provider's list of payments. `toss` fetches the transactions of
//! the provider Toss Payments, and `transactions` sums them into a statement. `repair` chooses the command that records
//! a refund which the ledger lacks.

mod compare;
mod list;
mod repair;
mod resolve_refund;
mod statement;
mod toss;
mod transactions;

use clap::{Args, Subcommand};
use proto::payment::v1::{
    Balance, GetPaymentRequest, Payment, ReconcileRequest, ReconcileResponse, ResolvePaymentRequest,
    ResolveRefundRequest, RetryRefundRequest,
};

use crate::common::failure::{self, Failure};
use crate::common::table::{Table, escape_controls};
use crate::common::{ConfirmOption, Context, money, timestamp, when};

#[derive(Subcommand)]
pub enum PaymentSubcommand {
    /// Shows the payment of a gift or an order.
    Get {
        /// The id of the gift, or SALE=ORDER for an order.
        id: String,
    },
    /// Lists the payments of gifts and orders.
    List(list::ListOptions),
    /// Shows the ledger's balances. Exits with 5 if they do not add up.
    Reconcile {
        /// The time of the report, or a day for its start. The default time zone is Asia/Seoul. Without this option,
        /// the latest time that every partition has reached.
        #[arg(long, value_name = "TIME")]
        as_of: Option<String>,
        /// Also shows the changes of each day.
        #[arg(long)]
        days: bool,
    },
    /// Compares the provider's list of payments with the ledger, for example after a restore. Exits with 5 if they
    /// differ.
    Compare(compare::CompareOptions),
    /// Records a payment's result manually, after it has been unknown for a day (gifts) or ten minutes (orders).
    ///
    /// A payment in the state UNKNOWN that is listed for manual review needs no wait. For an order whose payment is
    /// still IN_PROGRESS, the time to pay must be over too.
    Resolve {
        /// The id of the gift, or SALE=ORDER for an order.
        id: String,
        #[command(flatten)]
        resolution: CaptureResolution,
        /// The captured amount in won (default: the price). If it differs from the price, all of it is refunded.
        #[arg(
            long,
            default_value_t = 0,
            hide_default_value = true,
            value_name = "WON", value_parser = money::parse,
            conflicts_with = "not_captured"
        )]
        captured_won: u64,
        /// Your name, for the audit log.
        #[arg(long, value_name = "NAME")]
        operator: String,
        #[command(flatten)]
        confirm: ConfirmOption,
    },
    /// Records that you pay a failed refund by other means. Not for wallet payments.
    ///
    /// Run it before you pay, and then pay the amount that it prints. Until it is recorded, the provider may still
    /// refund that amount as a part of the whole payment.
    ResolveRefund {
        /// The id of the gift, or SALE=ORDER for an order.
        id: String,
        /// How it was refunded: at most 200 characters without personal data.
        #[arg(long, value_name = "TEXT")]
        note: String,
        /// Your name, for the audit log.
        #[arg(long, value_name = "NAME")]
        operator: String,
        #[command(flatten)]
        confirm: ConfirmOption,
    },
    /// Retries a refund that the provider rejected, or that failed because the provider was unreachable.
    RetryRefund {
        /// The id of the gift, or SALE=ORDER for an order.
        id: String,
        /// Your name, for the audit log.
        #[arg(long, value_name = "NAME")]
        operator: String,
    },
}

/// The result of an operator's investigation.
#[derive(Args, Debug)]
#[group(required = true, multiple = false)]
pub struct CaptureResolution {
    /// The provider captured the payment. The value is the payment key in the provider's records.
    #[arg(long, value_name = "PAYMENT_KEY")]
    captured: Option<String>,
    /// The provider did not capture the payment, and never will.
    #[arg(long)]
    not_captured: bool,
}

/// Runs a subcommand, and returns the exit code.
pub async fn run(context: &mut Context, subcommand: PaymentSubcommand) -> Result<u8, Failure> {
    match subcommand {
        PaymentSubcommand::Get { id } => {
            let payment = context.client.get_payment(GetPaymentRequest { id, ..Default::default() }).await?;
            context.out.print_json_or_fields(&payment, &detail_fields(&payment))?;
            Ok(0)
        }
        PaymentSubcommand::List(options) => list::run(context, options).await,
        PaymentSubcommand::Compare(options) => compare::run(context, &options).await,
        PaymentSubcommand::Reconcile { as_of, days } => reconcile(context, as_of, days).await,
        PaymentSubcommand::Resolve { id, resolution, captured_won, operator, confirm } => {
            let outcome = if resolution.not_captured {
                "was not captured, which ends its gift or order,"
            } else {
                "was captured"
            };
            confirm
                .require_confirmation(&format!("recording that the payment of {} {outcome}", escape_controls(&id)))?;
            let request = ResolvePaymentRequest {
                id,
                was_captured: !resolution.not_captured,
                payment_key: resolution.captured.unwrap_or_default(),
                captured_won,
                operator,
                ..Default::default()
            };
            let payment = context.client.resolve_payment(request).await.map_err(Failure::from).map_err(|failure| {
                let hint = "`bosingak payment get ID`; one without a result can be resolved ten minutes after it began \
                            (an order), or after a day (a gift)";
                if failure.exit_code() == failure::EXIT_CONFLICT { failure.with_hint_if_missing(hint) } else { failure }
            })?;
            print_state(context, &payment)
        }
        PaymentSubcommand::ResolveRefund { id, note, operator, confirm } => {
            let request = ResolveRefundRequest { id, note, operator, ..Default::default() };
            let payment = resolve_refund::run(context, request, confirm).await?;
            print_state(context, &payment)
        }
        PaymentSubcommand::RetryRefund { id, operator } => {
            let request = RetryRefundRequest { id, operator, ..Default::default() };
            let payment = context.client.retry_refund(request).await?;
            print_state(context, &payment)
        }
    }
}

/// Prints the state of a payment after an operator's decision.
fn print_state(context: &mut Context, payment: &Payment) -> Result<u8, Failure> {
    let refund = refund_state_name(payment).map(|refund| format!(", its refund is {refund}")).unwrap_or_default();
    context.out.print_json_or_line(
        payment,
        &format!("the payment of {} is {}{refund}", escape_controls(&payment.id), state_name(payment)),
    )?;
    Ok(0)
}

fn state_name(payment: &Payment) -> &'static str {
    payment.state().as_str_name().trim_start_matches("PAYMENT_STATE_")
}

/// Returns the name of the refund's state, or `None` if no refund was requested.
fn refund_state_name(payment: &Payment) -> Option<&'static str> {
    let name = payment.refund().as_str_name().trim_start_matches("REFUND_STATE_");
    (name != "UNSPECIFIED").then_some(name)
}

async fn reconcile(context: &mut Context, as_of: Option<String>, shows_days: bool) -> Result<u8, Failure> {
    let as_of = as_of.map(|text| when::parse_as_timestamp("--as-of", &text)).transpose()?;
    let mut report = context.client.reconcile(ReconcileRequest { as_of, ..Default::default() }).await?;
    if !shows_days {
        report.days.clear();
    }
    if context.out.is_json() {
        context.out.write_as_json(&report)?;
    } else {
        context.out.write_line(&format!("as of {}, in won", timestamp::format(report.as_of)))?;
        context.out.write_table(&balance_table(&report))?;
        // `difference_won` is the captured amount minus the sum of all other accounts.
        if report.difference_won != 0 {
            let alarm = format!(
                "it does not add up: {} too much was captured",
                money::format_signed_won(report.difference_won)
            );
            let alarm = context.out.in_red(&alarm);
            context.out.write_line(&alarm)?;
        }
    }
    Ok(if report.difference_won == 0 { 0 } else { failure::EXIT_PARTIAL_OR_UNHEALTHY })
}

/// Returns a table of the ledger's accounts. Money is held for gifts that are not sent yet, in transit while a gift is
/// being sent or a refund is in progress, and delivered once a gift or an order has been received.
fn balance_table(report: &ReconcileResponse) -> Table {
    let mut table = Table::new(&["DAY", "CAPTURED", "HELD", "IN TRANSIT", "DELIVERED", "REFUNDED", "IN WALLETS"]);
    let mut add_row = |label: String, balance: &Balance| {
        let [captured, held, in_transit, delivered, refunded, wallet] = [
            balance.captured_won,
            balance.held_won,
            balance.in_transit_won,
            balance.delivered_won,
            balance.refunded_won,
            balance.wallet_won,
        ]
        .map(money::format_without_currency);
        table.add_row([label, captured, held, in_transit, delivered, refunded, wallet]);
    };
    for day in &report.days {
        add_row(day.date.clone(), &day.change.unwrap_or_default());
    }
    add_row("in all".to_owned(), &report.total.unwrap_or_default());
    table
}

fn detail_fields(payment: &Payment) -> Vec<(&'static str, String)> {
    let price_unless_zero = |won: u64| if won == 0 { String::new() } else { money::format_won(won) };
    vec![
        ("ID", escape_controls(&payment.id)),
        ("PROVIDER", escape_controls(&payment.provider)),
        ("ORDER", escape_controls(&payment.order_id)),
        ("AMOUNT", money::format_won(payment.amount_won)),
        ("STATE", state_name(payment).to_owned()),
        ("CAPTURED", money::format_won(payment.captured_won)),
        ("CAPTURED AT", timestamp::format_with_relative(payment.captured_at)),
        ("METHOD", escape_controls(&payment.method)),
        ("REFUNDABLE", if payment.whole_refund_only { "only as a whole" } else { "" }.to_owned()),
        ("REFUND BY", timestamp::format_with_relative(payment.refundable_until)),
        ("REFUND", refund_state_name(payment).unwrap_or_default().to_owned()),
        // `owed_won` is the refund that is in progress or has failed. `owed_next_won` is refunded after it.
        ("OWED", price_unless_zero(payment.owed_won)),
        ("OWED NEXT", price_unless_zero(payment.owed_next_won)),
        ("REFUNDED AT", timestamp::format_with_relative(payment.refunded_at)),
        ("ERROR", escape_controls(&payment.error)),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::payment::v1::DayBalance;

    #[test]
    fn days_come_before_the_total() {
        let change = Balance { captured_won: 4_500, delivered_won: -4_500, refunded_won: 9_000, ..Balance::default() };
        let days = vec![DayBalance { date: "2027-02-14".into(), change: Some(change) }];
        let report = ReconcileResponse { total: Some(change), days, ..ReconcileResponse::default() };
        let text = balance_table(&report).to_string();
        let lines: Vec<_> = text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>()).collect();
        assert_eq!(lines[1], ["2027-02-14", "4,500", "0", "0", "-4,500", "9,000", "0"]);
        assert_eq!(lines[2], ["in", "all", "4,500", "0", "0", "-4,500", "9,000", "0"]);
    }
}
