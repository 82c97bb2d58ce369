//! `bosingak payment compare`: what the provider has captured or refunded, and the books do not show.

use std::io::Read;
use std::path::Path;

use client::{Client, Reason};
use futures::{StreamExt, TryStreamExt};
use proto::payment::v1::{GetPaymentRequest, Payment, PaymentState, RefundState};
use serde_json::json;

use super::statement::{self, Amounts};
use crate::context::Context;
use crate::failure::{Failure, PARTIAL};
use crate::table::Table;

/// Payments that are read at a time.
const READS: usize = 32;

/// The name of a difference, and what to do about it.
type Difference = (&'static str, &'static str);

const CAPTURE_MISSING: Difference = ("CAPTURE_MISSING", "refund it at the provider");
const REFUND_MISSING: Difference = ("REFUND_MISSING", "cancel the gift or the order");
const AMOUNTS_DIFFER: Difference = ("AMOUNTS_DIFFER", "look it up at the provider");

pub async fn run(context: &mut Context, file: &Path) -> Result<u8, Failure> {
    let listed = read(file).map_err(|error| error.to_string()).and_then(|text| statement::parse(&text));
    let hint = "a CSV file with the columns order_id, captured_won, refunded_won";
    let listed = listed.map_err(|error| Failure::usage(&file.display().to_string(), error, hint))?;

    let client = context.client.clone();
    let mut booked = futures::stream::iter(listed.keys()).map(|id| booked(&client, id)).buffered(READS);
    let mut table = Table::new(&["ORDER", "DIFFERENCE", "CAPTURED", "IN BOOKS", "REFUNDED", "IN BOOKS", "TO DO"]);
    let mut found = Vec::new();
    for (id, theirs) in &listed {
        let ours = booked.try_next().await?.unwrap_or_default();
        let Some((name, to_do)) = difference(*theirs, &ours) else { continue };
        let won = client::amount::grouped;
        table.row([
            id.clone(),
            name.into(),
            won(theirs.captured),
            won(ours.captured_won),
            won(theirs.refunded),
            won(ours.refunded_won),
            to_do.into(),
        ]);
        found.push(json!({
            "orderId": id,
            "difference": name,
            "provider": { "capturedWon": theirs.captured, "refundedWon": theirs.refunded },
            "books": { "capturedWon": ours.captured_won, "refundedWon": ours.refunded_won },
            "toDo": to_do,
        }));
    }
    let differ = found.len();
    if context.out.is_json() {
        context.out.list("differences", found, None)?;
    } else {
        if differ > 0 {
            context.out.table(&table)?;
        }
        let (all, namespace) = (listed.len(), &context.namespace);
        context.out.line(&format!("{differ} of {all} payments differ from the books of namespace {namespace}"))?;
    }
    Ok(if differ == 0 { 0 } else { PARTIAL })
}

fn read(file: &Path) -> std::io::Result<String> {
    if file != Path::new("-") {
        return input::file::decode(&std::fs::read(file)?);
    }
    let mut bytes = Vec::new();
    std::io::stdin().read_to_end(&mut bytes)?;
    input::file::decode(&bytes)
}

/// An empty payment if the books have none.
async fn booked(client: &Client, id: &str) -> Result<Payment, Failure> {
    match client.get_payment(GetPaymentRequest { id: id.to_owned(), ..Default::default() }).await {
        Err(error) if matches!(error.reason(), Some(Reason::NotFound)) => Ok(Payment::default()),
        found => found.map_err(|error| Failure::from(error).about(id)),
    }
}

/// A capture or refund that the cluster is still working on is no difference: executors learn its result from the provider.
fn difference(theirs: Amounts, ours: &Payment) -> Option<Difference> {
    if matches!(ours.state(), PaymentState::InProgress | PaymentState::Unknown) {
        (theirs.refunded > 0).then_some(REFUND_MISSING)
    } else if ours.captured_won == 0 {
        (theirs.captured > theirs.refunded).then_some(CAPTURE_MISSING)
    } else if theirs.captured != ours.captured_won || theirs.refunded < ours.refunded_won {
        Some(AMOUNTS_DIFFER)
    } else {
        (theirs.refunded > ours.refunded_won && ours.refund() != RefundState::Requested).then_some(REFUND_MISSING)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_needs_an_operator_is_a_difference() {
        let absent = Payment::default();
        let open = Payment { state: PaymentState::InProgress.into(), ..absent.clone() };
        let paid = Payment { state: PaymentState::Done.into(), captured_won: 9, ..absent.clone() };
        let refunding = Payment { refund: RefundState::Requested.into(), ..paid.clone() };
        let refunded = Payment { refund: RefundState::Done.into(), refunded_won: 9, ..paid.clone() };
        for (captured, back, ours, expected) in [
            (9, 0, &absent, Some(CAPTURE_MISSING)),
            (9, 9, &absent, None),
            (9, 0, &open, None),
            (9, 9, &open, Some(REFUND_MISSING)),
            (9, 0, &paid, None),
            (9, 4, &paid, Some(REFUND_MISSING)),
            (8, 0, &paid, Some(AMOUNTS_DIFFER)),
            (9, 9, &refunding, None),
            (9, 9, &refunded, None),
            (9, 0, &refunded, Some(AMOUNTS_DIFFER)),
        ] {
            assert_eq!(difference(Amounts { captured, refunded: back }, ours), expected, "{captured} {back} {ours:?}");
        }
    }
}
