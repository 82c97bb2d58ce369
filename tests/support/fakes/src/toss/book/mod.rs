//! The payments and their state changes. The current time is always an argument.

mod transactions;

use std::collections::HashMap;

use jiff::tz::{Offset, TimeZone};
use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};

use super::ledger::{Entry, Ledger, NewPayment, PAYMENTS_MAX, PayError};
pub(super) use transactions::Page;

/// The documented time that a customer has to authenticate a payment.
const TO_AUTHENTICATE: SignedDuration = SignedDuration::from_mins(30);
/// The documented time that the merchant then has to confirm it.
const TO_CONFIRM: SignedDuration = SignedDuration::from_mins(10);
/// The minimum interval between two refunds of one payment.
const REFUNDS_APART: SignedDuration = SignedDuration::from_secs(1);
/// The documented refund period of a bank transfer. A payment by phone bill is refundable only in the same month.
const TRANSFER_REFUNDABLE: SignedDuration = SignedDuration::from_hours(180 * 24);
/// The payment method in which the customer gets an account number, and pays into it later or never.
const VIRTUAL_ACCOUNT: &str = "가상계좌";
/// The documented maximum length of a refund's reason.
const REASON_CHARS_MAX: usize = 200;
/// The documented minimum amount of a card payment.
const AMOUNT_WON_MIN: u64 = 100;

/// A response of the provider.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Answer {
    pub(super) status: u16,
    pub(super) body: Value,
}

impl Answer {
    pub(super) fn error(status: u16, code: &str, message: &str) -> Self {
        Answer { status, body: json!({"code": code, "message": message}) }
    }

    pub(super) fn invalid_request() -> Self {
        Answer::error(400, "INVALID_REQUEST", "잘못된 요청입니다.")
    }

    fn not_found() -> Self {
        Answer::error(404, "NOT_FOUND_PAYMENT", "존재하지 않는 결제 정보 입니다.")
    }
}

/// The amounts in a refund request, in won.
#[derive(Clone, Copy, Default)]
pub(super) struct Amounts {
    /// The amount to refund. Default: the whole balance.
    pub(super) refund: Option<u64>,
    /// The balance that the merchant expects. The refund is rejected if the actual balance differs.
    pub(super) balance: Option<u64>,
    /// The tax-free part of the refund.
    pub(super) tax_free: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Status {
    Ready,
    InProgress,
    WaitingForDeposit,
    Done,
    PartialCanceled,
    Canceled,
    Aborted,
    Expired,
}

impl Status {
    fn text(self) -> &'static str {
        match self {
            Status::Ready => "READY",
            Status::InProgress => "IN_PROGRESS",
            Status::WaitingForDeposit => "WAITING_FOR_DEPOSIT",
            Status::Done => "DONE",
            Status::PartialCanceled => "PARTIAL_CANCELED",
            Status::Canceled => "CANCELED",
            Status::Aborted => "ABORTED",
            Status::Expired => "EXPIRED",
        }
    }
}

struct Refund {
    amount: u64,
    tax_free: u64,
    reason: String,
    at: Timestamp,
    left: u64,
}

struct Payment {
    key: String,
    new: NewPayment,
    status: Status,
    /// The time at which it became READY or IN_PROGRESS.
    since: Timestamp,
    captured: Option<(u64, Timestamp)>,
    refunds: Vec<Refund>,
    failure: Option<(String, String)>,
}

impl Payment {
    fn captured_won(&self) -> u64 {
        self.captured.map_or(0, |(won, _)| won)
    }

    fn cancelled_won(&self) -> u64 {
        self.refunds.iter().map(|refund| refund.amount).sum()
    }

    /// Returns the refunded amount. It is zero for a virtual account that was closed before any deposit.
    fn refunded_won(&self) -> u64 {
        self.cancelled_won().min(self.captured_won())
    }

    fn balance_won(&self) -> u64 {
        self.captured_won().saturating_sub(self.cancelled_won())
    }

    fn refunded_tax_free_won(&self) -> u64 {
        self.refunds.iter().map(|refund| refund.tax_free).sum()
    }

    fn tax_free_balance_won(&self) -> u64 {
        self.new.tax_free_amount - self.refunded_tax_free_won()
    }

    fn is_by(&self, method: &str) -> bool {
        self.new.method.as_deref() == Some(method)
    }

    /// Returns whether the refund period has ended.
    fn is_past_refund(&self, now: Timestamp) -> bool {
        let Some((_, captured)) = self.captured else { return false };
        let month = |at: Timestamp| at.to_zoned(korea()).strftime("%Y-%m").to_string();
        (self.is_by("휴대폰") && month(captured) != month(now))
            || (self.is_by("계좌이체") && now.duration_since(captured) > TRANSFER_REFUNDABLE)
    }

    fn capture(&mut self, now: Timestamp) -> Value {
        self.status = Status::Done;
        self.captured = Some((self.new.captures.unwrap_or(self.new.amount), now));
        self.object()
    }

    fn entry(&self) -> Entry {
        Entry {
            payment_key: self.key.clone(),
            order_id: self.new.order_id.clone(),
            status: self.status.text().to_owned(),
            captured_won: self.captured_won(),
            refunded_won: self.refunded_won(),
            refunded_tax_free_won: self.refunded_tax_free_won(),
        }
    }

    /// Builds the documented `Payment` object, with the fields that matter here.
    fn object(&self) -> Value {
        let total = self.captured.map_or(self.new.amount, |(won, _)| won);
        let balance = total.saturating_sub(self.cancelled_won());
        let tax_free = self.tax_free_balance_won().min(balance);
        let vat = (balance - tax_free + 5) / 11;
        let cancels: Vec<Value> =
            self.refunds.iter().enumerate().map(|(index, refund)| self.cancel(index, refund)).collect();
        let transaction = match self.refunds.len() {
            0 => format!("{}-c", self.key),
            refunds => self.transaction(refunds - 1),
        };
        json!({
            "mId": "fakes",
            "version": "2022-11-16",
            "paymentKey": self.key,
            "type": "NORMAL",
            "orderId": self.new.order_id,
            "orderName": self.new.order_id,
            "currency": "KRW",
            "method": self.new.method.as_deref().unwrap_or("카드"),
            "status": self.status.text(),
            "totalAmount": total,
            "balanceAmount": balance,
            "suppliedAmount": balance - tax_free - vat,
            "vat": vat,
            "taxFreeAmount": tax_free,
            "taxExemptionAmount": 0,
            "requestedAt": korean(self.since),
            "approvedAt": self.captured.map(|(_, at)| korean(at)),
            "lastTransactionKey": self.captured.map(|_| transaction),
            "useEscrow": false,
            "cultureExpense": false,
            "isPartialCancelable": !self.new.whole_refund_only,
            "cancels": if cancels.is_empty() { Value::Null } else { Value::Array(cancels) },
            "failure": self.failure.as_ref().map(|(code, message)| json!({"code": code, "message": message})),
            "country": "KR",
        })
    }

    /// Cancels a virtual account before any deposit. It cannot be cancelled in part.
    fn close_account(&mut self, reason: &str, amounts: Amounts, now: Timestamp) -> Answer {
        if amounts.refund.is_some() {
            let message = "입금 대기중인 결제는 부분 환불이 불가합니다.";
            return Answer::error(403, "NOT_ALLOWED_PARTIAL_REFUND_WAITING_DEPOSIT", message);
        }
        self.refunds.push(Refund { amount: self.new.amount, tax_free: 0, reason: reason.to_owned(), at: now, left: 0 });
        self.status = Status::Canceled;
        Answer { status: 200, body: self.object() }
    }

    fn transaction(&self, refund: usize) -> String {
        format!("{}-r{refund}", self.key)
    }

    fn cancel(&self, index: usize, refund: &Refund) -> Value {
        json!({
            "cancelAmount": refund.amount,
            "cancelReason": refund.reason,
            "canceledAt": korean(refund.at),
            "refundableAmount": refund.left,
            "taxFreeAmount": refund.tax_free,
            "transactionKey": self.transaction(index),
            "cancelStatus": "DONE",
        })
    }
}

/// Formats a timestamp in Korean time, to the second.
fn korean(moment: Timestamp) -> String {
    moment.to_zoned(korea()).strftime("%Y-%m-%dT%H:%M:%S%:z").to_string()
}

fn korea() -> TimeZone {
    TimeZone::fixed(Offset::constant(9))
}

/// All payments.
#[derive(Default)]
pub(super) struct Book {
    payments: Vec<Payment>,
    by_key: HashMap<String, usize>,
    by_order: HashMap<String, usize>,
    totals: Ledger,
}

impl Book {
    pub(super) fn pay(&mut self, new: NewPayment, now: Timestamp) -> Result<String, PayError> {
        if !is_order_id(&new.order_id) {
            return Err(PayError::OrderId(new.order_id));
        }
        if new.amount < AMOUNT_WON_MIN {
            return Err(PayError::Amount(new.amount));
        }
        let status = match new.status.as_deref() {
            None | Some("IN_PROGRESS") => Status::InProgress,
            Some("READY") => Status::Ready,
            Some(other) => return Err(PayError::Status(other.to_owned())),
        };
        if self.by_order.contains_key(&new.order_id) {
            return Err(PayError::Used(new.order_id));
        }
        if self.payments.len() >= PAYMENTS_MAX {
            return Err(PayError::Full);
        }
        let index = self.payments.len();
        let key = format!("fake_payment_{index:08}");
        self.by_key.insert(key.clone(), index);
        self.by_order.insert(new.order_id.clone(), index);
        let since = if new.expired { now - TO_AUTHENTICATE - SignedDuration::from_secs(1) } else { now };
        self.payments.push(Payment {
            key: key.clone(),
            new,
            status,
            since,
            captured: None,
            refunds: Vec::new(),
            failure: None,
        });
        Ok(key)
    }

    pub(super) fn confirm(&mut self, key: &str, order_id: &str, amount: u64, now: Timestamp) -> Answer {
        let Some(payment) = self.payment(key, now) else { return Answer::not_found() };
        match payment.status {
            Status::InProgress => {}
            Status::Ready => {
                return Answer::error(400, "UNAPPROVED_ORDER_ID", "아직 승인되지 않은 주문번호입니다.");
            }
            Status::Expired => {
                let message = "결제 시간이 만료되어 결제 진행 데이터가 존재하지 않습니다.";
                return Answer::error(404, "NOT_FOUND_PAYMENT_SESSION", message);
            }
            Status::WaitingForDeposit | Status::Done | Status::PartialCanceled | Status::Canceled | Status::Aborted => {
                return Answer::error(400, "ALREADY_PROCESSED_PAYMENT", "이미 처리된 결제 입니다.");
            }
        }
        if payment.new.order_id != order_id {
            return Answer::error(403, "FORBIDDEN_REQUEST", "허용되지 않은 요청입니다.");
        }
        if payment.new.amount != amount {
            return Answer::invalid_request();
        }
        if let Some(code) = payment.new.decline.clone() {
            let message = "결제 승인이 거절되었습니다.";
            payment.status = Status::Aborted;
            payment.failure = Some((code.clone(), message.to_owned()));
            return Answer::error(403, &code, message);
        }
        if payment.is_by(VIRTUAL_ACCOUNT) {
            payment.status = Status::WaitingForDeposit;
            return Answer { status: 200, body: payment.object() };
        }
        let body = payment.capture(now);
        self.count_capture(key);
        Answer { status: 200, body }
    }

    /// Simulates the customer's deposit into an order's virtual account. Returns false if none waits for a deposit.
    pub(super) fn deposit(&mut self, order_id: &str, now: Timestamp) -> bool {
        let Some(index) = self.by_order.get(order_id) else { return false };
        let payment = &mut self.payments[*index];
        if payment.status != Status::WaitingForDeposit {
            return false;
        }
        payment.capture(now);
        let key = payment.key.clone();
        self.count_capture(&key);
        true
    }

    fn count_capture(&mut self, key: &str) {
        let captured_won = self.by_key.get(key).map_or(0, |index| self.payments[*index].captured_won());
        self.totals.captures += 1;
        self.totals.captured_won += captured_won;
    }

    pub(super) fn cancel(&mut self, key: &str, reason: &str, amounts: Amounts, now: Timestamp) -> Answer {
        let Some(payment) = self.payment(key, now) else { return Answer::not_found() };
        if reason.is_empty() || reason.chars().count() > REASON_CHARS_MAX || amounts.refund == Some(0) {
            return Answer::invalid_request();
        }
        match payment.status {
            Status::Done | Status::PartialCanceled => {}
            Status::Canceled => {
                return Answer::error(400, "ALREADY_CANCELED_PAYMENT", "이미 취소된 결제 입니다.");
            }
            Status::WaitingForDeposit => return payment.close_account(reason, amounts, now),
            Status::Ready | Status::InProgress | Status::Aborted | Status::Expired => {
                return Answer::error(403, "NOT_CANCELABLE_PAYMENT", "취소 할 수 없는 결제 입니다.");
            }
        }
        if payment.refunds.last().is_some_and(|last| now.duration_since(last.at) < REFUNDS_APART) {
            let message = "반복적인 요청은 허용되지 않습니다. 잠시 후 다시 시도해주세요.";
            return Answer::error(403, "FORBIDDEN_CONSECUTIVE_REQUEST", message);
        }
        let balance = payment.balance_won();
        // After partial refunds of the whole amount, Toss reports a wrong amount, not a cancelled payment.
        if balance == 0 {
            return not_cancelable_amount();
        }
        if payment.is_past_refund(now) {
            return Answer::error(403, "EXCEED_MAX_REFUND_DUE", "환불 가능한 기간이 지났습니다.");
        }
        if payment.is_by(VIRTUAL_ACCOUNT) {
            // The fake does not support naming the bank account that such a refund needs.
            return Answer::error(400, "INVALID_REFUND_ACCOUNT_INFO", "환불 계좌 정보를 확인해주세요.");
        }
        if payment.new.whole_refund_only && amounts.refund.is_some() {
            return Answer::error(403, "NOT_ALLOWED_PARTIAL_REFUND", "부분 환불이 불가능한 결제입니다.");
        }
        if !payment.new.ignores_refundable_amount && amounts.balance.is_some_and(|expected| expected != balance) {
            return Answer::error(400, "NOT_MATCHES_REFUNDABLE_AMOUNT", "잔액 결과가 일치하지 않습니다.");
        }
        let amount = amounts.refund.unwrap_or(balance);
        if amount > balance {
            return not_cancelable_amount();
        }
        // Neither the tax-free part nor the taxable part of a refund may exceed what is left of it.
        let (tax_free, tax_free_left) = (amounts.tax_free, payment.tax_free_balance_won());
        if tax_free > amount.min(tax_free_left) || amount - tax_free > balance.saturating_sub(tax_free_left) {
            return not_cancelable_amount();
        }
        let is_whole = payment.refunds.is_empty() && amount == balance;
        payment.refunds.push(Refund { amount, tax_free, reason: reason.to_owned(), at: now, left: balance - amount });
        // A payment that was refunded in parts stays PARTIAL_CANCELED, even with a balance of zero.
        payment.status = if is_whole { Status::Canceled } else { Status::PartialCanceled };
        let body = payment.object();
        self.totals.refunds += 1;
        self.totals.refunded_won += amount;
        Answer { status: 200, body }
    }

    pub(super) fn by_key(&mut self, key: &str, now: Timestamp) -> Answer {
        match self.payment(key, now) {
            Some(payment) => Answer { status: 200, body: payment.object() },
            None => Answer::not_found(),
        }
    }

    pub(super) fn by_order(&mut self, order_id: &str, now: Timestamp) -> Answer {
        match self.by_order.get(order_id).map(|index| self.payments[*index].key.clone()) {
            Some(key) => self.by_key(&key, now),
            None => Answer::not_found(),
        }
    }

    pub(super) fn ledger(&self, limit: usize) -> Ledger {
        Ledger {
            payments_total: self.payments.len() as u64,
            payments: self.payments.iter().rev().take(limit).map(Payment::entry).collect(),
            ..self.totals.clone()
        }
    }

    /// Returns a payment, after marking it as expired if its time is up.
    fn payment(&mut self, key: &str, now: Timestamp) -> Option<&mut Payment> {
        let payment = &mut self.payments[*self.by_key.get(key)?];
        let limit = match payment.status {
            Status::Ready => Some(TO_AUTHENTICATE),
            Status::InProgress => Some(TO_CONFIRM),
            _ => None,
        };
        if limit.is_some_and(|limit| now.duration_since(payment.since) > limit) {
            payment.status = Status::Expired;
        }
        Some(payment)
    }
}

fn not_cancelable_amount() -> Answer {
    Answer::error(403, "NOT_CANCELABLE_AMOUNT", "취소 할 수 없는 금액 입니다.")
}

fn is_order_id(text: &str) -> bool {
    (6..=64).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_=".contains(&byte))
}

#[cfg(test)]
mod tests;
