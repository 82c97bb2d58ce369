//! `bosingak payment compare`: finds captures and refunds at the provider that the ledger does not have.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::SystemTime;

use clap::Args;
use client::{Client, Reason};
use futures::{StreamExt, TryStreamExt};
use proto::payment::v1::{GetPaymentRequest, Payment, PaymentState};
use proto::sale::v1::GetSaleRequest;
use serde_json::json;

use super::statement::{self, Amounts, Listed, Statement};
use super::{repair, toss};
use crate::common::context::Context;
use crate::common::failure::{Failure, PARTIAL};
use crate::common::output::{remark, warn};
use crate::common::table::{Table, clean};
use crate::common::{text_file, when};

/// The number of payments that are read concurrently.
const READS: usize = 32;

/// The name of a difference, and what to do about it.
type Difference = (&'static str, &'static str);

const CAPTURE_MISSING: Difference = ("CAPTURE_MISSING", "refund it at the provider");
const SALE_MISSING: Difference = ("SALE_MISSING", "refund it, unless the sale is in another namespace");
const FOREIGN_ORDER_ID: Difference = ("FOREIGN_ORDER_ID", "find out what it paid for; do not refund a wallet charge");
/// Its advice depends on the gift or order, and comes from [`repair`].
const REFUND_MISSING: Difference = ("REFUND_MISSING", "");
const AMOUNTS_DIFFER: Difference = ("AMOUNTS_DIFFER", "look it up at the provider");
const CAPTURE_NOT_LISTED: Difference = ("CAPTURE_NOT_LISTED", "use a list that starts earlier, or --since");

/// The source of the provider's list, and the order ids that belong to gifts.
#[derive(Args, Debug)]
pub struct Options {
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

pub async fn run(context: &mut Context, options: &Options) -> Result<u8, Failure> {
    let statement = load(options).await?;
    statement.warnings.iter().for_each(|warning| warn(context.out.format, warning));
    if statement.may_be_truncated {
        let warning = "warning: the list ends with a full page\n  try: append the next pages, or use --since";
        remark(context.out.format, warning);
    }
    let client = context.client.clone();
    let owners = Owners::find(&client, &statement, &options.gift_prefix).await?;
    let listed = &statement.payments;
    let mut booked = futures::stream::iter(listed.keys()).map(|id| booked(&client, id)).buffered(READS);
    let mut found = Vec::new();
    for (id, theirs) in listed {
        let ours = booked.try_next().await?.flatten();
        let if_missing = if ours.is_some() { CAPTURE_MISSING } else { owners.unknown_capture(id) };
        let ours = ours.unwrap_or_default();
        let Some((theirs, difference)) = compare(*theirs, &ours, if_missing) else { continue };
        let to_do = match difference {
            REFUND_MISSING => repair::advice(&client, &context.namespace, &ours, theirs.refunded).await?,
            AMOUNTS_DIFFER
                if theirs.captured == ours.captured_won && repair::was_refunded_manually(&client, &ours).await? =>
            {
                let won = input::number::grouped(ours.refunded_won - theirs.refunded);
                remark(context.out.format, &format!("{id}: {won} won were refunded by other means"));
                None
            }
            (_, to_do) => Some(to_do.to_owned()),
        };
        found.extend(to_do.map(|to_do| Finding { id, name: difference.0, to_do, theirs, ours }));
    }
    found.sort_by_key(|one| one.name == FOREIGN_ORDER_ID.0);
    print(context, &found, listed.len())?;
    Ok(if found.is_empty() { 0 } else { PARTIAL })
}

struct Finding<'a> {
    id: &'a str,
    name: &'static str,
    to_do: String,
    theirs: Amounts,
    ours: Payment,
}

fn print(context: &mut Context, found: &[Finding<'_>], all: usize) -> Result<(), Failure> {
    if context.out.is_json() {
        let object = |Finding { id, name, to_do, theirs, ours }: &Finding<'_>| {
            json!({
                "orderId": id,
                "difference": name,
                "provider": { "capturedWon": theirs.captured, "refundedWon": theirs.refunded },
                "books": { "capturedWon": ours.captured_won, "refundedWon": ours.refunded_won },
                "toDo": to_do,
            })
        };
        return context.out.list("differences", found.iter().map(object).collect(), None);
    }
    let mut table = Table::new(&["ORDER", "DIFFERENCE", "CAPTURED", "IN BOOKS", "REFUNDED", "IN BOOKS", "TO DO"]);
    for Finding { id, name, to_do, theirs, ours } in found {
        let won = input::number::grouped;
        table.row([
            clean(id),
            (*name).into(),
            won(theirs.captured),
            won(ours.captured_won),
            won(theirs.refunded),
            won(ours.refunded_won),
            to_do.clone(),
        ]);
    }
    if !found.is_empty() {
        context.out.table(&table)?;
    }
    let foreign = match found.iter().filter(|one| one.name == FOREIGN_ORDER_ID.0).count() {
        0 => String::new(),
        count => format!(", {count} of them with a foreign order id"),
    };
    let (differ, namespace) = (found.len(), &context.namespace);
    context.out.line(&format!("{differ} of {all} payments differ from the ledger of namespace {namespace}{foreign}"))
}

async fn load(options: &Options) -> Result<Statement, Failure> {
    let hint = "transactions of Toss Payments, or a CSV file with the columns order_id, captured_won, refunded_won";
    match (&options.file, &options.since, &options.toss_key_file) {
        (Some(file), ..) => {
            let bytes = text_file::bytes(file, statement::FILE_MIB_MAX);
            let listed = bytes.and_then(|bytes| statement::parse(&bytes, options.sheet.as_deref()));
            listed.map_err(|error| Failure::usage(&file.display().to_string(), error, hint))
        }
        (None, Some(since), Some(key_file)) => {
            // A time in the future would give an empty list, which looks like agreement.
            let since = SystemTime::try_from(when::resolved("--since", since)?).ok();
            let since = since.filter(|since| *since <= SystemTime::now());
            let since = since.ok_or_else(|| Failure::usage("--since", "is in the future", "the time of the backup"))?;
            let url = options.toss_url.as_deref().unwrap_or(executor::providers::toss::BASE_URL);
            toss::fetch(key_file, url, since).await
        }
        _ => Err(Failure::usage("FILE", "expected a file, or --since and --toss-key-file", hint)),
    }
}

/// Decides by its order id whether a payment that is missing from the ledger belongs to this namespace.
struct Owners<'a> {
    /// Whether every listed payment belongs to the namespace. This is the default for a file of payments.
    is_all_ours: bool,
    gift_prefixes: &'a [String],
    /// The listed sales that exist in the namespace.
    sales: BTreeSet<&'a str>,
}

impl<'a> Owners<'a> {
    async fn find(client: &Client, statement: &'a Statement, gift_prefixes: &'a [String]) -> Result<Self, Failure> {
        let is_all_ours = !statement.is_of_account && gift_prefixes.is_empty();
        let mut owners = Owners { is_all_ours, gift_prefixes, sales: BTreeSet::new() };
        if is_all_ours {
            return Ok(owners);
        }
        let listed: BTreeSet<&str> = statement.payments.keys().filter_map(|id| sale_of(id)).collect();
        for sale in listed {
            match client.send(GetSaleRequest { sale_id: sale.to_owned(), ..Default::default() }).await {
                Ok(_) => owners.sales.extend([sale]),
                Err(error) if matches!(error.reason(), Some(Reason::NotFound)) => {}
                Err(error) => return Err(Failure::from(error).about(sale)),
            }
        }
        Ok(owners)
    }

    fn unknown_capture(&self, id: &str) -> Difference {
        let has_prefix = self.gift_prefixes.iter().any(|prefix| id.starts_with(prefix.as_str()));
        match sale_of(id) {
            _ if self.is_all_ours => CAPTURE_MISSING,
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

async fn booked(client: &Client, id: &str) -> Result<Option<Payment>, Failure> {
    // The server may reject other ids, and no payment has one.
    if !is_gift_id(id) && sale_of(id).is_none() {
        return Ok(None);
    }
    match client.get_payment(GetPaymentRequest { id: id.to_owned(), ..Default::default() }).await {
        Err(error) if matches!(error.reason(), Some(Reason::NotFound)) => Ok(None),
        found => found.map(Some).map_err(|error| Failure::from(error).about(id)),
    }
}

/// Returns the provider's amounts and the difference, if any. `if_missing` is the difference to report for a capture
/// that the ledger lacks.
fn compare(theirs: Listed, ours: &Payment, if_missing: Difference) -> Option<(Amounts, Difference)> {
    let theirs = match theirs {
        Listed::Whole(amounts) => amounts,
        Listed::Refunds { won, is_full: true } => {
            let captured = won.max(ours.captured_won);
            Amounts { captured, refunded: captured }
        }
        // Earlier refunds may be missing from the list too, so equal sums would prove nothing.
        Listed::Refunds { won, is_full: false } => {
            let difference = if if_missing == FOREIGN_ORDER_ID { if_missing } else { CAPTURE_NOT_LISTED };
            return Some((Amounts { captured: 0, refunded: won }, difference));
        }
        Listed::OtherCurrency => return Some((Amounts::default(), FOREIGN_ORDER_ID)),
    };
    difference(theirs, ours).map(|found| (theirs, if found == CAPTURE_MISSING { if_missing } else { found }))
}

/// A capture that the cluster is still working on is no difference: executors learn its result from the provider.
fn difference(theirs: Amounts, ours: &Payment) -> Option<Difference> {
    if matches!(ours.state(), PaymentState::InProgress | PaymentState::Unknown) {
        (theirs.refunded > 0).then_some(REFUND_MISSING)
    } else if ours.captured_won == 0 {
        (theirs.captured > theirs.refunded).then_some(CAPTURE_MISSING)
    } else if theirs.captured != ours.captured_won || theirs.refunded < ours.refunded_won {
        Some(AMOUNTS_DIFFER)
    } else {
        (theirs.refunded > ours.refunded_won).then_some(REFUND_MISSING)
    }
}

#[cfg(test)]
mod tests {
    use proto::payment::v1::RefundState;

    use super::*;

    #[test]
    fn unknown_captures_are_classified_by_their_order_ids() {
        let gift_prefixes = ["gift-".to_owned()];
        let mut owners = Owners { is_all_ours: false, gift_prefixes: &gift_prefixes, sales: ["flash"].into() };
        for (id, expected) in [
            ("flash=order-1", CAPTURE_MISSING),
            ("gift-1", CAPTURE_MISSING),
            ("other=order-1", SALE_MISSING),
            ("charge-1", FOREIGN_ORDER_ID),
            ("MC4yNTE3MzkyNzQ=", FOREIGN_ORDER_ID),
        ] {
            assert_eq!(owners.unknown_capture(id), expected, "{id}");
        }
        owners.is_all_ours = true;
        assert_eq!(owners.unknown_capture("charge-1"), CAPTURE_MISSING);
    }

    #[test]
    fn refunds_of_earlier_captures_are_compared_as_far_as_possible() {
        let absent = Payment::default();
        let paid = Payment { state: PaymentState::Done.into(), captured_won: 9, ..absent.clone() };
        let partly = Payment { refund: RefundState::Done.into(), refunded_won: 4, ..paid.clone() };
        let refunded = Payment { refunded_won: 9, ..partly.clone() };
        for (won, is_full, ours, expected) in [
            (9, true, &absent, None),
            (9, true, &paid, Some(REFUND_MISSING)),
            (5, true, &partly, Some(REFUND_MISSING)),
            (5, true, &refunded, None),
            (4, false, &partly, Some(CAPTURE_NOT_LISTED)),
            (4, false, &absent, Some(CAPTURE_NOT_LISTED)),
        ] {
            let found = compare(Listed::Refunds { won, is_full }, ours, CAPTURE_MISSING);
            assert_eq!(found.map(|(_, difference)| difference), expected, "{won} {is_full} {ours:?}");
        }
    }

    #[test]
    fn only_what_needs_an_operator_is_a_difference() {
        let absent = Payment::default();
        let open = Payment { state: PaymentState::InProgress.into(), ..absent.clone() };
        let paid = Payment { state: PaymentState::Done.into(), captured_won: 9, ..absent.clone() };
        let refunded = Payment { refund: RefundState::Done.into(), refunded_won: 9, ..paid.clone() };
        for (captured, back, ours, expected) in [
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
            assert_eq!(difference(Amounts { captured, refunded: back }, ours), expected, "{captured} {back} {ours:?}");
        }
    }
}
