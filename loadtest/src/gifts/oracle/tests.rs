//! Injects each kind of error once, to show that the oracle detects it.

use fakes::toss::Entry;
use proto::payment::v1::Balance;

use super::*;

const PREFIX: &str = "night";
const MOMENT_US: i64 = 1_000_000_000;
const ALL_TEN: Progress =
    Progress { reserved: 10, due: 10, arrived: 10, notified_reserved: 10, notified_sent: 10, notified_twice: 0 };

/// Returns ten gifts for midnight, each sent once, a second after it.
fn good() -> Gifts {
    let mut gifts = Gifts::new(PREFIX, 10, 10);
    for number in 0..10 {
        assert_eq!(gifts.ask(true), number);
        gifts.reserve(number, Some(5_000));
        gifts.record(0, &phone("0103", number), RESERVED, "");
    }
    gifts.due_us = Some(MOMENT_US);
    for number in 0..10 {
        message(&mut gifts, number, MOMENT_US + 1_000_000);
        sent(&mut gifts, number, 1_100);
        gifts.record(MOMENT_US + 1_200_000, &phone("0103", number), SENT, "");
    }
    gifts
}

fn phone(begins: &str, number: u64) -> String {
    format!("{begins}{number:07}")
}

fn message(gifts: &mut Gifts, number: u64, at_us: i64) {
    gifts.record(at_us, &phone("0102", number), GIFT, &format!("http://127.0.0.1/g/token-{number}"));
}

fn sent(gifts: &mut Gifts, number: u64, after_ms: i64) {
    gifts.find(number, GiftState::Sent, Some(after_ms));
}

/// Returns the ledgers of the gifts of [`good`].
fn ledgers() -> (ReconcileResponse, Ledger) {
    let payment = |number| Entry {
        payment_key: String::new(),
        order_id: fixtures::id(PREFIX, number),
        status: "DONE".into(),
        captured_won: fixtures::price(number),
        refunded_won: 0,
        refunded_tax_free_won: 0,
    };
    let won: u64 = (0..10).map(fixtures::price).sum();
    let total = Balance { captured_won: won.cast_signed(), delivered_won: won.cast_signed(), ..Balance::default() };
    let theirs = Ledger { captured_won: won, payments: (0..10).map(payment).collect(), ..Ledger::default() };
    (ReconcileResponse { total: Some(total), ..Default::default() }, theirs)
}

impl Gifts {
    fn tally(&mut self) -> Tally {
        let (ours, theirs) = ledgers();
        self.judge(&ours, &theirs)
    }
}

#[test]
fn a_correct_run_has_no_findings() {
    let mut gifts = good();
    assert!((199.0..202.0).contains(&gifts.notified_after.percentiles().max));
    let tally = gifts.tally();
    assert_eq!(tally, Tally { ok: 10, ..Tally::default() });
    assert_eq!((gifts.outstanding(), gifts.unsettled()), (0, Vec::new()));
    assert_eq!((gifts.count(), gifts.progress), (10, ALL_TEN));
    assert_eq!(gifts.drained_s(), (1.0, 1.1));
    assert_eq!((gifts.latency.len(), gifts.lateness.len(), gifts.sent_after.len()), (10, 10, 10));
    assert_eq!(gifts.findings, [""; 0]);
}

#[test]
fn a_doubled_message_is_a_duplicate() {
    let mut gifts = good();
    message(&mut gifts, 3, MOMENT_US + 2_000_000);
    let tally = gifts.tally();
    assert_eq!((tally.ok, tally.duplicates, tally.lost), (9, 1, 0));
    assert!(gifts.findings[0].contains("sent 2 times"), "{:?}", gifts.findings);
    assert_eq!(gifts.lateness.len(), 10, "lateness is that of the first");
}

/// Fails if a gift may arrive both by KakaoTalk and as a text message, which has no template.
#[test]
fn a_message_on_another_channel_is_a_duplicate() {
    let mut gifts = good();
    gifts.record(MOMENT_US + 2_000_000, &phone("0102", 3), "", "http://127.0.0.1/g/token-3");
    assert_eq!(gifts.tally().duplicates, 1);
}

/// Fails if a second, different link goes unnoticed, or a message without a link.
#[test]
fn a_second_link_is_a_duplicate() {
    let mut gifts = good();
    gifts.record(MOMENT_US + 2_000_000, &phone("0102", 3), GIFT, "http://127.0.0.1/g/another");
    assert_eq!(gifts.tally().duplicates, 2, "a second message with a second link");
    let mut gifts = good();
    gifts.ask(true);
    gifts.reserve(10, None);
    gifts.record(MOMENT_US + 1, &phone("0102", 10), GIFT, "");
    sent(&mut gifts, 10, 1);
    assert_eq!((gifts.tally().duplicates, gifts.tally().ok), (1, 10));
}

#[test]
fn a_shared_code_is_a_duplicate() {
    let mut gifts = good();
    gifts.see_code(1, "AAAA");
    gifts.see_code(2, "BBBB");
    gifts.see_code(1, "AAAA");
    assert_eq!(gifts.tally().duplicates, 0);
    gifts.see_code(3, "AAAA");
    assert_eq!(gifts.tally().duplicates, 1);
}

/// Fails if a reserved gift that was not sent goes unnoticed, whichever step is missing.
#[test]
fn a_lost_gift_is_lost() {
    let mut gifts = good();
    // Reserved, and no message.
    assert_eq!(gifts.ask(true), 10);
    gifts.reserve(10, None);
    assert_eq!((gifts.tally().lost, gifts.outstanding(), gifts.unsettled()), (1, 1, vec![10]));
    // The cluster reports it as sent, but no message has arrived.
    sent(&mut gifts, 10, 5);
    assert_eq!((gifts.tally().lost, gifts.outstanding(), gifts.unsettled()), (1, 1, vec![]));
    // The message has arrived, but the cluster has not recorded that.
    assert_eq!(gifts.ask(true), 11);
    gifts.reserve(11, None);
    message(&mut gifts, 11, MOMENT_US + 5);
    gifts.find(11, GiftState::Sending, None);
    assert_eq!((gifts.tally().lost, gifts.tally().ok), (2, 10));
    // The cluster gave up and refunded it.
    gifts.find(11, GiftState::Refunded, None);
    assert_eq!((gifts.tally().lost, gifts.unsettled()), (2, vec![]));
}

#[test]
fn a_failed_reservation_is_neither_lost_nor_ok() {
    let mut gifts = good();
    gifts.ask(true);
    gifts.fail("OVERLOADED");
    let tally = gifts.tally();
    assert_eq!((gifts.count(), gifts.progress.reserved, tally.ok, tally.lost), (11, 10, 10, 0));
    assert_eq!(gifts.errors["OVERLOADED"], 1);
    assert_eq!((gifts.outstanding(), gifts.unsettled()), (0, Vec::new()));
}

/// Fails if a message or a log entry before midnight goes unnoticed.
#[test]
fn sending_before_the_due_time_is_early() {
    let mut gifts = good();
    gifts.ask(true);
    gifts.reserve(10, None);
    message(&mut gifts, 10, MOMENT_US - 1);
    sent(&mut gifts, 10, 0);
    assert_eq!((gifts.tally().early, gifts.tally().ok), (1, 10));
    gifts.ask(true);
    gifts.reserve(11, None);
    message(&mut gifts, 11, MOMENT_US);
    sent(&mut gifts, 11, -1);
    assert_eq!(gifts.tally().early, 2);
    let mut night = Gifts::new(PREFIX, 1, 1);
    night.ask(true);
    night.reserve(0, None);
    message(&mut night, 0, MOMENT_US);
    assert_eq!(night.tally().early, 1, "every message is early until the due time is known");
}

/// Fails if a message for an unknown gift goes unnoticed, or a sent gift that is due later.
#[test]
fn unknown_gifts_and_sent_later_gifts_are_contradictions() {
    let mut gifts = good();
    message(&mut gifts, 4_711, MOMENT_US + 1);
    gifts.find(4_712, GiftState::Sent, None);
    assert_eq!(gifts.tally().contradicted, 2);
    assert_eq!(gifts.ask(false), 10);
    gifts.reserve(10, None);
    gifts.find(10, GiftState::Reserved, None);
    assert_eq!((gifts.tally().ok, gifts.tally().lost, gifts.outstanding()), (11, 0, 0));
    message(&mut gifts, 10, MOMENT_US + 1);
    assert_eq!((gifts.tally().contradicted, gifts.tally().ok), (3, 10));
}

/// Fails if an error of one won in any total goes unnoticed.
#[test]
fn a_difference_of_one_won_is_detected() {
    type Change = fn(&mut Balance, &mut i64, &mut Ledger);
    let changes: [Change; 8] = [
        |total, _, _| total.captured_won += 1,
        |total, _, _| total.held_won += 1,
        |total, _, _| total.in_transit_won -= 1,
        |total, _, _| total.delivered_won -= 1,
        |total, _, _| total.refunded_won += 1,
        |_, difference, _| *difference += 1,
        |_, _, theirs| theirs.captured_won += 1,
        |_, _, theirs| theirs.refunded_won += 1,
    ];
    for (number, change) in changes.into_iter().enumerate() {
        let (mut ours, mut theirs) = ledgers();
        change(ours.total.as_mut().unwrap(), &mut ours.difference_won, &mut theirs);
        let mut gifts = good();
        assert!(gifts.judge(&ours, &theirs).differing_won > 0, "change {number}");
        assert!(gifts.findings[0].contains("the ledgers differ"), "change {number}: {:?}", gifts.findings);
    }
}

/// Fails if a duplicate or unrelated notification counts as a first one.
#[test]
fn duplicate_notifications_are_counted_separately() {
    let mut gifts = good();
    gifts.record(MOMENT_US, &phone("0103", 3), SENT, "");
    gifts.record(MOMENT_US, &phone("0103", 3), "received", "");
    assert_eq!(gifts.progress, Progress { notified_twice: 1, ..ALL_TEN });
    gifts.record(MOMENT_US, &phone("0103", 3), "received", "");
    assert_eq!(gifts.progress, Progress { notified_twice: 2, ..ALL_TEN });
}
