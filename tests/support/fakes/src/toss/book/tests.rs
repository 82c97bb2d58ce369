use super::*;

const ALL: Amounts = Amounts { refund: None, balance: None, tax_free: 0 };
const NOW: Timestamp = Timestamp::constant(1_800_000_000, 0);

fn book(new: NewPayment) -> (Book, String) {
    let mut book = Book::default();
    let key = book.pay(new, NOW).expect("a payment");
    (book, key)
}

fn won(refund: u64) -> Amounts {
    Amounts { refund: Some(refund), ..ALL }
}

fn code(answer: &Answer) -> (u16, &str) {
    (answer.status, answer.body["code"].as_str().or(answer.body["status"].as_str()).expect("a code or a status"))
}

#[test]
fn money_is_captured_once_and_refunded_in_parts() {
    let (mut book, key) = book(NewPayment::new("order-1", 10_000));
    assert_eq!(code(&book.confirm(&key, "order-1", 9_999, NOW)), (400, "INVALID_REQUEST"));
    assert_eq!(code(&book.confirm(&key, "order-2", 10_000, NOW)), (403, "FORBIDDEN_REQUEST"));
    let done = book.confirm(&key, "order-1", 10_000, NOW);
    assert_eq!(code(&done), (200, "DONE"));
    assert_eq!(done.body["approvedAt"], "2027-01-15T17:00:00+09:00");
    assert_eq!(code(&book.confirm(&key, "order-1", 10_000, NOW)), (400, "ALREADY_PROCESSED_PAYMENT"));
    assert_eq!(code(&book.cancel(&key, "하나", won(4_000), NOW)), (200, "PARTIAL_CANCELED"));
    assert_eq!(code(&book.cancel(&key, "둘", ALL, NOW)), (403, "FORBIDDEN_CONSECUTIVE_REQUEST"));
    let now = NOW + REFUNDS_APART;
    assert_eq!(code(&book.cancel(&key, "too much", won(6_001), now)), (403, "NOT_CANCELABLE_AMOUNT"));
    let stale = Amounts { balance: Some(10_000), ..won(4_000) };
    assert_eq!(code(&book.cancel(&key, "하나", stale, now)), (400, "NOT_MATCHES_REFUNDABLE_AMOUNT"));
    let all = book.cancel(&key, "둘", ALL, now);
    assert_eq!(code(&all), (200, "PARTIAL_CANCELED"));
    assert_eq!(all.body["cancels"][1]["cancelAmount"], 6_000);
    assert_eq!(all.body["balanceAmount"], 0);
    assert_eq!(code(&book.cancel(&key, "again", ALL, now + REFUNDS_APART)), (403, "NOT_CANCELABLE_AMOUNT"));
    let ledger = book.ledger(10);
    assert_eq!((ledger.captures, ledger.captured_won, ledger.refunds, ledger.refunded_won), (1, 10_000, 2, 10_000));
    assert_eq!(ledger.payments[0].refunded_won, 10_000);
}

#[test]
fn a_full_refund_differs_from_partial_ones() {
    let (mut book, key) = book(NewPayment::new("order-1", 10_000));
    assert_eq!(code(&book.cancel(&key, "early", ALL, NOW)), (403, "NOT_CANCELABLE_PAYMENT"));
    book.confirm(&key, "order-1", 10_000, NOW);
    assert_eq!(code(&book.cancel(&key, "", ALL, NOW)), (400, "INVALID_REQUEST"));
    assert_eq!(code(&book.cancel(&key, "zero", won(0), NOW)), (400, "INVALID_REQUEST"));
    assert_eq!(code(&book.cancel(&key, "all", ALL, NOW)), (200, "CANCELED"));
    assert_eq!(code(&book.cancel(&key, "again", ALL, NOW)), (400, "ALREADY_CANCELED_PAYMENT"));
    assert_eq!(code(&book.cancel("no such", "x", ALL, NOW)), (404, "NOT_FOUND_PAYMENT"));
}

#[test]
fn a_customer_has_half_an_hour_and_the_merchant_ten_minutes() {
    let ready = NewPayment { status: Some("READY".into()), ..NewPayment::new("order-1", 10_000) };
    for (new, status, minutes) in [(ready, "READY", 30), (NewPayment::new("order-1", 10_000), "IN_PROGRESS", 10)] {
        let (mut book, key) = book(new);
        let end = NOW + SignedDuration::from_mins(minutes);
        assert_eq!(code(&book.by_order("order-1", end)), (200, status));
        let late = end + SignedDuration::from_millis(1);
        assert_eq!(code(&book.confirm(&key, "order-1", 10_000, late)), (404, "NOT_FOUND_PAYMENT_SESSION"));
        assert_eq!(code(&book.by_key(&key, late)), (200, "EXPIRED"));
    }
}

#[test]
fn a_virtual_account_is_paid_into_later_or_closed() {
    let account = |order: &str| NewPayment { method: Some(VIRTUAL_ACCOUNT.into()), ..NewPayment::new(order, 10_000) };
    let (mut book, key) = book(account("order-1"));
    let given = book.confirm(&key, "order-1", 10_000, NOW);
    assert_eq!((code(&given), &given.body["approvedAt"]), ((200, "WAITING_FOR_DEPOSIT"), &Value::Null));
    assert_eq!(code(&book.confirm(&key, "order-1", 10_000, NOW)), (400, "ALREADY_PROCESSED_PAYMENT"));
    assert_eq!(book.ledger(0).captures, 0);
    assert!(book.deposit("order-1", NOW) && !book.deposit("order-1", NOW));
    assert_eq!((code(&book.by_key(&key, NOW)), book.ledger(0).captured_won), ((200, "DONE"), 10_000));
    assert_eq!(code(&book.cancel(&key, "late", ALL, NOW)), (400, "INVALID_REFUND_ACCOUNT_INFO"));

    let key = book.pay(account("order-2"), NOW).expect("a payment");
    book.confirm(&key, "order-2", 10_000, NOW);
    let part = code(&book.cancel(&key, "all", won(10_000), NOW)).1.to_owned();
    assert_eq!(part, "NOT_ALLOWED_PARTIAL_REFUND_WAITING_DEPOSIT");
    assert_eq!(code(&book.cancel(&key, "all", ALL, NOW)), (200, "CANCELED"));
    assert!(!book.deposit("order-2", NOW));
    assert_eq!((book.ledger(1).refunds, book.ledger(1).payments[0].refunded_won), (0, 0));
}

#[test]
fn refund_deadlines_depend_on_the_payment_method() {
    let day = SignedDuration::from_hours(24);
    // 2027-01-15 in Korea.
    for (method, good, late) in [("휴대폰", day * 16, day * 17), ("계좌이체", day * 180, day * 181)] {
        for (at, expected) in [(good, (200, "CANCELED")), (late, (403, "EXCEED_MAX_REFUND_DUE"))] {
            let (mut book, key) =
                book(NewPayment { method: Some(method.into()), ..NewPayment::new("order-1", 10_000) });
            book.confirm(&key, "order-1", 10_000, NOW);
            assert_eq!(code(&book.cancel(&key, "all", ALL, NOW + at)), expected, "{method}");
        }
    }
    let (mut book, key) = book(NewPayment { whole_refund_only: true, ..NewPayment::new("order-1", 10_000) });
    book.confirm(&key, "order-1", 10_000, NOW);
    assert_eq!(code(&book.cancel(&key, "all", won(10_000), NOW)), (403, "NOT_ALLOWED_PARTIAL_REFUND"));
    assert_eq!(code(&book.cancel(&key, "all", ALL, NOW)), (200, "CANCELED"));
}

#[test]
fn a_declined_payment_is_over() {
    let new = NewPayment { decline: Some("REJECT_CARD_PAYMENT".into()), ..NewPayment::new("order-1", 10_000) };
    let (mut book, key) = book(new);
    assert_eq!(code(&book.confirm(&key, "order-1", 10_000, NOW)), (403, "REJECT_CARD_PAYMENT"));
    let found = book.by_key(&key, NOW);
    assert_eq!(found.body["failure"]["code"], "REJECT_CARD_PAYMENT");
    assert_eq!(code(&found), (200, "ABORTED"));
    assert_eq!(book.ledger(0).captured_won, 0);
}

#[test]
fn an_invalid_payment_is_rejected() {
    let mut book = Book::default();
    book.pay(NewPayment::new("order-1", 10_000), NOW).expect("a payment");
    for (new, field) in [
        (NewPayment::new("short", 10_000), "orderId"),
        (NewPayment::new("주문-번호-하나", 10_000), "orderId"),
        (NewPayment::new("order-1", 10_000), "orderId"),
        (NewPayment::new("order-2", 99), "amount"),
        (NewPayment { status: Some("DONE".into()), ..NewPayment::new("order-3", 10_000) }, "status"),
    ] {
        assert_eq!(book.pay(new.clone(), NOW).expect_err(&new.order_id).field(), field);
    }
}
