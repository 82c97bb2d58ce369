//! `bosingak payment compare`: finds captures and refunds at the provider that the ledger does not have.
//!
//! A restore from a backup loses the payments made since then, but the provider still has them. The command looks up
//! each payment of the provider's statement in the ledger, and advises a repair for each difference.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::SystemTime;

use clap::Args;
use client::Client;
use futures::{StreamExt, TryStreamExt};
use proto::payment::v1::{GetPaymentRequest, Payment, PaymentState};
use proto::sale::v1::GetSaleRequest;
use serde_json::json;

use super::statement::{self, Amounts, ListedPayment, Statement};
use super::{repair, toss};
use crate::common::failure::{EXIT_PARTIAL_OR_UNHEALTHY, Failure, none_if_not_found};
use crate::common::output::{print_note, warn};
use crate::common::table::{Table, escape_controls};
use crate::common::{Context, text_file, when};

/// The number of payments that are read concurrently.
const CONCURRENT_READS: usize = 32;

/// The name of a difference, and what to do about it.
type DifferenceKind = (&'static str, &'static str);

const CAPTURE_MISSING: DifferenceKind = ("CAPTURE_MISSING", "refund it at the provider");
const SALE_MISSING: DifferenceKind = ("SALE_MISSING", "refund it, unless the sale is in another namespace");
/// The order id is not recognized as that of a gift or an order, or the payment is in another currency.
const FOREIGN_ORDER_ID: DifferenceKind =
    ("FOREIGN_ORDER_ID", "find out what it paid for; do not refund a wallet charge");
/// Its advice depends on the gift or order, and comes from [`repair`].
const REFUND_MISSING: DifferenceKind = ("REFUND_MISSING", "");
const AMOUNTS_DIFFER: DifferenceKind = ("AMOUNTS_DIFFER", "look it up at the provider");
const CAPTURE_NOT_LISTED: DifferenceKind = ("CAPTURE_NOT_LISTED", "use a list that starts earlier, or --since");

/// The source of the provider's list, and the order ids that belong to gifts.
#[derive(Args, Debug)]
pub struct CompareOptions {
    /// Transactions of Toss Payments as JSON or a table, or a table with the columns order_id, captured_won and
    /// refunded_won. A table is CSV or a workbook. `-` is standard input.
    #[arg(required_unless_present = "since", conflicts_with_all = ["since", "toss_key_file", "toss_url"])]
    file: Option<PathBuf>,
    /// The sheet to read from a workbook.
    #[arg(long, value_name = "NAME", conflicts_with = "since")]
    sheet: Option<String>,
    /// Fetches the transactions since this time from Toss Payments. The default time zone is Asia/Seoul.
    #[arg(long, value_name = "TIME", requires = "toss_key_file")]
    since: Option<String>,
    /// File with the secret key of the merchant account.
    #[arg(long, value_name = "FILE")]
    toss_key_file: Option<PathBuf>,
    /// Address of Toss Payments (default: `https://api.tosspayments.com`).
    #[arg(long, value_name = "URL")]
    toss_url: Option<String>,
    /// The prefix of your gift ids. Other unknown ids, except SALE=ORDER, are reported as foreign. Can be repeated.
    #[arg(long, value_name = "TEXT")]
    gift_prefix: Vec<String>,
}

pub async fn run(context: &mut Context, options: &CompareOptions) -> Result<u8, Failure> {
    let statement = load_statement(options).await?;
    statement.warnings.iter().for_each(|warning| warn(context.out.format, warning));
    if statement.may_be_truncated {
        let warning = "the list ends with a full page\n  try: append the next pages, or use --since";
        warn(context.out.format, warning);
    }
    let client = context.client.clone();
    let ownership = OrderIdOwnership::find(&client, &statement, &options.gift_prefix).await?;
    let provider_payments = &statement.payments;
    let mut ledger_payments = futures::stream::iter(provider_payments.keys())
        .map(|id| ledger_payment(&client, id))
        .buffered(CONCURRENT_READS);
    let mut discrepancies = Vec::new();
    for (id, at_provider) in provider_payments {
        let in_ledger = ledger_payments.try_next().await?.flatten();
        let if_missing = if in_ledger.is_some() { CAPTURE_MISSING } else { ownership.classify_unknown_capture(id) };
        let in_ledger = in_ledger.unwrap_or_default();
        let Some((at_provider, difference)) = compare(*at_provider, &in_ledger, if_missing) else { continue };
        let advice = match difference {
            REFUND_MISSING => {
                repair::missing_refund_advice(&client, &context.namespace, &in_ledger, at_provider.refunded).await?
            }
            AMOUNTS_DIFFER
                if at_provider.captured == in_ledger.captured_won
                    && repair::was_refunded_manually(&client, &in_ledger).await? =>
            {
                let won = input::number::format_with_commas(in_ledger.refunded_won - at_provider.refunded);
                print_note(context.out.format, &format!("{id}: {won} won were refunded by other means"));
                None
            }
            (_, advice) => Some(advice.to_owned()),
        };
        discrepancies.extend(advice.map(|advice| Discrepancy {
            id,
            name: difference.0,
            advice,
            at_provider,
            in_ledger,
        }));
    }
    discrepancies.sort_by_key(|discrepancy| discrepancy.name == FOREIGN_ORDER_ID.0);
    print(context, &discrepancies, provider_payments.len())?;
    Ok(if discrepancies.is_empty() { 0 } else { EXIT_PARTIAL_OR_UNHEALTHY })
}

/// A payment on which the provider and the ledger disagree.
struct Discrepancy<'a> {
    id: &'a str,
    name: &'static str,
    advice: String,
    at_provider: Amounts,
    in_ledger: Payment,
}

fn print(context: &mut Context, discrepancies: &[Discrepancy<'_>], payment_count: usize) -> Result<(), Failure> {
    if context.out.is_json() {
        let object = |Discrepancy { id, name, advice, at_provider, in_ledger }: &Discrepancy<'_>| {
            json!({
                "orderId": id,
                "difference": name,
                "provider": { "capturedWon": at_provider.captured, "refundedWon": at_provider.refunded },
                "books": { "capturedWon": in_ledger.captured_won, "refundedWon": in_ledger.refunded_won },
                "toDo": advice,
            })
        };
        return context.out.write_json_list("differences", discrepancies.iter().map(object).collect(), None);
    }
    let mut table = Table::new(&["ORDER", "DIFFERENCE", "CAPTURED", "IN BOOKS", "REFUNDED", "IN BOOKS", "TO DO"]);
    for Discrepancy { id, name, advice, at_provider, in_ledger } in discrepancies {
        let won = input::number::format_with_commas;
        table.add_row([
            escape_controls(id),
            (*name).into(),
            won(at_provider.captured),
            won(in_ledger.captured_won),
            won(at_provider.refunded),
            won(in_ledger.refunded_won),
            advice.clone(),
        ]);
    }
    if !discrepancies.is_empty() {
        context.out.write_table(&table)?;
    }
    let foreign = match discrepancies.iter().filter(|discrepancy| discrepancy.name == FOREIGN_ORDER_ID.0).count() {
        0 => String::new(),
        count => format!(", {count} of them with a foreign order id"),
    };
    let differing = discrepancies.len();
    let namespace = &context.namespace;
    context.out.write_line(&format!(
        "{differing} of {payment_count} payments differ from the ledger of namespace {namespace}{foreign}"
    ))
}

async fn load_statement(options: &CompareOptions) -> Result<Statement, Failure> {
    let hint = "transactions of Toss Payments, or a CSV file with the columns order_id, captured_won, refunded_won";
    match (&options.file, &options.since, &options.toss_key_file) {
        (Some(file), ..) => {
            let bytes = text_file::read_bytes(file, statement::FILE_MIB_MAX);
            let parsed = bytes.and_then(|bytes| statement::parse(&bytes, options.sheet.as_deref()));
            parsed.map_err(|error| Failure::usage(&file.display().to_string(), error, hint))
        }
        (None, Some(since), Some(key_file)) => {
            // A time in the future would give an empty list, which looks like agreement.
            let since = SystemTime::try_from(when::parse_as_timestamp("--since", since)?).ok();
            let since = since.filter(|since| *since <= SystemTime::now());
            let since = since.ok_or_else(|| Failure::usage("--since", "is in the future", "the time of the backup"))?;
            let url = options.toss_url.as_deref().unwrap_or(executor::providers::toss::BASE_URL);
            toss::fetch(key_file, url, since).await
        }
        _ => Err(Failure::usage("FILE", "expected a file, or --since and --toss-key-file", hint)),
    }
}

/// Decides by its order id whether a payment that is missing from the ledger belongs to this namespace.
struct OrderIdOwnership<'a> {
    /// Whether every listed payment belongs to the namespace. This is assumed unless the statement covers the whole
    /// merchant account, or `--gift-prefix` is given.
    owns_all: bool,
    gift_prefixes: &'a [String],
    /// The listed sales that exist in the namespace.
    sales: BTreeSet<&'a str>,
}

impl<'a> OrderIdOwnership<'a> {
    async fn find(client: &Client, statement: &'a Statement, gift_prefixes: &'a [String]) -> Result<Self, Failure> {
        let owns_all = !statement.covers_whole_merchant_account && gift_prefixes.is_empty();
        let mut ownership = OrderIdOwnership { owns_all, gift_prefixes, sales: BTreeSet::new() };
        if owns_all {
            return Ok(ownership);
        }
        let listed_sales: BTreeSet<&str> = statement.payments.keys().filter_map(|id| sale_of(id)).collect();
        for sale in listed_sales {
            let result = client.send(GetSaleRequest { sale_id: sale.to_owned(), ..Default::default() }).await;
            if none_if_not_found(result).map_err(|error| Failure::from(error).with_prefix(sale))?.is_some() {
                ownership.sales.insert(sale);
            }
        }
        Ok(ownership)
    }

    /// Returns the difference to report for a capture that is not in the ledger.
    fn classify_unknown_capture(&self, id: &str) -> DifferenceKind {
        let has_prefix = self.gift_prefixes.iter().any(|prefix| id.starts_with(prefix.as_str()));
        match sale_of(id) {
            _ if self.owns_all => CAPTURE_MISSING,
            Some(sale) if self.sales.contains(sale) => CAPTURE_MISSING,
            Some(_) => SALE_MISSING,
            None if has_prefix && is_gift_id(id) => CAPTURE_MISSING,
            None => FOREIGN_ORDER_ID,
        }
    }
}

/// Returns the sale of an id that has the form `SALE=ORDER`.
fn sale_of(id: &str) -> Option<&str> {
    let (sale, order) = id.split_once('=')?;
    (is_id(sale, 1, 24) && is_id(order, 6, 36)).then_some(sale)
}

fn is_gift_id(id: &str) -> bool {
    is_id(id, 1, 64)
}

fn is_id(text: &str, min: usize, max: usize) -> bool {
    (min..=max).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte))
}

/// Returns the payment with this order id from the ledger, if there is one.
async fn ledger_payment(client: &Client, id: &str) -> Result<Option<Payment>, Failure> {
    // The server may reject other ids, and no payment has one.
    if !is_gift_id(id) && sale_of(id).is_none() {
        return Ok(None);
    }
    let result = client.get_payment(GetPaymentRequest { id: id.to_owned(), ..Default::default() }).await;
    none_if_not_found(result).map_err(|error| Failure::from(error).with_prefix(id))
}

/// Returns the provider's amounts and the difference, if any. `if_missing` is the difference to report for a capture
/// that the ledger lacks.
fn compare(
    at_provider: ListedPayment,
    in_ledger: &Payment,
    if_missing: DifferenceKind,
) -> Option<(Amounts, DifferenceKind)> {
    let at_provider = match at_provider {
        ListedPayment::FullHistory(amounts) => amounts,
        // The provider's list starts after the capture, so it has only refunds.
        ListedPayment::RefundsOnly { won, is_fully_refunded: true } => {
            let captured = won.max(in_ledger.captured_won);
            Amounts { captured, refunded: captured }
        }
        // Earlier refunds may be missing from the list too, so equal sums would prove nothing.
        ListedPayment::RefundsOnly { won, is_fully_refunded: false } => {
            let difference = if if_missing == FOREIGN_ORDER_ID { if_missing } else { CAPTURE_NOT_LISTED };
            return Some((Amounts { captured: 0, refunded: won }, difference));
        }
        ListedPayment::OtherCurrency => return Some((Amounts::default(), FOREIGN_ORDER_ID)),
    };
    find_difference(at_provider, in_ledger)
        .map(|kind| (at_provider, if kind == CAPTURE_MISSING { if_missing } else { kind }))
}

/// Compares the amounts of one payment. A capture that is still in progress or unknown in the ledger is not reported,
/// because executors will get its result from the provider.
fn find_difference(at_provider: Amounts, in_ledger: &Payment) -> Option<DifferenceKind> {
    if matches!(in_ledger.state(), PaymentState::InProgress | PaymentState::Unknown) {
        (at_provider.refunded > 0).then_some(REFUND_MISSING)
    } else if in_ledger.captured_won == 0 {
        (at_provider.captured > at_provider.refunded).then_some(CAPTURE_MISSING)
    } else if at_provider.captured != in_ledger.captured_won || at_provider.refunded < in_ledger.refunded_won {
        Some(AMOUNTS_DIFFER)
    } else {
        (at_provider.refunded > in_ledger.refunded_won).then_some(REFUND_MISSING)
    }
}

#[cfg(test)]
mod tests {
    use proto::payment::v1::RefundState;

    use super::*;

    #[test]
    fn unknown_captures_are_classified_by_their_order_ids() {
        let gift_prefixes = ["gift-".to_owned()];
        let mut ownership =
            OrderIdOwnership { owns_all: false, gift_prefixes: &gift_prefixes, sales: ["flash"].into() };
        for (id, expected) in [
            ("flash=order-1", CAPTURE_MISSING),
            ("gift-1", CAPTURE_MISSING),
            ("other=order-1", SALE_MISSING),
            ("charge-1", FOREIGN_ORDER_ID),
            ("MC4yNTE3MzkyNzQ=", FOREIGN_ORDER_ID),
        ] {
            assert_eq!(ownership.classify_unknown_capture(id), expected, "{id}");
        }
        ownership.owns_all = true;
        assert_eq!(ownership.classify_unknown_capture("charge-1"), CAPTURE_MISSING);
    }

    #[test]
    fn refunds_of_earlier_captures_are_compared_as_far_as_possible() {
        let absent = Payment::default();
        let paid = Payment { state: PaymentState::Done.into(), captured_won: 9, ..absent.clone() };
        let partly = Payment { refund: RefundState::Done.into(), refunded_won: 4, ..paid.clone() };
        let refunded = Payment { refunded_won: 9, ..partly.clone() };
        for (won, is_full, in_ledger, expected) in [
            (9, true, &absent, None),
            (9, true, &paid, Some(REFUND_MISSING)),
            (5, true, &partly, Some(REFUND_MISSING)),
            (5, true, &refunded, None),
            (4, false, &partly, Some(CAPTURE_NOT_LISTED)),
            (4, false, &absent, Some(CAPTURE_NOT_LISTED)),
        ] {
            let found =
                compare(ListedPayment::RefundsOnly { won, is_fully_refunded: is_full }, in_ledger, CAPTURE_MISSING);
            assert_eq!(found.map(|(_, difference)| difference), expected, "{won} {is_full} {in_ledger:?}");
        }
    }

    #[test]
    fn only_what_needs_an_operator_is_a_difference() {
        let absent = Payment::default();
        let open = Payment { state: PaymentState::InProgress.into(), ..absent.clone() };
        let paid = Payment { state: PaymentState::Done.into(), captured_won: 9, ..absent.clone() };
        let refunded = Payment { refund: RefundState::Done.into(), refunded_won: 9, ..paid.clone() };
        for (captured, back, in_ledger, expected) in [
            (9, 0, &absent, Some(CAPTURE_MISSING)),
            (9, 9, &absent, None),
            (9, 0, &open, None),
            (9, 9, &open, Some(REFUND_MISSING)),
            (9, 0, &paid, None),
            (9, 4, &paid, Some(REFUND_MISSING)),
            (8, 0, &paid, Some(AMOUNTS_DIFFER)),
            (9, 9, &refunded, None),
            (9, 0, &refunded, Some(AMOUNTS_DIFFER)),
        ] {
            assert_eq!(
                find_difference(Amounts { captured, refunded: back }, in_ledger),
                expected,
                "{captured} {back} {in_ledger:?}"
            );
        }
    }
}
