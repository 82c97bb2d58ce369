//! The list of captures and refunds.

use jiff::Timestamp;
use jiff::civil::DateTime;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Answer, Book, Payment, Status, korea, korean};

/// The published default and maximum size of a page.
const LIMIT_DEFAULT: usize = 100;
const LIMIT_MAX: usize = 5_000;

/// The query of `GET /v1/transactions`. Both times are Korean and inclusive.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(in crate::toss) struct Page {
    start_date: DateTime,
    end_date: DateTime,
    starting_after: Option<String>,
    limit: Option<usize>,
}

struct Transaction<'a> {
    payment: &'a Payment,
    key: String,
    status: Status,
    amount: u64,
    at: Timestamp,
}

impl Book {
    /// Lists transactions, the oldest first.
    pub(in crate::toss) fn transactions(&self, page: &Page) -> Answer {
        let limit = page.limit.unwrap_or(LIMIT_DEFAULT);
        if !(1..=LIMIT_MAX).contains(&limit) {
            return Answer::invalid_request();
        }
        let is_in_period = |one: &Transaction<'_>| {
            let second = Timestamp::from_second(one.at.as_second()).unwrap_or(one.at);
            (page.start_date..=page.end_date).contains(&korea().to_datetime(second))
        };
        let mut all: Vec<_> = self.payments.iter().flat_map(transactions_of).filter(is_in_period).collect();
        all.sort_by_key(|one| one.at);
        let first = match &page.starting_after {
            None => Some(0),
            Some(key) => all.iter().position(|one| one.key == *key).map(|index| index + 1),
        };
        let Some(first) = first else { return Answer::invalid_request() };
        Answer { status: 200, body: all[first..].iter().take(limit).map(object).collect() }
    }
}

fn transactions_of(payment: &Payment) -> impl Iterator<Item = Transaction<'_>> {
    let capture = payment.captured.map(|(amount, at)| Transaction {
        payment,
        key: format!("{}-c", payment.key),
        status: Status::Done,
        amount,
        at,
    });
    let refunds = payment.refunds.iter().enumerate().map(move |(index, refund)| {
        let status = if payment.status == Status::Canceled { Status::Canceled } else { Status::PartialCanceled };
        Transaction { payment, key: payment.transaction(index), status, amount: refund.amount, at: refund.at }
    });
    capture.into_iter().chain(refunds)
}

fn object(one: &Transaction<'_>) -> Value {
    json!({
        "mId": "fakes",
        "transactionKey": one.key,
        "paymentKey": one.payment.key,
        "orderId": one.payment.new.order_id,
        "method": one.payment.new.method.as_deref().unwrap_or("카드"),
        "status": one.status.text(),
        "transactionAt": korean(one.at),
        "currency": "KRW",
        "amount": one.amount,
    })
}
