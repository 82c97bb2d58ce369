//! The golden bytes of every key, record, payload, command and answer. `tests/support/golden/src/lib.rs` explains
//! golden files.

use business::Refusal;
use bytes::Bytes;
use commerce_rules::gift::prepared::{BeginFirstTurn, PreparedGift};
use commerce_rules::gift::{
    Accept, BeginSend, Cancel, Edit, Event, Expire, Gift, Party, Redeem, Remind, ResolveSend, SendAttempt, SendLater,
    SendProgress, SendTurn, SendUnknown, SendWork, Transfer,
};
use commerce_rules::ledger::{Account, Movement};
use commerce_rules::notification::{MaskedAddress, Notice, Notification, NotificationReport};
use commerce_rules::payment::{
    PayWork, Payment, RefundOutcome, RefundWork, ResolvePayment, ResolveRefund, RetryRefund,
};
use commerce_rules::product::{Product, PutProduct};
use commerce_rules::shop::{
    AddTerminal, AttemptDecision, CountAttempt, CountedAttempt, ForgetAttempt, PutShop, RevokeTerminal, Shop, Terminal,
    UnlockTerminal,
};
use commerce_rules::{Command, CommandKind, Reply, keys, triggers};
use golden::Golden;
use scheduler::command::LocalTime;
use scheduler::lane::Generation;
use scheduler::time::Timestamp;

use crate::common::{message, record};
use crate::world::{
    coffee, draw, request, reserve, resolve, resolve_refund, retry_refund, sender, settle, settle_refund, taken,
};

fn local() -> Option<LocalTime> {
    let (date_time, zone, tzdb) = ("2027-02-14T00:00:00".into(), "Asia/Seoul".into(), "2026a".into());
    Some(LocalTime { date_time, zone, policy: 2, tzdb_version: tzdb })
}

fn attempt(channel: i32) -> SendAttempt {
    SendAttempt { channel, at: 11, provider_id: "m-1".into(), error: "no".into(), is_account_error: false }
}

fn party() -> Option<Party> {
    Some(Party { kakao: "k-1".into(), ..sender() })
}

fn product() -> Option<Product> {
    Some(Product { image_url: "https://example.com/a.png".into(), code_form: 1, ..coffee() })
}

fn gift() -> Gift {
    Gift {
        id: "g-1".into(),
        sender: party(),
        recipient: party(),
        message: "축하해".into(),
        product: product(),
        send_at: 1,
        send_at_local: local(),
        state: 4,
        secrets: Some(draw(3)),
        send_progress: Some(SendProgress {
            retry_round: 2,
            attempt_in_flight: Some(attempt(1)),
            rejected_attempts: vec![attempt(2)],
            attempt_accepted_by_provider: Some(attempt(3)),
            failed_rounds: 1,
            outage_since: 12,
            // The other fields are newer than the golden file.
            ..SendProgress::default()
        }),
        expires_at: 2,
        remind_at: vec![3, 4],
        transferred: true,
        events: vec![Event { at: 5, state: 1, description: "reserved".into(), log_index: 6 }],
        recent_requests: vec![Bytes::from(vec![5; 17])],
        version: 7,
        created_generation: 8,
        created_at: 9,
        reservation_fingerprint: 10,
        send_trigger_id: "s".into(),
        reminder_or_expiry_trigger_id: "c".into(),
        trouble: "t".into(),
        holder_number: 2,
        shop: "shop-1".into(),
        needs_review: true,
        next_reminder_index: 1,
        is_cancel_requested: false,
        has_failed_without_capture: false,
        is_link_undelivered: false,
        sender_erased: false,
        recipient_erased: false,
        former_recipient_erased: false,
        restored_while_due_at: 0,
        restore_marks: None,
        recent_resend_times: Vec::new(),
        has_link_arrived: false,
        redemption: None,
        transferred_by: String::new(),
    }
}

fn payment() -> Payment {
    Payment {
        id: "g-1".into(),
        provider: "toss".into(),
        payment_key: "k".into(),
        order_id: "g-1".into(),
        amount_won: 4_500,
        state: 2,
        captured_won: 4_501,
        captured_at: 1,
        method: "CARD".into(),
        refund: 3,
        refunded_at: 2,
        error: "e".into(),
        status_query_count: 3,
        created_generation: 4,
        confirm_or_query_trigger_id: "q".into(),
        // These fields are newer than the golden file.
        refund_reason: String::new(),
        may_still_be_captured: false,
        ..Default::default()
    }
}

fn keys_of_every_table(golden: &mut Golden) {
    let (time, made) = (Timestamp::from_millis(0x0001_8f00_1234_5678), Generation::new(0x0a_bcde, 0x123));
    for (name, today) in [
        ("product", keys::product("shop", "coffee")),
        ("gift", keys::gift("shop", "g-1")),
        ("gift-of-sender", keys::gift_sender_index("shop", "kim", made)),
        ("link", keys::gift_link_index("shop", &[7; 32])),
        ("code", keys::gift_code_index("shop", &[8; 32])),
        ("payment", keys::payment("shop", "g-1")),
        ("journal", keys::ledger_journal("shop", time, made, 2)),
        ("day", keys::ledger_day_total("shop", 20_863, Account::Held as u8)),
        ("attention", keys::gift_needing_review("shop", "g-1")),
        ("notifications", keys::notifications("shop", "g-1")),
        ("shop", keys::shop("shop", "jongno")),
        ("terminal", keys::terminal("shop", "jongno", "till-1")),
    ] {
        golden.assert_matches_and_read(&format!("key-{name}"), &today);
    }
    golden.assert_matches_and_read("trigger-id-of-shop", triggers::shop_alert_id("jongno", 4_097).as_bytes());
    golden.assert_matches_and_read("trigger-id", triggers::id("g-1", triggers::Purpose::Send, 4_097).as_bytes());
}

fn commands_about_shops() -> [(&'static str, CommandKind); 7] {
    let (shop, terminal, number) = ("jongno".to_owned(), "till-1".to_owned(), 4_097);
    let (secret, code, request) = (Bytes::from(vec![3; 16]), Bytes::from(vec![2; 32]), request(7));
    let redeem = Redeem {
        code_hash: code.clone(),
        request_id: request.clone(),
        shop: shop.clone(),
        terminal: terminal.clone(),
        shop_key: None,
    };
    let add = AddTerminal {
        shop: shop.clone(),
        terminal: terminal.clone(),
        secret_hash: secret.clone(),
        request_id: request.clone(),
    };
    [
        ("redeem-at-terminal", CommandKind::Redeem(redeem)),
        ("put-shop", CommandKind::PutShop(PutShop { id: shop.clone(), name: "종로점".into(), expected_version: 2 })),
        ("add-terminal", CommandKind::AddTerminal(add)),
        (
            "revoke-terminal",
            CommandKind::RevokeTerminal(RevokeTerminal { shop: shop.clone(), terminal: terminal.clone() }),
        ),
        (
            "count",
            CommandKind::CountTerminalAttempt(CountAttempt {
                shop: shop.clone(),
                terminal: terminal.clone(),
                secret_hash: secret,
                code_hash: code,
                request_id: request,
            }),
        ),
        (
            "forget",
            CommandKind::ForgetTerminalAttempt(ForgetAttempt {
                shop: shop.clone(),
                terminal: terminal.clone(),
                attempt_number: number,
            }),
        ),
        ("unlock", CommandKind::UnlockTerminal(UnlockTerminal { shop, terminal })),
    ]
}

fn commands_of_operators() -> [(&'static str, CommandKind); 3] {
    let request = request(7);
    let resolve = ResolvePayment { request_id: request.clone(), ..resolve("g-1", true, 4_501) };
    let resolve_refund = ResolveRefund { request_id: request.clone(), ..resolve_refund("g-1") };
    [
        ("resolve-payment", CommandKind::ResolvePayment(resolve)),
        ("resolve-refund", CommandKind::ResolveRefund(resolve_refund)),
        ("retry-refund", CommandKind::RetryRefund(RetryRefund { request_id: request, ..retry_refund("g-1") })),
    ]
}

fn commands_of_every_kind(golden: &mut Golden) {
    let (id, request) = ("g-1".to_owned(), request(7));
    let (link, code) = (Bytes::from(vec![1; 32]), Bytes::from(vec![2; 32]));
    let later = |turn| {
        let (gift, error) = ("g-1".to_owned(), "e".to_owned());
        SendLater { gift, round: 2, error, outage: true, after_ms: 5, turn }
    };
    let unknown = |turn| SendUnknown { gift: "g-1".into(), round: 2, error: "e".into(), turn };
    let kinds = [
        ("put-product", CommandKind::PutProduct(PutProduct { product: product(), expected_version: 2 })),
        (
            "reserve",
            CommandKind::Reserve(commerce_rules::gift::Reserve { send_at_local: local(), ..reserve("g-1", 5) }),
        ),
        ("settle", settle("g-1", commerce_rules::payment::Outcome::Unknown, 4_500)),
        ("settle-refund", settle_refund("g-1", RefundOutcome::Refused)),
        (
            "edit",
            CommandKind::Edit(Edit {
                gift_id: id.clone(),
                request_id: request.clone(),
                expected_version: 3,
                recipient: party(),
                message: Some(String::new()),
                send_at: 4,
                send_at_local: local(),
                expected_sender_id: "kim".into(),
                secrets: None,
                request_checksum: 0,
            }),
        ),
        (
            "edit-address",
            CommandKind::Edit(Edit {
                gift_id: id.clone(),
                recipient: party(),
                secrets: Some(draw(3)),
                ..Edit::default()
            }),
        ),
        (
            "cancel",
            CommandKind::Cancel(Cancel {
                gift_id: id.clone(),
                request_id: request.clone(),
                expected_version: 3,
                expected_sender_id: "kim".into(),
                by_seller: false,
            }),
        ),
        (
            "begin-send",
            CommandKind::BeginSend(BeginSend {
                gift_id: id.clone(),
                round: 2,
                rejected: vec![attempt(1)],
                secrets: Some(draw(3)),
                expires_at: 9,
                remind_at: vec![7, 8],
                ..BeginSend::default()
            }),
        ),
        (
            "begin-send-again",
            CommandKind::BeginSend(BeginSend { gift_id: id.clone(), turn: 3, ..BeginSend::default() }),
        ),
        ("sent", taken("g-1", 2, 3)),
        ("send-later", CommandKind::SendLater(later(0))),
        ("send-later-of-turn", CommandKind::SendLater(later(3))),
        ("send-unknown", CommandKind::SendUnknown(unknown(0))),
        ("send-unknown-of-turn", CommandKind::SendUnknown(unknown(3))),
        (
            "resolve-send",
            CommandKind::ResolveSend(ResolveSend {
                gift: id.clone(),
                check_result: 2,
                provider_id: "m".into(),
                reported_by: "lee".into(),
                ..Default::default()
            }),
        ),
        ("accept", CommandKind::Accept(Accept { link_hash: link.clone(), request_id: request.clone() })),
        (
            "transfer",
            CommandKind::Transfer(Transfer {
                link_hash: link,
                request_id: request.clone(),
                to: party(),
                secrets: Some(draw(4)),
            }),
        ),
        (
            "redeem",
            CommandKind::Redeem(Redeem {
                code_hash: code,
                request_id: request,
                shop: "shop-1".into(),
                ..Redeem::default()
            }),
        ),
        ("remind", CommandKind::Remind(Remind { gift_id: id.clone(), reminder_index: 1 })),
        ("expire", CommandKind::Expire(Expire { gift_id: id.clone() })),
        (
            "told",
            CommandKind::ReportNotification(NotificationReport {
                gift: id,
                trigger_number: 4_097,
                channel: 2,
                provider_id: "m-1".into(),
                is_obsolete: true,
            }),
        ),
    ];
    let others = commands_about_shops().into_iter().chain(commands_of_operators());
    for (name, kind) in kinds.into_iter().chain(others) {
        message(golden, &format!("command-{name}"), Command { kind: Some(kind) });
    }
}

/// Fails if a field of any key, record or command changes its position, number or width.
#[test]
fn golden_bytes_survive_a_round_trip() {
    let mut golden = Golden::of(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden"));
    keys_of_every_table(&mut golden);
    commands_of_every_kind(&mut golden);
    record(&mut golden, "gift", gift());
    record(&mut golden, "payment", payment());
    record(&mut golden, "payment-refunded", Payment { refund_reason: "not used".into(), ..payment() });
    record(&mut golden, "product", product().expect("one"));
    record(&mut golden, "movement", Movement { payment_id: "g-1".into(), from: 1, to: 2, won: 4_500 });
    let work = SendWork { gift: "g-1".into(), round: 2, ..SendWork::default() };
    message(&mut golden, "send-work", work.clone());
    message(&mut golden, "send-work-taken", SendWork { channel: 2, provider_id: "m-1".into(), ..work });
    let (payment_key, idempotency_key) = ("k".to_owned(), "i".to_owned());
    let (id, provider) = ("g-1".to_owned(), "toss".to_owned());
    let work = PayWork {
        payment: id.clone(),
        provider: provider.clone(),
        payment_key: payment_key.clone(),
        order_id: id.clone(),
        amount_won: 4_500,
        idempotency_key: idempotency_key.clone(),
    };
    message(&mut golden, "pay-work", work);
    let reason = "not used".to_owned();
    let work = RefundWork {
        payment: id.clone(),
        provider,
        payment_key,
        amount_won: 4_500,
        reason,
        idempotency_key,
        ..Default::default()
    };
    message(&mut golden, "refund-work", work);
    let notice = Notice {
        gift: id,
        news: 7,
        to: party(),
        channels: vec![4, 1],
        product: "coffee".into(),
        brand: "Bell".into(),
        price_won: 4_500,
        sender_name: "Kim".into(),
        recipient_name: "민지".into(),
        send_at: 1,
        expires_at: 2,
        reason: "r".into(),
        ..Notice::default()
    };
    message(&mut golden, "notice", notice);
    let (shop, terminal) = ("jongno".to_owned(), "till-1".to_owned());
    let notice = Notice { news: 11, shop: shop.clone(), terminal, until: 3, channels: vec![5], ..Notice::default() };
    message(&mut golden, "notice-of-shop", notice);
    let terminal = Terminal {
        shop: shop.clone(),
        id: "till-1".into(),
        secret_hash: Bytes::from(vec![3; 16]),
        added_at: 1,
        revoked_at: 2,
        request_id: request(7),
        counted_attempts: vec![CountedAttempt {
            number: 4_097,
            at: 3,
            request_id: request(8),
            code_hash: Bytes::from(vec![2; 32]),
        }],
        alert_trigger_id: "a".into(),
    };
    record(&mut golden, "terminal", terminal.clone());
    let shop = Shop { id: shop, name: "종로점".into(), version: 2, terminal_count: 3 };
    record(&mut golden, "shop", shop.clone());
    let verdict = Some(AttemptDecision { kind: 1, attempt_number: 4_097, locks_terminal: true });
    let reply = Reply { shop: Some(shop), terminal: Some(terminal), terminal_decision: verdict, ..Reply::default() };
    message(&mut golden, "reply-of-shop", reply);
    let notification = Notification {
        trigger_number: 4_097,
        news: 7,
        created_at: 1,
        to: "김***".into(),
        addresses: vec![MaskedAddress { channel: 2, address: "***78".into() }],
        status: 1,
        ended_at: 2,
        channel: 2,
        provider_id: "m-1".into(),
        // These fields are newer than the golden file.
        holder_number: 0,
        is_reported_undelivered: false,
        postponed_until: 0,
    };
    record(&mut golden, "notification", notification.clone());
    record(
        &mut golden,
        "notification-undelivered",
        Notification { holder_number: 2, is_reported_undelivered: true, ..notification },
    );
    record(&mut golden, "gift-untold", Gift { is_link_undelivered: true, ..gift() });
    let (field, expected) = ("f".to_owned(), "x".to_owned());
    message(
        &mut golden,
        "refusal",
        Refusal { reason: 4, field, expected, state: 3, target_state: 9, current_version: 7, ..Refusal::default() },
    );
    message(
        &mut golden,
        "refusal-locked",
        Refusal::terminal_locked(Timestamp::from_millis(9), Timestamp::from_millis(4)),
    );
    message(&mut golden, "refusal-of-payment", Refusal::no_review_needed("refund", "DONE", "REQUESTED"));
    let turn = SendTurn { channel: 2, resumed: true, begun_at: 3, over: true, gift: None, number: 0, later: false };
    message(&mut golden, "turn-numbered", SendTurn { number: 3, ..turn.clone() });
    message(&mut golden, "turn-later", SendTurn { number: 3, later: true, ..SendTurn::default() });
    message(&mut golden, "attempt-of-account", SendAttempt { is_account_error: true, ..attempt(2) });
    let outcome = commerce_rules::payment::Outcome::Captured.into();
    let settle = commerce_rules::payment::SettlePayment {
        outcome,
        refundable_until: 9,
        ..commerce_rules::payment::SettlePayment::default()
    };
    message(&mut golden, "settle-refundable", settle);
    message(&mut golden, "sending-numbered", SendProgress { retry_round: 2, turn_count: 3, ..SendProgress::default() });
    let (nonce, channels) = (0x0102_0304_0506_0708, vec![1]);
    message(
        &mut golden,
        "sending-with-nonce",
        SendProgress { newest_turn_nonce: nonce, was_newest_turn_resumed: true, ..SendProgress::default() },
    );
    message(
        &mut golden,
        "sending-with-first-nonce",
        SendProgress { resumed_attempt_nonce: nonce, ..SendProgress::default() },
    );
    message(
        &mut golden,
        "resolve-send-with-nonce",
        ResolveSend { nonce, is_account_error: true, ..ResolveSend::default() },
    );
    let begin = BeginSend { without_provider: channels.clone(), nonce, ..BeginSend::default() };
    message(&mut golden, "begin-send-with-nonce", begin);
    let begin = BeginFirstTurn { skipped_channels: channels.clone(), channel: 2, nonce, ..BeginFirstTurn::default() };
    message(&mut golden, "begin-prepared-with-nonce", begin);
    message(
        &mut golden,
        "prepared-with-nonce",
        PreparedGift { skipped_channels: channels, first_turn_nonce: nonce, ..PreparedGift::default() },
    );
    let turn = Some(turn);
    let (gift, payment) = (Some(gift()), Some(payment()));
    let reply = Reply {
        product: product(),
        gift,
        payment,
        replayed: true,
        turn,
        log_index: 8,
        decided_at_ms: 9,
        ..Reply::default()
    };
    message(&mut golden, "reply", reply);
    golden.assert_all_files_used();
}
