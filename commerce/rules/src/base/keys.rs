//! The keys of the rows of commerce. [`business::keys`] describes their layout.
//!
//! Each tag is documented as "(fields of the key) → value". In a "newest first" field, the generation of the creating
//! command is stored with its bits inverted, so that higher numbers sort first.
//!
//! A payment is UNKNOWN while its result at the provider is not known.

pub use business::keys::{namespace_of, namespace_range, two_texts_after_namespace};
use business::keys::{one_field_key, prefix_range, push_text, table_prefix};
use scheduler::lane::Generation;
use scheduler::time::Timestamp;
use sha2::{Digest, Sha256};

/// (namespace, product) → product.
pub const PRODUCT: u8 = 0x81;
/// (namespace, gift) → gift.
pub const GIFT: u8 = 0x82;
/// (namespace, sender, newest first) → gift, for lists.
pub const GIFT_OF_SENDER: u8 = 0x83;
/// (namespace, hash of the link's token) → gift.
pub const GIFT_OF_LINK: u8 = 0x84;
/// (namespace, hash of the code) → gift.
pub const GIFT_OF_CODE: u8 = 0x85;
/// (namespace, payment) → payment.
pub const PAYMENT: u8 = 0x86;
/// (namespace, time, generation, number) → movement of money.
pub const LEDGER_JOURNAL: u8 = 0x87;
/// (namespace, day, account) → counter of the account's net change on that day, in won.
pub const LEDGER_DAY_TOTAL: u8 = 0x88;
/// (namespace, gift) → nothing: gifts that need manual review.
pub const GIFT_NEEDING_REVIEW: u8 = 0x89;
/// (namespace, gift) → its newest notifications.
pub const NOTIFICATIONS: u8 = 0x8a;
/// (namespace, shop) → shop.
pub const SHOP: u8 = 0x8b;
/// (namespace, shop, terminal) → terminal.
pub const TERMINAL: u8 = 0x8c;
/// (namespace, sale) → sale.
pub const SALE: u8 = 0x8d;
/// (namespace, sale, item) → item.
pub const ITEM: u8 = 0x8e;
/// (namespace, sale, item) → the item's counters. With an empty item: the sale's newest tally, which is a leader's
/// report of the orders that it answered without a log entry.
pub const ITEM_COUNTS: u8 = 0x8f;
/// (namespace, sale, order) → order.
pub const ORDER: u8 = 0x90;
/// (namespace, sale, item, end, order) → nothing: unpaid orders by the end of their hold.
pub const UNPAID_ORDER: u8 = 0x91;
/// (namespace, sale, item, user) → the units that the user has.
pub const BUYER_UNITS: u8 = 0x92;
/// (namespace, user, newest first) → order, for lists.
pub const USER_ORDER_INDEX: u8 = 0x93;
/// (namespace, sale, item, seat) → the order that has the seat. Free seats have no row.
pub const SEAT: u8 = 0x94;
/// (namespace, sale, user) → place in the line.
pub const PLACE_IN_LINE: u8 = 0x95;
/// (namespace, hash of the voucher's code) → voucher.
pub const VOUCHER_OF_CODE: u8 = 0x96;
/// (namespace, user) → wallet.
pub const WALLET: u8 = 0x97;
/// (namespace, sale, order) → nothing: orders that need manual review.
pub const ORDER_NEEDING_REVIEW: u8 = 0x98;
/// (namespace, sale) → the counters of its line.
pub const LINE_COUNTERS: u8 = 0x99;
/// (namespace, user, id) → the first response to a top-up, a debit or a refund, which a retry gets again.
pub const WALLET_IDEMPOTENCY_RECORD: u8 = 0x9a;
/// (namespace) → counter of won in all wallets.
pub const WALLET_TOTAL: u8 = 0x9b;
/// (namespace, sale, order) → the start of the payment: orders whose payment is UNKNOWN.
pub const ORDER_WITH_UNKNOWN_PAYMENT: u8 = 0x9c;
/// (namespace, provider, outcome) → counter of payments of orders.
pub const PAYMENT_OUTCOME_COUNTER: u8 = 0x9d;
/// (namespace, user) → user, with its sessions.
pub const USER: u8 = 0x9e;
/// (namespace, keyed hash of the login) → user id.
pub const USER_OF_LOGIN: u8 = 0x9f;
/// (due, user), for all namespaces → erased user whose gifts are still to be overwritten.
pub const PENDING_ERASURE: u8 = 0xa0;
/// () → the time of the newest complete backup. In partition 0.
pub const LAST_BACKUP: u8 = 0xa5;

/// (namespace, state) → counter of gifts whose sending ended in this state.
pub const SEND_OUTCOME_COUNTER: u8 = 0xa7;
/// (namespace, subject, request) → a request that has changed a gift or an order.
pub const IDEMPOTENCY_RECORD: u8 = 0xad;
/// (namespace, order's subject, voucher, number) → an older use of the voucher, moved out of the order's own row.
pub const ARCHIVED_VOUCHER_USE: u8 = 0xae;
/// (namespace, order's subject, voucher, request id) → the number of a use in [`ARCHIVED_VOUCHER_USE`], or a request to
/// undo a use that arrived before the use itself. With the digest of a code and a shop in place of the request id: a
/// count of that shop's calls.
pub const VOUCHER_USE_REQUEST_ID: u8 = 0xaf;
/// (namespace, user, newest first) → a change of a wallet's balance. From feature level 3 on.
pub const WALLET_HISTORY: u8 = 0xb0;
/// (namespace, gift) → nothing: gifts whose payment is UNKNOWN. From feature level 3 on.
pub const GIFT_WITH_UNKNOWN_PAYMENT: u8 = 0xb1;
/// (namespace, sale, queue, block) → the queue numbers of users who left the line before they were admitted.
pub const LINE_LEAVERS: u8 = 0xb4;
/// (namespace) → the days that ended gifts are kept. In partition 0.
pub const GIFT_RETENTION: u8 = 0xb8;
/// (namespace, payment) → the amounts of a captured payment that was deleted.
pub const ARCHIVED_PAYMENT: u8 = 0xb9;
/// (namespace, day, gift) → the gift's send time. From feature level 3 on.
pub const GIFT_OF_DAY: u8 = 0xba;
/// () → the cursor of the scan that adds older gifts to [`GIFT_OF_DAY`] and [`GIFT_OF_PHONE`]. A second key, with the
/// byte 1 after the tag, has the cursor of the scan that removes erased people from them.
pub const GIFT_INDEXING_AND_ERASURE_CURSORS: u8 = 0xbb;
/// (namespace, gift) → the second row of a prepared gift, until it is settled (merged into the gift's row). From
/// feature level 3 on.
pub const PREPARED_GIFT: u8 = 0xbc;
/// (generation of the command that reported it as sent), for all namespaces → a prepared gift whose second row is still
/// to be merged into the gift's row.
pub const UNSETTLED_GIFT: u8 = 0xbd;
/// (namespace, digest of a phone number, gift) → nothing: gifts by sender and recipient. From feature level 3 on.
/// From level 4 on, the digest may also be that of a recipient's id.
pub const GIFT_OF_PHONE: u8 = 0xc2;
/// () → the latest errors of providers, for all namespaces. From feature level 7 on.
pub const PROVIDER_ERRORS: u8 = 0xd8;
/// () → the period whose writes the latest restore has lost. From feature level 8 on.
pub const LOST_PERIOD: u8 = 0xdc;

pub fn product(namespace: &str, id: &str) -> Vec<u8> {
    one_field_key(PRODUCT, namespace, id.as_bytes())
}

pub fn gift(namespace: &str, id: &str) -> Vec<u8> {
    one_field_key(GIFT, namespace, id.as_bytes())
}

/// Returns the prefix of a sender's gifts, which sort newest first.
pub fn gift_sender_index_prefix(namespace: &str, sender: &str) -> Vec<u8> {
    let mut key = table_prefix(GIFT_OF_SENDER, namespace);
    push_text(&mut key, sender);
    key
}

/// Returns the key of a gift in its sender's index. `created_generation` is the generation of the command that created
/// it.
pub fn gift_sender_index(namespace: &str, sender: &str, created_generation: Generation) -> Vec<u8> {
    let mut key = gift_sender_index_prefix(namespace, sender);
    key.extend_from_slice(&(!created_generation.number()).to_be_bytes());
    key
}

/// Returns the key of a gift in the index of send times. `day` is a [`KoreanDay`](crate::ledger::KoreanDay).
pub fn gift_day_index(namespace: &str, day: u32, id: &str) -> Vec<u8> {
    let mut key = one_field_key(GIFT_OF_DAY, namespace, &day.to_be_bytes());
    key.extend_from_slice(id.as_bytes());
    key
}

/// Returns the key of a gift in the index of phone numbers. It has four bytes of the number's hash, which other numbers
/// may share. That keeps numbers out of messages that quote a key, but it is not encryption.
pub fn gift_phone_index(namespace: &str, phone: &str, id: &str) -> Vec<u8> {
    let mut key = one_field_key(GIFT_OF_PHONE, namespace, &Sha256::digest(phone)[..4]);
    key.extend_from_slice(id.as_bytes());
    key
}

/// Returns the day or the digest, and the gift, in a key of [`gift_day_index`] or [`gift_phone_index`].
pub(crate) fn parse_gift_index_key(key: &[u8]) -> Option<(u32, &str)> {
    let namespace_end = key.iter().position(|byte| *byte == 0)?;
    let (number, id) = key[namespace_end + 1..].split_first_chunk()?;
    Some((u32::from_be_bytes(*number), std::str::from_utf8(id).ok()?))
}

/// Returns the key of the second row of a prepared gift.
pub fn prepared_gift(namespace: &str, id: &str) -> Vec<u8> {
    one_field_key(PREPARED_GIFT, namespace, id.as_bytes())
}

/// Returns the key of a gift that waits to be settled. `version` is the generation of the command that reported it as
/// sent.
pub fn unsettled_gift(version: u64) -> Vec<u8> {
    [&[UNSETTLED_GIFT][..], &version.to_be_bytes()].concat()
}

/// Returns the key that maps a link to its gift.
pub fn gift_link_index(namespace: &str, hash: &[u8]) -> Vec<u8> {
    one_field_key(GIFT_OF_LINK, namespace, hash)
}

/// Returns the key that maps a code to its gift.
pub fn gift_code_index(namespace: &str, hash: &[u8]) -> Vec<u8> {
    one_field_key(GIFT_OF_CODE, namespace, hash)
}

pub fn payment(namespace: &str, id: &str) -> Vec<u8> {
    one_field_key(PAYMENT, namespace, id.as_bytes())
}

/// Returns the key of a ledger movement.
pub fn ledger_journal(namespace: &str, time: Timestamp, generation: Generation, number: u32) -> Vec<u8> {
    let mut key = ledger_movements_start(namespace, time);
    key.extend_from_slice(&generation.number().to_be_bytes());
    key.extend_from_slice(&number.to_be_bytes());
    key
}

/// Returns the lowest key of the movements at or after this time.
pub fn ledger_movements_start(namespace: &str, time: Timestamp) -> Vec<u8> {
    one_field_key(LEDGER_JOURNAL, namespace, &time.as_millis().to_be_bytes())
}

/// Returns the key of an account's net change on a ledger day.
pub fn ledger_day_total(namespace: &str, day: u32, account: u8) -> Vec<u8> {
    let mut key = ledger_day_totals_start(namespace, day);
    key.push(account);
    key
}

/// Returns the lowest key of a ledger day.
pub fn ledger_day_totals_start(namespace: &str, day: u32) -> Vec<u8> {
    one_field_key(LEDGER_DAY_TOTAL, namespace, &day.to_be_bytes())
}

/// Returns the day and the account number in a key of [`ledger_day_total`].
pub fn ledger_day_total_fields(key: &[u8]) -> Option<(u32, u8)> {
    let (rest, account) = key.split_last_chunk::<1>()?;
    let (_, day) = rest.split_last_chunk::<4>()?;
    Some((u32::from_be_bytes(*day), account[0]))
}

/// Returns the key that marks a gift for manual review.
pub fn gift_needing_review(namespace: &str, id: &str) -> Vec<u8> {
    one_field_key(GIFT_NEEDING_REVIEW, namespace, id.as_bytes())
}

/// Returns the key of a gift's notifications.
pub fn notifications(namespace: &str, gift: &str) -> Vec<u8> {
    one_field_key(NOTIFICATIONS, namespace, gift.as_bytes())
}

pub fn shop(namespace: &str, id: &str) -> Vec<u8> {
    one_field_key(SHOP, namespace, id.as_bytes())
}

pub fn terminal(namespace: &str, shop: &str, id: &str) -> Vec<u8> {
    let mut key = table_prefix(TERMINAL, namespace);
    push_text(&mut key, shop);
    key.extend_from_slice(id.as_bytes());
    key
}

/// Returns the half-open range of a shop's terminals.
pub fn terminals_range(namespace: &str, shop: &str) -> (Vec<u8>, Vec<u8>) {
    prefix_range(terminal(namespace, shop, ""))
}

pub fn sale(namespace: &str, id: &str) -> Vec<u8> {
    one_field_key(SALE, namespace, id.as_bytes())
}

fn two_field_key(tag: u8, namespace: &str, first_field: &str, second_field: &str) -> Vec<u8> {
    let mut key = table_prefix(tag, namespace);
    push_text(&mut key, first_field);
    key.extend_from_slice(second_field.as_bytes());
    key
}

/// Returns the half-open range of the keys in a table with this first field: a sale, or a subject.
pub fn sale_or_subject_range(tag: u8, namespace: &str, first_field: &str) -> (Vec<u8>, Vec<u8>) {
    prefix_range(two_field_key(tag, namespace, first_field, ""))
}

pub fn item_of_sale(namespace: &str, sale: &str, item: &str) -> Vec<u8> {
    two_field_key(ITEM, namespace, sale, item)
}

/// Returns the key of an item's counters, or of the sale's newest tally if `item` is empty.
pub fn item_counts(namespace: &str, sale: &str, item: &str) -> Vec<u8> {
    two_field_key(ITEM_COUNTS, namespace, sale, item)
}

pub fn order(namespace: &str, sale: &str, id: &str) -> Vec<u8> {
    two_field_key(ORDER, namespace, sale, id)
}

/// Returns the key of an unpaid order whose hold ends at `end`.
pub fn unpaid_order(namespace: &str, sale: &str, item: &str, end: Timestamp, order: &str) -> Vec<u8> {
    let mut key = unpaid_orders_from(namespace, sale, item, end);
    key.extend_from_slice(order.as_bytes());
    key
}

/// Returns the lowest key of an item's unpaid orders whose holds end at or after `end`.
pub fn unpaid_orders_from(namespace: &str, sale: &str, item: &str, end: Timestamp) -> Vec<u8> {
    let mut key = two_field_key(UNPAID_ORDER, namespace, sale, "");
    push_text(&mut key, item);
    key.extend_from_slice(&end.as_millis().to_be_bytes());
    key
}

/// Returns the end of the hold in a key of [`unpaid_order`]. `from` is a key of [`unpaid_orders_from`] for the same
/// item.
pub fn hold_end_of_unpaid_order(key: &[u8], from: &[u8]) -> Option<Timestamp> {
    let end = key.get(from.len().checked_sub(8)?..from.len())?;
    Some(Timestamp::from_millis(u64::from_be_bytes(end.try_into().ok()?)))
}

/// Returns the key that marks an order for manual review.
pub fn order_needing_review(namespace: &str, sale: &str, id: &str) -> Vec<u8> {
    two_field_key(ORDER_NEEDING_REVIEW, namespace, sale, id)
}

/// Returns the key of the units that a user has of an item.
pub fn buyer_units(namespace: &str, sale: &str, item: &str, user: &str) -> Vec<u8> {
    let mut key = two_field_key(BUYER_UNITS, namespace, sale, "");
    push_text(&mut key, item);
    key.extend_from_slice(user.as_bytes());
    key
}

/// Returns the key of an order in its user's index. `created_generation` is the generation of the command that created
/// it.
pub fn user_order_index(namespace: &str, user: &str, created_generation: Generation) -> Vec<u8> {
    let mut key = table_prefix(USER_ORDER_INDEX, namespace);
    push_text(&mut key, user);
    key.extend_from_slice(&(!created_generation.number()).to_be_bytes());
    key
}

/// Returns the half-open range of a user's orders, newest first. Unless `before` is 0, they were created before the
/// command with that generation.
pub fn orders_of_user_range(namespace: &str, user: &str, before: u64) -> (Vec<u8>, Vec<u8>) {
    let mut from = table_prefix(USER_ORDER_INDEX, namespace);
    push_text(&mut from, user);
    let mut to = from.clone();
    // Raise the zero byte that terminates the user.
    if let Some(last) = to.last_mut() {
        *last = 1;
    }
    if before != 0 {
        from.extend_from_slice(&(!(before - 1)).to_be_bytes());
    }
    (from, to)
}

/// Returns the key that maps a code to its voucher.
pub fn voucher_of_code(namespace: &str, hash: &[u8]) -> Vec<u8> {
    one_field_key(VOUCHER_OF_CODE, namespace, hash)
}

/// Returns the key of a request that has changed a gift or an order.
pub fn idempotency_record(namespace: &str, subject: &str, request: &[u8]) -> Vec<u8> {
    [&two_field_key(IDEMPOTENCY_RECORD, namespace, subject, ""), request].concat()
}

/// Returns the key of an archived use of an order's voucher.
pub fn archived_voucher_use(namespace: &str, subject: &str, voucher: u32, number: u32) -> Vec<u8> {
    [&two_field_key(ARCHIVED_VOUCHER_USE, namespace, subject, "")[..], &voucher.to_be_bytes(), &number.to_be_bytes()]
        .concat()
}

/// Returns the key of a request id of an order's voucher.
pub fn voucher_use_request_id(namespace: &str, subject: &str, voucher: u32, request: &[u8]) -> Vec<u8> {
    [&two_field_key(VOUCHER_USE_REQUEST_ID, namespace, subject, "")[..], &voucher.to_be_bytes(), request].concat()
}

/// Returns the key of a seat that is held or sold.
pub fn seat(namespace: &str, sale: &str, item: &str, seat: &str) -> Vec<u8> {
    let mut key = two_field_key(SEAT, namespace, sale, "");
    push_text(&mut key, item);
    key.extend_from_slice(seat.as_bytes());
    key
}

/// Returns the half-open range of an item's seats.
pub fn seats_range(namespace: &str, sale: &str, item: &str) -> (Vec<u8>, Vec<u8>) {
    prefix_range(seat(namespace, sale, item, ""))
}

/// Returns the key of a line's counters.
pub fn line_counters(namespace: &str, sale: &str) -> Vec<u8> {
    one_field_key(LINE_COUNTERS, namespace, sale.as_bytes())
}

/// Returns the key of a user's place in a line.
pub fn place_in_line(namespace: &str, sale: &str, user: &str) -> Vec<u8> {
    two_field_key(PLACE_IN_LINE, namespace, sale, user)
}

/// Returns the key of one block of the queue numbers whose users have left a line. `priority` selects the priority
/// queue.
pub fn line_leavers(namespace: &str, sale: &str, priority: bool, block: u64) -> Vec<u8> {
    [&two_field_key(LINE_LEAVERS, namespace, sale, "")[..], &[u8::from(priority)], &block.to_be_bytes()].concat()
}

/// Returns the key that marks an order's payment as UNKNOWN.
pub fn order_with_unknown_payment(namespace: &str, sale: &str, id: &str) -> Vec<u8> {
    two_field_key(ORDER_WITH_UNKNOWN_PAYMENT, namespace, sale, id)
}

/// Returns the key of the counter of gifts whose sending ended in this state.
pub fn send_outcome_counter(namespace: &str, state: &str) -> Vec<u8> {
    one_field_key(SEND_OUTCOME_COUNTER, namespace, state.as_bytes())
}

/// Returns the key of the counter of order payments with this outcome.
pub fn payment_outcome_counter(namespace: &str, provider: &str, outcome: &str) -> Vec<u8> {
    two_field_key(PAYMENT_OUTCOME_COUNTER, namespace, provider, outcome)
}

pub fn user(namespace: &str, id: &str) -> Vec<u8> {
    one_field_key(USER, namespace, id.as_bytes())
}

/// Returns the key that maps a login to its user.
pub fn user_of_login(namespace: &str, hash: &[u8]) -> Vec<u8> {
    one_field_key(USER_OF_LOGIN, namespace, hash)
}

/// Returns the key of an erasure that is due at this time.
pub fn pending_erasure(due: u64, user: &str) -> Vec<u8> {
    [&[PENDING_ERASURE][..], &due.to_be_bytes(), user.as_bytes()].concat()
}

pub fn wallet(namespace: &str, user: &str) -> Vec<u8> {
    one_field_key(WALLET, namespace, user.as_bytes())
}

pub fn wallet_idempotency_record(namespace: &str, user: &str, id: &str) -> Vec<u8> {
    two_field_key(WALLET_IDEMPOTENCY_RECORD, namespace, user, id)
}

/// Returns the key of an entry in a wallet's history. `created_generation` is the generation of the command that made
/// it.
pub fn wallet_history(namespace: &str, user: &str, created_generation: u64) -> Vec<u8> {
    [&two_field_key(WALLET_HISTORY, namespace, user, "")[..], &(!created_generation).to_be_bytes()].concat()
}

/// Returns the range of a user's keys in [`WALLET_IDEMPOTENCY_RECORD`] or [`WALLET_HISTORY`].
pub fn wallet_range(tag: u8, namespace: &str, user: &str) -> (Vec<u8>, Vec<u8>) {
    prefix_range(two_field_key(tag, namespace, user, ""))
}

/// Returns the key that marks a gift's payment as UNKNOWN.
pub fn gift_with_unknown_payment(namespace: &str, id: &str) -> Vec<u8> {
    one_field_key(GIFT_WITH_UNKNOWN_PAYMENT, namespace, id.as_bytes())
}

/// Returns the key of a namespace's retention of ended gifts.
pub fn gift_retention(namespace: &str) -> Vec<u8> {
    table_prefix(GIFT_RETENTION, namespace)
}

/// Returns the key of a deleted payment's summary.
pub fn archived_payment(namespace: &str, id: &str) -> Vec<u8> {
    one_field_key(ARCHIVED_PAYMENT, namespace, id.as_bytes())
}

/// Returns the key of the total balance of all wallets.
pub fn wallet_total(namespace: &str) -> Vec<u8> {
    table_prefix(WALLET_TOTAL, namespace)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_order_of_bytes_is_the_order_of_meaning() {
        let at = Timestamp::from_millis;
        let made = |index| Generation::new(index, 0);
        let sorted = [
            gift_sender_index("a", "kim", made(9)),
            gift_sender_index("a", "kim", made(2)),
            gift_sender_index("a", "kimchi", made(3)),
            gift_sender_index("b", "kim", made(1)),
        ];
        assert!(sorted.is_sorted());
        let sorted = [
            ledger_journal("a", at(5), made(1), 1),
            ledger_journal("a", at(5), made(1), 2),
            ledger_journal("a", at(5), made(2), 0),
            ledger_movements_start("a", at(6)),
            ledger_journal("a", at(256), made(1), 0),
        ];
        assert!(sorted.is_sorted());
        let (from, to) = namespace_range(GIFT, "a");
        assert!((from..to).contains(&gift("a", "x")));
        let orders = [user_order_index("a", "kim", made(9)), user_order_index("a", "kim", made(2))];
        assert!(orders.is_sorted());
        let all = orders_of_user_range("a", "kim", 0);
        let before = orders_of_user_range("a", "kim", made(9).number());
        assert!(orders.iter().all(|key| (&all.0..&all.1).contains(&key)));
        assert!(!(&before.0..&before.1).contains(&&orders[0]) && (&before.0..&before.1).contains(&&orders[1]));
    }

    #[test]
    fn a_namespace_is_not_part_of_one_that_begins_with_it() {
        let (from, to) = namespace_range(GIFT, "shop");
        assert!(!(from.clone()..to.clone()).contains(&gift("shop-2", "x")));
        assert!(!(from..to).contains(&gift("sho", "px")));
        let (from, to) = terminals_range("shop", "a");
        assert!((from.clone()..to.clone()).contains(&terminal("shop", "a", "t-1")));
        assert!(!(from.clone()..to.clone()).contains(&terminal("shop", "a.b", "t-1")));
        assert!(!(from..to).contains(&terminal("shop-2", "a", "t-1")));
        // A zero byte must not terminate a namespace, because the hash after it can hold any bytes.
        assert_ne!(gift_link_index("a\0b", b"12345678"), gift_link_index("a", b"b\x0012345678"));
        assert_ne!(gift_link_index("a\x01b", b"12345678"), gift_link_index("a\0b", b"12345678"));
    }

    #[test]
    fn no_two_tables_of_a_store_have_the_same_tag() {
        let sources = [include_str!("keys.rs"), include_str!("../../../../scheduler/business/src/base/keys.rs")];
        let mut names = std::collections::BTreeMap::new();
        for (name, tag) in sources.into_iter().flat_map(golden::table_tags) {
            assert!(tag > 0x80, "{name} has a tag of the scheduler");
            assert_eq!(names.insert(tag, name), None, "{name} has the tag of another table");
        }
        assert_eq!([names[&GIFT], names[&business::keys::SERIES]], ["GIFT", "SERIES"]);
    }

    #[test]
    fn days_are_read_back() {
        let key = ledger_day_total("shop", 20_000, 2);
        assert_eq!(ledger_day_total_fields(&key), Some((20_000, 2)));
        assert_eq!(ledger_day_total_fields(&[1, 2]), None);
    }
}
