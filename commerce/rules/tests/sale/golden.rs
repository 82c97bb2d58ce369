//! The golden bytes of every key, record, command and answer of sales.

use business::{BusinessCommand, Detail, Refusal};
use bytes::Bytes;
use commerce_rules::payment::PaymentAuthorization;
use commerce_rules::sale::{
    Answer, CancelOrder, CloseSale, Command, CommandKind, Event, ExpireOrder, Item, ItemCounts, ItemWithCounts,
    OpenSale, Order, PayOrder, PlaceOrder, PutSale, RejectionCount, ReturnVoucher, Sale, SaleBusiness, TallyOfItem,
    UnloggedOrderTally, UseVoucher, Voucher, VoucherUse,
};
use commerce_rules::secret::HashedAndEncryptedSecret;
use commerce_rules::{CommandKind as Asked, Reply, keys};
use golden::Golden;
use prost::Message;
use scheduler::command::LocalTime;
use scheduler::lane::Generation;
use scheduler::time::Timestamp;

use crate::common::{message, record};

fn local() -> Option<LocalTime> {
    let (date_time, zone, tzdb) = ("2027-03-01T12:00:00".into(), "Asia/Seoul".into(), "2026a".into());
    Some(LocalTime { date_time, zone, policy: 1, tzdb_version: tzdb })
}

fn secret() -> HashedAndEncryptedSecret {
    HashedAndEncryptedSecret { hash: Bytes::from(vec![1; 16]), ciphertext: Bytes::from(vec![2; 40]) }
}

fn sale() -> Sale {
    let id = "spring".into();
    Sale {
        id,
        opens_at: 1,
        opens_at_local: local(),
        closes_at: 2,
        closes_at_local: local(),
        version: 3,
        ..Default::default()
    }
}

fn item() -> Item {
    let (id, name) = ("coupon".into(), "봄 쿠폰".into());
    Item {
        id,
        name,
        stock: 100,
        user_limit: 2,
        on_sale: true,
        valid_days: 30,
        valid_until: 4,
        valid_until_local: local(),
        ..Item::default()
    }
}

fn counts() -> ItemCounts {
    ItemCounts {
        sold_units: 1,
        orders_placed: 2,
        duplicate_requests: 3,
        refused: vec![RejectionCount { reason: "SOLD_OUT".into(), count: 4 }],
        ..ItemCounts::default()
    }
}

fn order() -> Order {
    let used = VoucherUse {
        request_id: Bytes::from(vec![3; 16]),
        at: 6,
        log_index: 7,
        shop: "종로점".into(),
        returned_at: 8,
        ..Default::default()
    };
    Order {
        id: "order-1".into(),
        sale: "spring".into(),
        item: "coupon".into(),
        user: "kim".into(),
        units: 1,
        state: 1,
        placed_at: 2,
        log_index: 3,
        number: 4,
        vouchers: vec![Voucher {
            code: Some(secret()),
            expires_at: 5,
            newest_uses: vec![used],
            revoked_at: 0,
            ..Default::default()
        }],
        created_generation: 9,
        ..Order::default()
    }
}

/// Fails if a field of any key, record or command changes its position, number or width.
#[test]
fn golden_bytes_survive_a_round_trip() {
    let mut golden = Golden::of(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/sale"));
    for (name, today) in [
        ("sale", keys::sale("shop", "spring")),
        ("item", keys::item_of_sale("shop", "spring", "coupon")),
        ("counts", keys::item_counts("shop", "spring", "coupon")),
        ("order", keys::order("shop", "spring", "order-1")),
        ("buyer", keys::buyer_units("shop", "spring", "coupon", "kim")),
        ("order-of-user", keys::user_order_index("shop", "kim", Generation::new(0x0a_bcde, 0x123))),
        ("voucher", keys::voucher_of_code("shop", &[7; 16])),
        ("unpaid", keys::unpaid_order("shop", "spring", "coupon", Timestamp::from_millis(0x0102_0304), "order-1")),
        ("order-attention", keys::order_needing_review("shop", "spring", "order-1")),
    ] {
        golden.assert_matches_and_read(&format!("key-{name}"), &today);
    }
    record(&mut golden, "sale", sale());
    record(&mut golden, "item", item());
    record(&mut golden, "counts", counts());
    record(&mut golden, "order", order());
    let priced = Item { price_won: 4_500, pay_within: 300_000, topic: "orders".into(), ..item() };
    record(&mut golden, "item-with-price", priced);
    record(
        &mut golden,
        "counts-with-price",
        ItemCounts { held_units: 5, pending_orders: 6, failed_orders: 7, cancelled_orders: 8, ..counts() },
    );
    let event = Event { at: 12, state: 2, what: "placed, to be paid".into(), log_index: 3 };
    let paid = Order {
        state: 4,
        vouchers: vec![Voucher { revoked_at: 11, ..order().vouchers.remove(0) }],
        price_won: 4_500,
        expires_at: 12,
        payment_started_at: 13,
        version: 14,
        events: vec![event],
        attention: true,
        recent_requests: vec![Bytes::from(vec![4; 33])],
        ..order()
    };
    record(&mut golden, "order-with-price", paid);
    let (spring, request, code) = ("spring".to_owned(), Bytes::from(vec![3; 16]), Bytes::from(vec![1; 16]));
    let place = PlaceOrder {
        sale: spring.clone(),
        id: "order-1".into(),
        item: "coupon".into(),
        user: "kim".into(),
        units: 1,
        codes: vec![secret()],
        ..Default::default()
    };
    let refused = vec![RejectionCount { reason: "SOLD_OUT".into(), count: 4 }];
    let tally = TallyOfItem { item: "coupon".into(), duplicate_requests: 3, refused };
    for (name, kind) in [
        (
            "put",
            CommandKind::Put(PutSale {
                sale: Some(sale()),
                items: vec![item()],
                expected_version: 2,
                create_only: false,
            }),
        ),
        ("open", CommandKind::Open(OpenSale { sale: spring.clone(), closes_at: 2, closes_at_local: local() })),
        ("close", CommandKind::Close(CloseSale { sale: spring.clone() })),
        ("place-order", CommandKind::PlaceOrder(place)),
        (
            "pay-order",
            CommandKind::PayOrder(PayOrder {
                sale: spring.clone(),
                order: "order-1".into(),
                payment: Some(PaymentAuthorization {
                    provider: "toss".into(),
                    payment_key: "key".into(),
                    order_id: "spring-order-1-6".into(),
                    amount_won: 4_500,
                }),
                codes: vec![secret()],
            }),
        ),
        (
            "cancel-order",
            CommandKind::CancelOrder(CancelOrder {
                sale: spring.clone(),
                order: "order-1".into(),
                ..Default::default()
            }),
        ),
        ("end-order", CommandKind::ExpireOrder(ExpireOrder { sale: spring.clone(), order: "order-1".into() })),
        (
            "tally",
            CommandKind::UnloggedOrderTally(UnloggedOrderTally {
                sale: spring,
                term: 5,
                number: 6,
                items: vec![tally],
                ..Default::default()
            }),
        ),
        (
            "use-voucher",
            CommandKind::UseVoucher(UseVoucher {
                code_hash: code.clone(),
                request_id: request.clone(),
                shop: "s".into(),
                ..Default::default()
            }),
        ),
        (
            "return-voucher",
            CommandKind::ReturnVoucher(ReturnVoucher {
                code_hash: code,
                use_request_id: request,
                ..Default::default()
            }),
        ),
    ] {
        // Wrap the command as the log stores it.
        let own = BusinessCommand::wrap::<SaleBusiness>(&Command { kind: Some(kind) });
        message(&mut golden, &format!("command-{name}"), commerce_rules::Command { kind: Some(Asked::Business(own)) });
    }
    let items = vec![ItemWithCounts { item: Some(item()), counts: Some(counts()), taken_by_other_price_classes: 0 }];
    let answer = Answer {
        sale: Some(sale()),
        items,
        order: Some(order()),
        voucher_index: 1,
        item: Some(item()),
        ..Default::default()
    };
    message(&mut golden, "answer", answer.clone());
    message(&mut golden, "reply", Reply { business_answer: answer.encode_to_vec().into(), ..Reply::default() });
    let details = [Detail::text("free", 0), Detail::timestamp("opensAt", 9)];
    message(&mut golden, "refusal", Refusal::from_public_reason("SOLD_OUT", "none is left", details));
    tickets(&mut golden);
    money(&mut golden);
    shows_and_history(&mut golden);
    leavers(&mut golden);
    reissues(&mut golden);
    golden.assert_all_files_used();
}

fn tickets(golden: &mut Golden) {
    use commerce_rules::sale::{
        ChangePlaceInLine, ExpireOffers, GiftCardTerms, Housekeeping, LineCounters, LineSettings, Place, Queue,
        RefundStep, RefundTerms, Seat, SeatBlock,
    };
    golden.assert_matches_and_read("key-seat", &keys::seat("shop", "spring", "show", "A-1-2"));
    golden.assert_matches_and_read("key-line", &keys::line_counters("shop", "spring"));
    golden.assert_matches_and_read("key-place", &keys::place_in_line("shop", "spring", "kim"));
    let line = Some(LineSettings {
        opens_at: 1,
        opens_at_local: local(),
        active_max: 2,
        active_for_ms: 3,
        waiting_max: 4,
        ..Default::default()
    });
    record(golden, "sale-with-line", Sale { line, keep_days: 5, housekeeping_trigger_id: "t".into(), ..sale() });
    let (steps, card) = (
        vec![RefundStep { days_before: 1, percent: 2 }],
        Some(GiftCardTerms { full_within_days: 3, spent_percent: 4, expired_percent: 5 }),
    );
    let terms = Some(RefundTerms {
        starts_at: 6,
        refund_steps: steps.clone(),
        gift_card: card.clone(),
        gift_card_value_won: 7,
        ..RefundTerms::default()
    });
    let seats = vec![SeatBlock { section: "A".into(), rows: 1, seats_per_row: 2, first_row: 3 }];
    record(
        golden,
        "item-with-seats",
        Item { seats, starts_at: 6, starts_at_local: local(), refund_steps: steps, gift_card: card, ..item() },
    );
    let vouchers = vec![Voucher {
        value_won: 1,
        spent_won: 2,
        newest_uses: vec![VoucherUse { amount_won: 3, ..VoucherUse::default() }],
        ..Voucher::default()
    }];
    let seats = || vec!["A-1-2".to_owned()];
    record(
        golden,
        "order-with-seats",
        Order { seats: seats(), given_by: "park".into(), refund_terms: terms, refund_won: 8, vouchers, ..order() },
    );
    record(golden, "seat", Seat { order: "order-1".into(), free_at: 1, sold: true, item: String::new() });
    let queue = |issued| Queue {
        last_number: issued,
        last_offered_or_skipped: 3,
        old_offers_up_to: 4,
        expired_up_to: 5,
        old_offers: 6,
        new_offers: 7,
        leavers_to_skip: 0,
    };
    let line = LineCounters {
        priority_queue: queue(1),
        normal_queue: queue(2),
        active_count: 3,
        entered_total: 4,
        offer_expiry_at: 5,
        last_end_minute: 6,
        ends_in_minute: 7,
        ends_in_previous_minute: 8,
    };
    let place = Place {
        user: "kim".into(),
        state: 2,
        priority: true,
        number: 3,
        created_generation: 4,
        ends_at: 5,
        is_extended_by_order: true,
        expiry_trigger_id: "t".into(),
        ..Place::default()
    };
    message(golden, "answer-with-place", Answer { line_counters: Some(line), place: Some(place), ..Answer::default() });
    let cancel = CancelOrder {
        units: 2,
        seats: seats(),
        voucher_numbers: vec![3],
        in_full: true,
        request_id: Bytes::from(vec![4; 16]),
        ..Default::default()
    };
    for (name, kind) in [
        (
            "move",
            CommandKind::ChangePlaceInLine(ChangePlaceInLine {
                sale: "s".into(),
                user: "kim".into(),
                action: 2,
                created_generation: 3,
                priority: true,
            }),
        ),
        ("end-offers", CommandKind::ExpireOffers(ExpireOffers { sale: "s".into() })),
        (
            "tend",
            CommandKind::Housekeeping(Housekeeping {
                sale: "s".into(),
                sale_version: 1,
                after_user: "u".into(),
                after_order: "o".into(),
            }),
        ),
        (
            "place-seats",
            CommandKind::PlaceOrder(PlaceOrder { seats: seats(), given_by: "park".into(), ..Default::default() }),
        ),
        ("cancel-part", CommandKind::CancelOrder(cancel)),
        ("spend", CommandKind::UseVoucher(UseVoucher { amount_won: 1, ..Default::default() })),
    ] {
        message(golden, &format!("command-{name}"), Command { kind: Some(kind) });
    }
}

fn money(golden: &mut Golden) {
    use commerce_rules::payment::{Payment, RefundWork, SettleRefund};
    use commerce_rules::wallet::{self, Movement, Wallet, WalletBusiness};
    golden.assert_matches_and_read("key-order-unknown", &keys::order_with_unknown_payment("shop", "spring", "order-1"));
    golden.assert_matches_and_read("key-payment-outcomes", &keys::payment_outcome_counter("shop", "toss", "captured"));
    golden.assert_matches_and_read("key-wallet", &keys::wallet("shop", "kim"));
    golden.assert_matches_and_read("key-wallet-movement", &keys::wallet_idempotency_record("shop", "kim", "1 0 a"));
    golden.assert_matches_and_read("key-wallet-total", &keys::wallet_total("shop"));
    record(golden, "counts-with-payments", ItemCounts { paying: 1, declined: 2, ..counts() });
    record(
        golden,
        "payment-in-parts",
        Payment {
            partial_refund_number: 1,
            partial_refund_won: 2,
            partially_refunded_won: 3,
            queued_refund_won: 4,
            ..Default::default()
        },
    );
    message(golden, "refund-part", RefundWork { part: 1, balance_won: 2, ..Default::default() });
    let limited = Payment { whole_refund_only: true, refundable_until: 1, ..Default::default() };
    record(golden, "payment-with-refund-limits", limited);
    message(
        golden,
        "settle-whole-only",
        commerce_rules::payment::SettlePayment { whole_refund_only: true, ..Default::default() },
    );
    let repeated = Payment { is_confirmation_repeated: true, refunded_manually: true, ..Default::default() };
    record(golden, "payment-confirmed-again", repeated);
    let partial_refunds = vec![commerce_rules::payment::CompletedRefund { at: 1, won: 2 }];
    record(golden, "payment-with-partial-refunds", Payment { partial_refunds, ..Default::default() });
    message(
        golden,
        "settle-uncaptured",
        commerce_rules::payment::SettlePayment { awaits_capture: true, ..Default::default() },
    );
    message(golden, "settle-part", SettleRefund { part: 1, ..Default::default() });
    let movement = Movement {
        kind: 2,
        reference: "r".into(),
        won: 3,
        is_rejected_for_low_balance: true,
        balance_won: 4,
        at: 5,
        log_index: 6,
        refunded_won: 7,
    };
    let wallet = Wallet { user: "kim".into(), balance_won: 1, recent_movements: vec![movement.clone()] };
    message(golden, "answer-with-wallet", wallet::Answer { wallet, movement });
    let command = wallet::Command {
        kind: 3,
        user: "kim".into(),
        deduplication_id: "a".into(),
        refund_number: 1,
        reference: "r".into(),
        won: 2,
    };
    message(golden, "command-wallet", BusinessCommand::wrap::<WalletBusiness>(&command));
}

fn shows_and_history(golden: &mut Golden) {
    use commerce_rules::sale::{CancelTerms, DecideOrder, ExtendVoucher, RefundOrder, RefundTerms, Seat, ShopApiKey};
    golden.assert_matches_and_read("key-request", &keys::idempotency_record("shop", "spring=order-1", &[7; 16]));
    golden.assert_matches_and_read("key-voucher-use", &keys::archived_voucher_use("shop", "spring=order-1", 1, 2));
    golden.assert_matches_and_read(
        "key-voucher-request",
        &keys::voucher_use_request_id("shop", "spring=order-1", 1, &[7; 16]),
    );
    record(golden, "sale-with-title", Sale { title: "t".into(), ..sale() });
    let cancel = Some(CancelTerms { free_days: Some(0), fee_won: 1, not_cancellable: true });
    let (show, providers, approval_topic) = ("s".to_owned(), vec!["wallet".into()], "a".into());
    let terms = Some(RefundTerms { cancel_terms: cancel.clone(), ..RefundTerms::default() });
    let of_show = Item {
        show,
        providers,
        approval_topic,
        approve_within: 2,
        cancel_terms: cancel,
        ticket_dates_ever_changed: true,
        ..item()
    };
    record(golden, "item-of-show", of_show);
    let former = commerce_rules::sale::FormerDates {
        replaced_by_version: 1,
        last_order_number: 2,
        starts_at: 3,
        fixed_expiry: 4,
        valid_days: 5,
        ..Default::default()
    };
    record(golden, "item-with-former-dates", Item { former_dates: vec![former], ..Item::default() });
    let mistake =
        commerce_rules::sale::FormerDates { replaced_at: 1, last_order_before_mistake: 2, ..Default::default() };
    message(golden, "former-dates-of-mistake", mistake);
    message(
        golden,
        "tally-of-sold-out-sale",
        UnloggedOrderTally { closed_as_sold_out: 1, ..UnloggedOrderTally::default() },
    );
    message(golden, "terms-with-latest-start", RefundTerms { latest_show_start: 1, ..RefundTerms::default() });
    record(golden, "counts-with-uses", ItemCounts { rejected: 1, used_vouchers: 2, spent_won: 3, ..counts() });
    record(golden, "seat-of-show", Seat { item: "i".into(), ..Seat::default() });
    let uses = vec![VoucherUse { key_id: "k".into(), ..VoucherUse::default() }];
    let vouchers = vec![Voucher {
        newest_uses: uses,
        refunded_won: 1,
        archived_use_count: 2,
        expiry_set_by_operator: 3,
        are_uses_in_item_counts: true,
        ..Voucher::default()
    }];
    let (show, rejection) = ("s".into(), "r".into());
    let approval_trigger = "t".into();
    let of_show = Order {
        show,
        awaits_approval: true,
        rejection_reason: rejection,
        approval_trigger_id: approval_trigger,
        refund_terms: terms,
        vouchers,
        ..order()
    };
    record(golden, "order-of-show", of_show);
    let items = vec![ItemWithCounts { taken_by_other_price_classes: 1, ..ItemWithCounts::default() }];
    message(golden, "answer-with-unknown-use", Answer { items, is_use_unknown: true, ..Answer::default() });
    let key = || Some(ShopApiKey { id: "k".into(), bound_shop: "s".into() });
    let text = |text: &str| text.to_owned();
    let request = Bytes::from(vec![3; 16]);
    for (name, kind) in [
        ("create", CommandKind::Put(PutSale { create_only: true, ..Default::default() })),
        (
            "cancel-expecting",
            CommandKind::CancelOrder(CancelOrder { expected_refund_won: Some(0), ..Default::default() }),
        ),
        (
            "use-at-gate",
            CommandKind::UseVoucher(UseVoucher {
                api_key_id: text("k"),
                shop_key: key(),
                expected_sale_id: text("s"),
                expected_item_id: text("i"),
                expected_show: text("w"),
                ..Default::default()
            }),
        ),
        (
            "return-at-shop",
            CommandKind::ReturnVoucher(ReturnVoucher { shop_key: key(), use_number: 1, ..Default::default() }),
        ),
        (
            "decide-order",
            CommandKind::DecideOrder(DecideOrder {
                sale: text("s"),
                order: text("o"),
                approved: true,
                reason: text("r"),
            }),
        ),
        (
            "refund-order",
            CommandKind::RefundOrder(RefundOrder {
                sale: text("s"),
                order: text("o"),
                won: 1,
                voucher_number: 2,
                request_id: request,
            }),
        ),
        (
            "extend-voucher",
            CommandKind::ExtendVoucher(ExtendVoucher {
                sale: text("s"),
                order: text("o"),
                voucher_numbers: vec![1],
                valid_until: 2,
            }),
        ),
    ] {
        message(golden, &format!("command-{name}"), Command { kind: Some(kind) });
    }
}

fn leavers(golden: &mut Golden) {
    use commerce_rules::sale::{LeaverBitmap, LineCounters, Place, Queue};
    golden.assert_matches_and_read("key-leavers", &keys::line_leavers("shop", "spring", true, 2));
    record(golden, "leavers", LeaverBitmap { bits: vec![0, 6] });
    record(
        golden,
        "line-with-leavers",
        LineCounters { normal_queue: Queue { leavers_to_skip: 1, ..Queue::default() }, ..LineCounters::default() },
    );
    record(
        golden,
        "place-extended",
        Place { extending_order_id: "order-1".into(), extension_ms: 1, ..Place::default() },
    );
}

fn reissues(golden: &mut Golden) {
    let (sale, order, user, request) = ("s".into(), "o".into(), "lee".into(), Bytes::from(vec![3; 16]));
    let reissue = commerce_rules::sale::ReissueVoucher {
        sale,
        order,
        voucher_number: 1,
        new_holder: user,
        code: Some(secret()),
        request_id: request,
    };
    message(golden, "command-reissue-voucher", Command { kind: Some(CommandKind::ReissueVoucher(reissue)) });
    record(golden, "voucher-passed", Voucher { transferred_to: "lee".into(), ..Voucher::default() });
    record(
        golden,
        "voucher-with-former-code",
        Voucher { former_code_hashes: vec![secret().hash], ..Voucher::default() },
    );
}
