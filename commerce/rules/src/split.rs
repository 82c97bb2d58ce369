//! The rules by which the tables of commerce are divided when a restore splits a partition ([`scheduler::split`]).
//!
//! All rows of a gift, a sale, a shop, a wallet or a user have that record's hash slot, and so do its triggers.
//! Recipients' gift URLs, redemption codes and session tokens contain the slot. So they stay together in any number of
//! partitions.
//!
//! The partition that is split is the *parent*, and the new partitions are its *children*.

use business::stored;
use scheduler::split::{ChildPartitions, RowOwner, Split};
use scheduler::store::{Read, StoreError};

use crate::base::{keys, subject};
use crate::gift::prepared::UnsettledGift;
use crate::users::PendingErasure;
use crate::wallet::Wallet;

/// Divides all rows of a partition among its children.
pub fn divide_rows(parent: &dyn Read, children: &mut dyn ChildPartitions) -> Result<(), StoreError> {
    scheduler::split::divide_partition(parent, children, split_table)
}

/// How a table is divided.
#[derive(Clone, Copy)]
enum SplitRule {
    /// A row goes to the child that serves its record.
    BySlot(IdLocation),
    /// Every child gets every row.
    Copied,
    /// The child with the parent's partition number gets every row.
    LeftWithParent,
    /// Each child gets the sum of the balances of its wallets.
    WalletTotal,
}

/// Where a row has the id of the record that it belongs to.
#[derive(Clone, Copy)]
enum IdLocation {
    /// The first field of the key is the record's id.
    Key,
    /// The first field of the key is a [`subject`]: the id of a gift, or the ids of a sale and an order. An order
    /// belongs to its sale.
    SubjectInKey,
    /// The key has a day, or the hash of a phone number or a recipient's id, and then the id of a gift.
    GiftInIndex,
    /// The value is the id of a gift.
    GiftInValue,
    /// The value is an [`OrderIndex`].
    SaleInValue,
    /// The first field of the key is the id of a user, which contains its slot.
    UserInKey,
    /// The value is the id of a user.
    UserInValue,
    /// The value is an [`PendingErasure`], which names an erased user.
    ErasedUser,
    /// The value is an [`UnsettledGift`], which names a prepared gift that was sent, but whose main row does not record
    /// that yet.
    UnsettledGift,
}

/// The first field of the index rows that lead to an order or to its voucher.
#[derive(prost::Message)]
struct OrderIndex {
    #[prost(string, tag = "1")]
    sale: String,
}

#[rustfmt::skip]
fn rule_for_table(tag: u8) -> Option<SplitRule> {
    use keys::*;
    Some(match tag {
        PRODUCT | GIFT | GIFT_NEEDING_REVIEW | NOTIFICATIONS | GIFT_WITH_UNKNOWN_PAYMENT | PREPARED_GIFT | SHOP | TERMINAL
        | SALE | ITEM | ITEM_COUNTS | ORDER | UNPAID_ORDER | BUYER_UNITS | SEAT | ORDER_NEEDING_REVIEW | ORDER_WITH_UNKNOWN_PAYMENT
        | LINE_COUNTERS | PLACE_IN_LINE | LINE_LEAVERS
        | WALLET | WALLET_IDEMPOTENCY_RECORD | WALLET_HISTORY => SplitRule::BySlot(IdLocation::Key),
        PAYMENT | ARCHIVED_PAYMENT | IDEMPOTENCY_RECORD | ARCHIVED_VOUCHER_USE
        | VOUCHER_USE_REQUEST_ID => SplitRule::BySlot(IdLocation::SubjectInKey),
        GIFT_OF_SENDER | GIFT_OF_LINK | GIFT_OF_CODE => SplitRule::BySlot(IdLocation::GiftInValue),
        GIFT_OF_DAY | GIFT_OF_PHONE => SplitRule::BySlot(IdLocation::GiftInIndex),
        USER_ORDER_INDEX | VOUCHER_OF_CODE => SplitRule::BySlot(IdLocation::SaleInValue),
        USER => SplitRule::BySlot(IdLocation::UserInKey),
        USER_OF_LOGIN => SplitRule::BySlot(IdLocation::UserInValue),
        PENDING_ERASURE => SplitRule::BySlot(IdLocation::ErasedUser),
        UNSETTLED_GIFT => SplitRule::BySlot(IdLocation::UnsettledGift),
        GIFT_INDEXING_AND_ERASURE_CURSORS | PROVIDER_ERRORS | LOST_PERIOD => SplitRule::Copied,
        // These are only read as sums over all partitions. The journal could not be divided anyway: its entry for a
        // wallet does not name the user.
        LEDGER_JOURNAL | LEDGER_DAY_TOTAL | SEND_OUTCOME_COUNTER | PAYMENT_OUTCOME_COUNTER => SplitRule::LeftWithParent,
        // These belong to partition 0.
        LAST_BACKUP | GIFT_RETENTION => SplitRule::LeftWithParent,
        WALLET_TOTAL => SplitRule::WalletTotal,
        _ => return None,
    })
}

fn split_table(split: &mut Split<'_>, tag: u8) -> Result<(), StoreError> {
    match rule_for_table(tag) {
        Some(SplitRule::BySlot(id_location)) => split.for_each_row(tag, |split, key, value| {
            let child = child_of_row(split, id_location, key, value)?;
            split.put(child, key, value)
        }),
        Some(SplitRule::Copied) => split.copy_to_all(tag),
        Some(SplitRule::LeftWithParent) => split.give_to_first_child(tag),
        Some(SplitRule::WalletTotal) => split.for_each_row(keys::WALLET, |split, key, value| {
            let child = child_of_row(split, IdLocation::Key, key, value)?;
            let wallet: Wallet = stored::decode("wallet", value)?;
            split.add_to_counter(child, &keys::wallet_total(&keys::namespace_of(key)), wallet.balance_won.cast_signed())
        }),
        None => business::split::split_table(split, tag),
    }
}

fn child_of_row(split: &Split<'_>, id_location: IdLocation, key: &[u8], value: &[u8]) -> Result<usize, StoreError> {
    let child_of_id = |id: &str| split.child_of(RowOwner::Id { namespace: &keys::namespace_of(key), id });
    let child_of_user = |id: &str| split.child_of(RowOwner::HashSlot(slot_of_user(id)?));
    let first_field = || keys::two_texts_after_namespace(key).0;
    match id_location {
        IdLocation::Key => child_of_id(&first_field()),
        IdLocation::SubjectInKey => {
            let subject = first_field();
            child_of_id(subject::parse_sale_and_order(&subject).map_or(subject.as_str(), |(sale, _)| sale))
        }
        IdLocation::GiftInIndex => child_of_id(keys::parse_gift_index_key(key).unwrap_or_default().1),
        IdLocation::GiftInValue => child_of_id(&String::from_utf8_lossy(value)),
        IdLocation::SaleInValue => child_of_id(&stored::decode::<OrderIndex>("order index", value)?.sale),
        IdLocation::UserInKey => child_of_user(&first_field()),
        IdLocation::UserInValue => child_of_user(&stored::decode::<String>("login", value)?),
        IdLocation::ErasedUser => child_of_user(&stored::decode::<PendingErasure>("erasure", value)?.user),
        IdLocation::UnsettledGift => {
            let UnsettledGift { namespace, gift_id: gift, .. } = &stored::decode("unsettled gift", value)?;
            split.child_of(RowOwner::Id { namespace, id: gift })
        }
    }
}

/// Returns the hash slot of a user: the three hexadecimal digits after the `u_` of its id.
fn slot_of_user(id: &str) -> Result<u16, StoreError> {
    let slot = id.strip_prefix("u_").and_then(|digits| u16::from_str_radix(digits.get(..3)?, 16).ok());
    slot.ok_or_else(|| StoreError(format!("{id:?} is not the id of a user")))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use scheduler::command::TopicSettings;
    use scheduler::lane::Generation;
    use scheduler::memory::MemoryStore;
    use scheduler::overlay::encode_counter;
    use scheduler::store::{Write, WriteRef};
    use scheduler::time::Timestamp;

    use super::*;

    const NS: &str = "shop";
    const USER: &str = "u_abc00000000000000000000000000000";
    /// The only owners that the parent serves, in the order of their children. Child 0 serves none.
    const OWNERS: [RowOwner<'static>; 4] = [
        RowOwner::Id { namespace: NS, id: "gift" },
        RowOwner::Id { namespace: NS, id: "sale" },
        // The ids of wallets and series may contain the separator of subjects.
        RowOwner::Id { namespace: NS, id: "a=b" },
        RowOwner::HashSlot(0xabc),
    ];

    type Row = (Vec<u8>, Vec<u8>);

    #[derive(Debug, Default)]
    struct Stores([MemoryStore; 5]);

    impl ChildPartitions for Stores {
        fn count(&self) -> usize {
            self.0.len()
        }

        fn child_of(&self, owner: RowOwner<'_>) -> Option<usize> {
            OWNERS.iter().position(|known| *known == owner).map(|at| at + 1)
        }

        fn settings_for_child(&self, _: usize, settings: &TopicSettings) -> TopicSettings {
            settings.clone()
        }

        fn write(&mut self, child: usize, change: WriteRef<'_>) -> Result<(), StoreError> {
            self.0[child].write(vec![change.into()]);
            Ok(())
        }
    }

    fn store(rows: impl IntoIterator<Item = Row>) -> MemoryStore {
        let mut store = MemoryStore::default();
        store.write(rows.into_iter().map(|(key, value)| Write::Put { key, value }).collect());
        store
    }

    fn divide(parent: &MemoryStore) -> Result<Stores, StoreError> {
        let mut children = Stores::default();
        divide_rows(parent, &mut children).map(|()| children)
    }

    /// Returns the rows that only one child gets, by child.
    fn own_rows() -> [Vec<Row>; 5] {
        // Binary fields may contain the byte that separates texts.
        let hash = [7, 0, 7];
        let made = Generation::new(9, 0);
        let time = Timestamp::from_millis(5);
        let rows = |value: &[u8], keys: Vec<Vec<u8>>| -> Vec<Row> {
            keys.into_iter().map(|key| (key, value.to_vec())).collect()
        };
        let parent = vec![
            keys::ledger_journal(NS, time, made, 0),
            keys::ledger_day_total(NS, 1, 2),
            keys::send_outcome_counter(NS, "SENT"),
            keys::payment_outcome_counter(NS, "toss", "captured"),
            business::keys::series_not_run_counter(NS, "overlap"),
            business::keys::audit(5, 9),
            business::keys::last_key_change("kim"),
            business::keys::revoked_sign_in(5, "ab"),
            vec![keys::LAST_BACKUP],
            keys::gift_retention(NS),
            business::keys::bulk_shifts(NS),
        ];
        let gift = vec![
            keys::gift(NS, "gift"),
            keys::gift_day_index(NS, 256, "gift"),
            keys::gift_phone_index(NS, "+821012345678", "gift"),
            keys::prepared_gift(NS, "gift"),
            keys::gift_needing_review(NS, "gift"),
            keys::notifications(NS, "gift"),
            keys::gift_with_unknown_payment(NS, "gift"),
            keys::payment(NS, "gift"),
            keys::archived_payment(NS, "gift"),
            keys::idempotency_record(NS, "gift", &hash),
        ];
        let gift_indexes = vec![
            keys::gift_sender_index(NS, "kim", made),
            keys::gift_link_index(NS, &hash),
            keys::gift_code_index(NS, &hash),
        ];
        let unsettled =
            stored::encode(&UnsettledGift { namespace: NS.into(), gift_id: "gift".into(), ..Default::default() });
        let sale = vec![
            keys::sale(NS, "sale"),
            keys::item_of_sale(NS, "sale", "item"),
            keys::item_counts(NS, "sale", ""),
            keys::order(NS, "sale", "order"),
            keys::unpaid_order(NS, "sale", "item", time, "order"),
            keys::buyer_units(NS, "sale", "item", "kim"),
            keys::seat(NS, "sale", "item", "A-1-1"),
            keys::order_needing_review(NS, "sale", "order"),
            keys::order_with_unknown_payment(NS, "sale", "order"),
            keys::line_counters(NS, "sale"),
            keys::place_in_line(NS, "sale", "kim"),
            keys::line_leavers(NS, "sale", false, 1),
            keys::payment(NS, "sale=order"),
            keys::archived_payment(NS, "sale=order"),
            keys::idempotency_record(NS, "sale=order", &hash),
            keys::archived_voucher_use(NS, "sale=order", 0, 1),
            keys::voucher_use_request_id(NS, "sale=order", 0, &hash),
        ];
        let sale_indexes = vec![keys::user_order_index(NS, "kim", made), keys::voucher_of_code(NS, &hash)];
        let others = vec![
            keys::product(NS, "a=b"),
            keys::shop(NS, "a=b"),
            keys::terminal(NS, "a=b", "till"),
            keys::wallet_idempotency_record(NS, "a=b", "1 0 charge"),
            keys::wallet_history(NS, "a=b", 9),
            business::keys::series(NS, "a=b"),
            business::keys::series_that_keeps_skipping(NS, "a=b"),
            business::keys::debounce(NS, "a=b"),
        ];
        let wallet = vec![
            (keys::wallet(NS, "a=b"), stored::encode(&Wallet { balance_won: 700, ..Wallet::default() })),
            (keys::wallet_total(NS), encode_counter(700)),
        ];
        let user = vec![
            (keys::user(NS, USER), Vec::new()),
            (keys::user_of_login(NS, &hash), stored::encode(&USER.to_owned())),
            (
                keys::pending_erasure(5, USER),
                stored::encode(&PendingErasure { user: USER.into(), ..PendingErasure::default() }),
            ),
        ];
        [
            rows(b"value", parent),
            [rows(b"value", gift), rows(b"gift", gift_indexes), rows(&unsettled, vec![keys::unsettled_gift(9)])]
                .concat(),
            [rows(b"value", sale), rows(&stored::encode(&OrderIndex { sale: "sale".into() }), sale_indexes)].concat(),
            [rows(b"value", others), wallet].concat(),
            user,
        ]
    }

    #[test]
    fn every_table_has_a_rule_that_keeps_its_rows_with_their_record() {
        let copied = [
            (business::keys::calendar(NS, "office"), vec![1]),
            (business::keys::calendar_change_count(NS), vec![2]),
            (vec![keys::GIFT_INDEXING_AND_ERASURE_CURSORS], vec![3]),
            (vec![keys::PROVIDER_ERRORS], vec![4]),
            (vec![keys::LOST_PERIOD], vec![5]),
        ];
        let parent = store(own_rows().concat().into_iter().chain(copied.clone()));
        let examples: BTreeSet<u8> = parent.rows().keys().map(|key| key[0]).collect();
        let tables = golden::table_tags(include_str!("base/keys.rs"));
        for (name, tag) in &tables {
            assert!(rule_for_table(*tag).is_some(), "the table {name} needs a rule in split.rs");
        }
        for (name, tag) in
            tables.iter().chain(&golden::table_tags(include_str!("../../../scheduler/business/src/base/keys.rs")))
        {
            assert!(examples.contains(tag), "the table {name} needs a row in this test");
        }
        assert_eq!(tables.len(), (0..=u8::MAX).filter_map(rule_for_table).count());
        assert_eq!(divide(&parent).unwrap().0, own_rows().map(|own| store(own.into_iter().chain(copied.clone()))));
    }

    #[test]
    fn a_row_that_cannot_be_placed_fails_the_split() {
        for (key, expected) in [
            (vec![0x70], "no rule to split table 0x70"),
            (vec![0xff, 1], "no rule to split table 0xff"),
            (keys::gift(NS, "foreign"), "belongs to another partition"),
            (keys::user(NS, "kim"), "is not the id of a user"),
            (keys::voucher_of_code(NS, b"hash"), "cannot be read"),
            (scheduler::keys::id_record(scheduler::keys::IdHash([1; 16])).to_vec(), "0 of 1 id rows have a trigger"),
        ] {
            let error = divide(&store([(key, Vec::new())])).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
