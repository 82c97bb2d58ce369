//! The golden bytes of every key, record, command and answer of sales.

use bytes::Bytes;
use domain::payment::PaymentAuthorization;
use domain::sale::{
    Answer, CancelOrder, CloseSale, Command, Counts, EndOrder, Event, Item, ItemStock, Kind, OpenSale, Order, PayOrder,
    PlaceOrder, PutSale, RejectionCount, ReturnVoucher, Sale, Sales, Tally, TallyOfItem, UseVoucher, Voucher,
    VoucherUse,
};
use domain::secret::Secret;
use domain::{BusinessCommand, Detail, Kind as Asked, Refusal, Reply, keys};
use golden::Golden;
use prost::Message;
use scheduler::command::LocalTime;
use scheduler::lane::Generation;
use scheduler::time::Timestamp;

use crate::common::{message, record};

fn local() -> Option<LocalTime> {
    let (date_time, zone, tzdb) = ("2027-03-01T12:00:00".into(), "Asia/Seoul".into(), "2026a".into());
    Some(LocalTime { date_time, zone, policy: 1, tzdb })
}

fn secret() -> Secret {
    Secret { hash: Bytes::from(vec![1; 16]), sealed: Bytes::from(vec![2; 40]) }
}

fn sale() -> Sale {
    let id = "spring".into();
    Sale {
        id,
        opens_at: 1,
        opens_local: local(),
        closes_at: 2,
        closes_local: local(),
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
        valid_local: local(),
        ..Item::default()
    }
}

fn counts() -> Counts {
    Counts {
        sold: 1,
        orders: 2,
        repeated: 3,
        refused: vec![RejectionCount { reason: "SOLD_OUT".into(), count: 4 }],
        ..Counts::default()
    }
}

fn order() -> Order {
    let used = VoucherUse {
        request: Bytes::from(vec![3; 16]),
        at: 6,
        log_index: 7,
        shop: "종로점".into(),
        returned: 8,
        ..Default::default()
    };
    Order {
        id: "order-1".into(),
        sale: "spring".into(),
        item: "coupon".into(),
        user: "kim".into(),
        units: 1,
        state: 1,
        placed: 2,
        log_index: 3,
        number: 4,
        vouchers: vec![Voucher {
            code: Some(secret()),
            expires_at: 5,
            uses: vec![used],
            revoked: 0,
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
        ("counts", keys::counts_of_sale("shop", "spring", "coupon")),
        ("order", keys::order("shop", "spring", "order-1")),
        ("buyer", keys::buyer("shop", "spring", "coupon", "kim")),
        ("order-of-user", keys::order_of_user("shop", "kim", Generation::new(0x0a_bcde, 0x123))),
        ("voucher", keys::voucher("shop", &[7; 16])),
        ("unpaid", keys::unpaid("shop", "spring", "coupon", Timestamp::from_millis(0x0102_0304), "order-1")),
        ("order-attention", keys::order_attention("shop", "spring", "order-1")),
    ] {
        golden.bytes(&format!("key-{name}"), &today);
    }
    record(&mut golden, "sale", sale());
    record(&mut golden, "item", item());
    record(&mut golden, "counts", counts());
    record(&mut golden, "order", order());
    let priced = Item { price_won: 4_500, pay_within: 300_000, topic: "orders".into(), ..item() };
    record(&mut golden, "item-with-price", priced);
    record(&mut golden, "counts-with-price", Counts { held: 5, pending: 6, failed: 7, cancelled: 8, ..counts() });
    let event = Event { at: 12, state: 2, what: "placed, to be paid".into(), log_index: 3 };
    let paid = Order {
        state: 4,
        vouchers: vec![Voucher { revoked: 11, ..order().vouchers.remove(0) }],
        price_won: 4_500,
        expires_at: 12,
        paying_since: 13,
        version: 14,
        events: vec![event],
        attention: true,
        requests: vec![Bytes::from(vec![4; 33])],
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
    let tally = TallyOfItem { item: "coupon".into(), repeated: 3, refused };
    for (name, kind) in [
        (
            "put",
            Kind::Put(PutSale { sale: Some(sale()), items: vec![item()], expected_version: 2, create_only: false }),
        ),
        ("open", Kind::Open(OpenSale { sale: spring.clone(), closes_at: 2, closes_local: local() })),
        ("close", Kind::Close(CloseSale { sale: spring.clone() })),
        ("place-order", Kind::PlaceOrder(place)),
        (
            "pay-order",
            Kind::PayOrder(PayOrder {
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
            Kind::CancelOrder(CancelOrder { sale: spring.clone(), order: "order-1".into(), ..Default::default() }),
        ),
        ("end-order", Kind::EndOrder(EndOrder { sale: spring.clone(), order: "order-1".into() })),
        ("tally", Kind::Tally(Tally { sale: spring, term: 5, number: 6, items: vec![tally], ..Default::default() })),
        (
            "use-voucher",
            Kind::UseVoucher(UseVoucher {
                code: code.clone(),
                request: request.clone(),
                shop: "s".into(),
                ..Default::default()
            }),
        ),
        ("return-voucher", Kind::ReturnVoucher(ReturnVoucher { code, request, ..Default::default() })),
    ] {
        // Wrap the command as the log stores it.
        let own = BusinessCommand::of::<Sales>(&Command { kind: Some(kind) });
        message(&mut golden, &format!("command-{name}"), domain::Command { kind: Some(Asked::Own(own)) });
    }
    let items = vec![ItemStock { item: Some(item()), counts: Some(counts()), taken_elsewhere: 0 }];
    let answer = Answer {
        sale: Some(sale()),
        items,
        order: Some(order()),
        voucher: 1,
        item: Some(item()),
        ..Default::default()
    };
    message(&mut golden, "answer", answer.clone());
    message(&mut golden, "reply", Reply { own: answer.encode_to_vec().into(), ..Reply::default() });
    let details = [Detail::text("free", 0), Detail::at("opensAt", 9)];
    message(&mut golden, "refusal", Refusal::named("SOLD_OUT", "none is left", details));
    tickets(&mut golden);
    money(&mut golden);
    shows_and_history(&mut golden);
    leavers(&mut golden);
    reissues(&mut golden);
    golden.done();
}

fn tickets(golden: &mut Golden) {
    use domain::sale::{
        Block, CardTerms, EndOffers, Housekeeping, Line, LineTerms, MoveInLine, Place, Queue, RefundStep, Seat, Terms,
    };
    golden.bytes("key-seat", &keys::seat("shop", "spring", "show", "A-1-2"));
    golden.bytes("key-line", &keys::line("shop", "spring"));
    golden.bytes("key-place", &keys::place("shop", "spring", "kim"));
    let line = Some(LineTerms {
        opens_at: 1,
        opens_local: local(),
        active_max: 2,
        active_for: 3,
        waiting_max: 4,
        ..Default::default()
    });
    record(golden, "sale-with-line", Sale { line, keep_days: 5, timer: "t".into(), ..sale() });
    let (steps, card) = (
        vec![RefundStep { days_before: 1, percent: 2 }],
        Some(CardTerms { full_within_days: 3, spent_percent: 4, expired_percent: 5 }),
    );
    let terms = Some(Terms { starts_at: 6, steps: steps.clone(), card: card.clone(), card_won: 7, ..Terms::default() });
    let seats = vec![Block { section: "A".into(), rows: 1, seats_per_row: 2, first_row: 3 }];
    record(
        golden,
        "item-with-seats",
        Item { seats, starts_at: 6, starts_local: local(), refund_steps: steps, card, ..item() },
    );
    let vouchers = vec![Voucher {
        value_won: 1,
        spent_won: 2,
        uses: vec![VoucherUse { amount_won: 3, ..VoucherUse::default() }],
        ..Voucher::default()
    }];
    let seats = || vec!["A-1-2".to_owned()];
    record(
        golden,
        "order-with-seats",
        Order { seats: seats(), given_by: "park".into(), terms, refund_won: 8, vouchers, ..order() },
    );
    record(golden, "seat", Seat { order: "order-1".into(), free_at: 1, sold: true, item: String::new() });
    let queue = |issued| Queue { issued, admitted: 3, marked: 4, lapsed: 5, old_offers: 6, new_offers: 7, leavers: 0 };
    let line = Line {
        priority: queue(1),
        normal: queue(2),
        active: 3,
        entered: 4,
        offer_expiry_at: 5,
        minute: 6,
        ended: 7,
        ended_before: 8,
    };
    let place = Place {
        user: "kim".into(),
        state: 2,
        priority: true,
        number: 3,
        created_generation: 4,
        ends_at: 5,
        has_ordered: true,
        timer: "t".into(),
        ..Place::default()
    };
    message(golden, "answer-with-place", Answer { line: Some(line), place: Some(place), ..Answer::default() });
    let cancel = CancelOrder {
        units: 2,
        seats: seats(),
        vouchers: vec![3],
        in_full: true,
        request: Bytes::from(vec![4; 16]),
        ..Default::default()
    };
    for (name, kind) in [
        (
            "move",
            Kind::MoveInLine(MoveInLine {
                sale: "s".into(),
                user: "kim".into(),
                what: 2,
                created_generation: 3,
                priority: true,
            }),
        ),
        ("end-offers", Kind::EndOffers(EndOffers { sale: "s".into() })),
        (
            "tend",
            Kind::Housekeeping(Housekeeping {
                sale: "s".into(),
                version: 1,
                after_user: "u".into(),
                after_order: "o".into(),
            }),
        ),
        ("place-seats", Kind::PlaceOrder(PlaceOrder { seats: seats(), given_by: "park".into(), ..Default::default() })),
        ("cancel-part", Kind::CancelOrder(cancel)),
        ("spend", Kind::UseVoucher(UseVoucher { amount_won: 1, ..Default::default() })),
    ] {
        message(golden, &format!("command-{name}"), Command { kind: Some(kind) });
    }
}

fn money(golden: &mut Golden) {
    use domain::payment::{Payment, RefundWork, SettleRefund};
    use domain::wallet::{self, Movement, Wallet, Wallets};
    golden.bytes("key-order-unknown", &keys::order_unknown("shop", "spring", "order-1"));
    golden.bytes("key-payment-outcomes", &keys::payment_outcomes("shop", "toss", "captured"));
    golden.bytes("key-wallet", &keys::wallet("shop", "kim"));
    golden.bytes("key-wallet-movement", &keys::wallet_movement("shop", "kim", "1 0 a"));
    golden.bytes("key-wallet-total", &keys::wallet_total("shop"));
    record(golden, "counts-with-payments", Counts { paying: 1, declined: 2, ..counts() });
    record(
        golden,
        "payment-in-parts",
        Payment { part: 1, part_won: 2, parts_won: 3, next_part_won: 4, ..Default::default() },
    );
    message(golden, "refund-part", RefundWork { part: 1, balance_won: 2, ..Default::default() });
    let limited = Payment { whole_refund_only: true, refundable_until: 1, ..Default::default() };
    record(golden, "payment-with-refund-limits", limited);
    message(
        golden,
        "settle-whole-only",
        domain::payment::SettlePayment { whole_refund_only: true, ..Default::default() },
    );
    let repeated = Payment { is_confirmed_again: true, refunded_manually: true, ..Default::default() };
    record(golden, "payment-confirmed-again", repeated);
    message(golden, "settle-uncaptured", domain::payment::SettlePayment { awaits_capture: true, ..Default::default() });
    message(golden, "settle-part", SettleRefund { part: 1, ..Default::default() });
    let movement = Movement {
        kind: 2,
        reference: "r".into(),
        won: 3,
        refused: true,
        balance_won: 4,
        at: 5,
        log_index: 6,
        refunded_won: 7,
    };
    let wallet = Wallet { user: "kim".into(), balance_won: 1, movements: vec![movement.clone()] };
    message(golden, "answer-with-wallet", wallet::Answer { wallet, movement });
    let command =
        wallet::Command { kind: 3, user: "kim".into(), id: "a".into(), part: 1, reference: "r".into(), won: 2 };
    message(golden, "command-wallet", BusinessCommand::of::<Wallets>(&command));
}

fn shows_and_history(golden: &mut Golden) {
    use domain::sale::{CancelTerms, DecideOrder, ExtendVoucher, RefundOrder, Seat, ShopKey, Terms};
    golden.bytes("key-request", &keys::request("shop", "spring=order-1", &[7; 16]));
    golden.bytes("key-voucher-use", &keys::voucher_use("shop", "spring=order-1", 1, 2));
    golden.bytes("key-voucher-request", &keys::voucher_request("shop", "spring=order-1", 1, &[7; 16]));
    record(golden, "sale-with-title", Sale { title: "t".into(), ..sale() });
    let cancel = Some(CancelTerms { free_days: Some(0), fee_won: 1, not_cancellable: true });
    let (show, providers, approval_topic) = ("s".to_owned(), vec!["wallet".into()], "a".into());
    let terms = Some(Terms { cancel: cancel.clone(), ..Terms::default() });
    let of_show = Item { show, providers, approval_topic, approve_within: 2, cancel, dates_changed: true, ..item() };
    record(golden, "item-of-show", of_show);
    let former = domain::sale::FormerDates {
        version: 1,
        last_order: 2,
        starts_at: 3,
        ends_at: 4,
        valid_days: 5,
        ..Default::default()
    };
    record(golden, "item-with-former-dates", Item { former_dates: vec![former], ..Item::default() });
    let mistake = domain::sale::FormerDates { replaced_at: 1, last_excluded_order: 2, ..Default::default() };
    message(golden, "former-dates-of-mistake", mistake);
    message(golden, "tally-of-sold-out-sale", Tally { closed_as_sold_out: 1, ..Tally::default() });
    message(golden, "terms-with-latest-start", Terms { latest_start: 1, ..Terms::default() });
    record(golden, "counts-with-uses", Counts { rejected: 1, used: 2, spent_won: 3, ..counts() });
    record(golden, "seat-of-show", Seat { item: "i".into(), ..Seat::default() });
    let uses = vec![VoucherUse { key_id: "k".into(), ..VoucherUse::default() }];
    let vouchers =
        vec![Voucher { uses, refunded_won: 1, archived: 2, extended_until: 3, is_counted: true, ..Voucher::default() }];
    let (show, rejection) = ("s".into(), "r".into());
    let approval_trigger = "t".into();
    let of_show = Order { show, awaits_approval: true, rejection, approval_trigger, terms, vouchers, ..order() };
    record(golden, "order-of-show", of_show);
    let items = vec![ItemStock { taken_elsewhere: 1, ..ItemStock::default() }];
    message(golden, "answer-with-unknown-use", Answer { items, is_use_unknown: true, ..Answer::default() });
    let key = || Some(ShopKey { id: "k".into(), shop: "s".into() });
    let text = |text: &str| text.to_owned();
    let request = Bytes::from(vec![3; 16]);
    for (name, kind) in [
        ("create", Kind::Put(PutSale { create_only: true, ..Default::default() })),
        ("cancel-expecting", Kind::CancelOrder(CancelOrder { expected_won: Some(0), ..Default::default() })),
        (
            "use-at-gate",
            Kind::UseVoucher(UseVoucher {
                key_id: text("k"),
                shop_key: key(),
                sale: text("s"),
                item: text("i"),
                show: text("w"),
                ..Default::default()
            }),
        ),
        ("return-at-shop", Kind::ReturnVoucher(ReturnVoucher { shop_key: key(), number: 1, ..Default::default() })),
        (
            "decide-order",
            Kind::DecideOrder(DecideOrder { sale: text("s"), order: text("o"), approved: true, reason: text("r") }),
        ),
        (
            "refund-order",
            Kind::RefundOrder(RefundOrder { sale: text("s"), order: text("o"), won: 1, voucher: 2, request }),
        ),
        (
            "extend-voucher",
            Kind::ExtendVoucher(ExtendVoucher { sale: text("s"), order: text("o"), vouchers: vec![1], until: 2 }),
        ),
    ] {
        message(golden, &format!("command-{name}"), Command { kind: Some(kind) });
    }
}

fn leavers(golden: &mut Golden) {
    use domain::sale::{LeaverBitmap, Line, Place, Queue};
    golden.bytes("key-leavers", &keys::leavers("shop", "spring", true, 2));
    record(golden, "leavers", LeaverBitmap { bits: vec![0, 6] });
    record(golden, "line-with-leavers", Line { normal: Queue { leavers: 1, ..Queue::default() }, ..Line::default() });
    record(golden, "place-extended", Place { first_order: "order-1".into(), added_ms: 1, ..Place::default() });
}

fn reissues(golden: &mut Golden) {
    let (sale, order, user, request) = ("s".into(), "o".into(), "lee".into(), Bytes::from(vec![3; 16]));
    let reissue = domain::sale::ReissueVoucher { sale, order, voucher: 1, user, code: Some(secret()), request };
    message(golden, "command-reissue-voucher", Command { kind: Some(Kind::ReissueVoucher(reissue)) });
    record(golden, "voucher-passed", Voucher { holder: "lee".into(), ..Voucher::default() });
    record(golden, "voucher-with-former-code", Voucher { former_codes: vec![secret().hash], ..Voucher::default() });
}
