//! Sums the transactions that the provider Toss Payments lists into a [`Statement`]: the provider's list of payments,
//! one per order. Each capture and each refund is one transaction.

use std::collections::{BTreeMap, HashSet};

use executor::providers::toss::Transaction;

use super::statement::{Amounts, ListedPayment, NOT_CAPTURED_STATUSES, Statement};

/// The default and the maximum size of a page of `GET /v1/transactions`.
const PAGE_SIZES: [usize; 2] = [100, 5_000];

/// One transaction.
pub struct TransactionRow {
    /// The provider's id of the transaction. Empty if the list has no such column.
    pub transaction_key: String,
    pub order_id: String,
    pub status: String,
    /// The amount without its sign, or `None` if it is in another currency.
    pub won: Option<u64>,
}

impl From<Transaction> for TransactionRow {
    fn from(transaction: Transaction) -> Self {
        let won = (transaction.currency == "KRW").then_some(transaction.amount.abs() as u64);
        TransactionRow {
            transaction_key: transaction.transaction_key,
            order_id: transaction.order_id,
            status: transaction.status,
            won,
        }
    }
}

#[derive(Default)]
struct OrderTotals {
    amounts: Amounts,
    is_fully_refunded: bool,
    is_other_currency: bool,
}

/// Reads responses of `GET /v1/transactions`, one page after the other.
pub fn parse_json(text: &str) -> Result<Statement, String> {
    let pages: Result<Vec<Vec<Transaction>>, _> = serde_json::Deserializer::from_str(text).into_iter().collect();
    let pages = pages.map_err(|error| format!("expected lists of transactions: {error}"))?;
    // If the last page is full, further pages may be missing.
    let may_be_truncated = pages.last().is_some_and(|page| PAGE_SIZES.contains(&page.len()));
    Ok(Statement { may_be_truncated, ..sum_by_order(pages.into_iter().flatten().map(TransactionRow::from))? })
}

/// Adds up the rows of each order, in any sequence. A transaction key that is listed twice counts once.
pub fn sum_by_order(rows: impl IntoIterator<Item = TransactionRow>) -> Result<Statement, String> {
    let mut sums = BTreeMap::<String, OrderTotals>::new();
    let mut seen_keys = HashSet::new();
    for TransactionRow { transaction_key: key, order_id, status, won } in rows {
        let is_capture = match status.as_str() {
            "DONE" => true,
            "CANCELED" | "PARTIAL_CANCELED" => false,
            status if NOT_CAPTURED_STATUSES.contains(&status) => continue,
            status => return Err(format!("the order {order_id:?} has a transaction of the unknown status {status:?}")),
        };
        if !key.is_empty() && !seen_keys.insert((key, is_capture)) {
            continue;
        }
        let sum = sums.entry(order_id).or_default();
        let total = if is_capture { &mut sum.amounts.captured } else { &mut sum.amounts.refunded };
        *total = total.saturating_add(won.unwrap_or(0));
        sum.is_fully_refunded |= status == "CANCELED";
        sum.is_other_currency |= won.is_none();
    }
    let payments = sums.into_iter().map(|(id, sum)| (id, to_payment(&sum))).collect();
    Ok(Statement { payments, covers_whole_merchant_account: true, ..Statement::default() })
}

fn to_payment(sum: &OrderTotals) -> ListedPayment {
    match sum.amounts {
        _ if sum.is_other_currency && !sum.is_fully_refunded => ListedPayment::OtherCurrency,
        // The payment was captured before the list starts.
        Amounts { captured: 0, refunded } => {
            ListedPayment::RefundsOnly { won: refunded, is_fully_refunded: sum.is_fully_refunded }
        }
        Amounts { captured, .. } if sum.is_fully_refunded => {
            ListedPayment::FullHistory(Amounts { captured, refunded: captured })
        }
        amounts => ListedPayment::FullHistory(amounts),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn page(rows: &[(&str, &str, &str, f64)]) -> String {
        let row = |(key, status, currency, amount): &(&str, &str, &str, f64)| {
            json!({
                "transactionKey": key, "paymentKey": "p", "orderId": "order-1",
                "status": status, "currency": currency, "amount": amount,
            })
        };
        rows.iter().map(row).collect::<Value>().to_string()
    }

    #[test]
    fn transactions_add_up_to_a_payment() {
        let whole = |captured, refunded| Some(ListedPayment::FullHistory(Amounts { captured, refunded }));
        let capture = ("a", "DONE", "KRW", 900.0);
        let part = ("b", "PARTIAL_CANCELED", "KRW", 200.0);
        let rest = ("c", "CANCELED", "KRW", 700.0);
        let dollars = ("d", "DONE", "USD", 9.5);
        for (text, expected) in [
            (page(&[capture]), whole(900, 0)),
            (page(&[part, capture]), whole(900, 200)),
            (page(&[capture, part]) + "\n" + &page(&[part]), whole(900, 200)),
            (page(&[capture, part, rest]), whole(900, 900)),
            (page(&[part]), Some(ListedPayment::RefundsOnly { won: 200, is_fully_refunded: false })),
            (page(&[rest]), Some(ListedPayment::RefundsOnly { won: 700, is_fully_refunded: true })),
            (page(&[dollars]), Some(ListedPayment::OtherCurrency)),
            (
                page(&[dollars, ("e", "CANCELED", "USD", 9.5)]),
                Some(ListedPayment::RefundsOnly { won: 0, is_fully_refunded: true }),
            ),
            (page(&[("f", "WAITING_FOR_DEPOSIT", "KRW", 900.0)]), None),
        ] {
            assert_eq!(parse_json(&text).unwrap().payments.get("order-1").copied(), expected, "{text}");
        }
    }

    #[test]
    fn a_list_that_ends_with_a_full_page_may_be_truncated() {
        let full = page(&[("a", "DONE", "KRW", 900.0); 100]);
        assert!(parse_json(&full).unwrap().may_be_truncated);
        assert!(!parse_json(&(full + "[]")).unwrap().may_be_truncated);
    }
}
