//! The commands and answers of sales, as the log stores them. This format is separate from the public protocol.
//!
//! An order takes *units* of an item. A *show* is a performance, whose *price classes* are items that share its seats.
//! An *offer* lets a user at the front of the line enter the sale. A *gift card* is a voucher with a balance in won.

use bytes::Bytes;
use scheduler::command::LocalTime;

use super::ordering::order_record::Order;
use super::ordering::tally::UnloggedOrderTally;
use super::record::{Item, ItemCounts, Sale};
use super::waiting_line::line_record::{LineCounters, Place};
use crate::base::secret::HashedAndEncryptedSecret;
use crate::payment::PaymentAuthorization;
use crate::redemption::ShopApiKey;

/// One command. If `kind` is `None` after decoding, this build does not know the kind.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Command {
    #[prost(oneof = "CommandKind", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17")]
    pub kind: Option<CommandKind>,
}

/// The kinds of command.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
#[expect(clippy::large_enum_variant, reason = "a command lives only while it is encoded or applied")]
pub enum CommandKind {
    /// Creates or changes a sale.
    #[prost(message, tag = "1")]
    Put(PutSale),
    /// Opens a sale now.
    #[prost(message, tag = "2")]
    Open(OpenSale),
    /// Closes a sale now.
    #[prost(message, tag = "3")]
    Close(CloseSale),
    /// Places an order.
    #[prost(message, tag = "4")]
    PlaceOrder(PlaceOrder),
    /// Adds to the counts of the orders that the leader answered without a log entry of their own.
    #[prost(message, tag = "5")]
    UnloggedOrderTally(UnloggedOrderTally),
    /// Uses a voucher.
    #[prost(message, tag = "6")]
    UseVoucher(UseVoucher),
    /// Undoes the use of a voucher.
    #[prost(message, tag = "7")]
    ReturnVoucher(ReturnVoucher),
    /// Pays an order.
    #[prost(message, tag = "8")]
    PayOrder(PayOrder),
    /// Cancels an order, or some of its units.
    #[prost(message, tag = "9")]
    CancelOrder(CancelOrder),
    /// Ends the hold of an order that was not paid in time.
    #[prost(message, tag = "10")]
    ExpireOrder(ExpireOrder),
    /// Changes a user's place in the line.
    #[prost(message, tag = "11")]
    ChangePlaceInLine(ChangePlaceInLine),
    /// Expires unused offers to enter.
    #[prost(message, tag = "12")]
    ExpireOffers(ExpireOffers),
    /// Runs the housekeeping of a sale.
    #[prost(message, tag = "13")]
    Housekeeping(Housekeeping),
    /// Approves or rejects an order. Needs feature level 3.
    #[prost(message, tag = "14")]
    DecideOrder(DecideOrder),
    /// Refunds a chosen amount. Needs feature level 3.
    #[prost(message, tag = "15")]
    RefundOrder(RefundOrder),
    /// Extends vouchers. Needs feature level 3.
    #[prost(message, tag = "16")]
    ExtendVoucher(ExtendVoucher),
    /// Replaces the code of a voucher, and may pass it to another user. Needs feature level 4.
    #[prost(message, tag = "17")]
    ReissueVoucher(ReissueVoucher),
}

/// Creates or changes a sale.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PutSale {
    /// The new settings. Their version is ignored.
    #[prost(message, optional, tag = "1")]
    pub sale: Option<Sale>,
    /// All items of the sale.
    #[prost(message, repeated, tag = "2")]
    pub items: Vec<Item>,
    /// The version to replace; 0 matches any.
    #[prost(uint64, tag = "3")]
    pub expected_version: u64,
    /// Rejects the command if the sale exists with other settings.
    #[prost(bool, tag = "4")]
    pub create_only: bool,
}

/// Opens a sale now.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct OpenSale {
    #[prost(string, tag = "1")]
    pub sale: String,
    /// The new closing time; 0 keeps the old one.
    #[prost(uint64, tag = "2")]
    pub closes_at: u64,
    /// `closes_at` as the caller gave it, if that was a local time.
    #[prost(message, optional, tag = "3")]
    pub closes_at_local: Option<LocalTime>,
}

/// Closes a sale now.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CloseSale {
    #[prost(string, tag = "1")]
    pub sale: String,
}

/// Orders units of an item for a user.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PlaceOrder {
    #[prost(string, tag = "1")]
    pub sale: String,
    /// The order id, which also identifies a duplicate request.
    #[prost(string, tag = "2")]
    pub id: String,
    #[prost(string, tag = "3")]
    pub item: String,
    #[prost(string, tag = "4")]
    pub user: String,
    /// The number of units: 1..10.
    #[prost(uint32, tag = "5")]
    pub units: u32,
    /// The generated voucher codes, one for each unit. Ignored if the order has a price, because [`PayOrder`] then
    /// brings them.
    #[prost(message, repeated, tag = "6")]
    pub codes: Vec<HashedAndEncryptedSecret>,
    /// One for each unit, if the item has named seats.
    #[prost(string, repeated, tag = "7")]
    pub seats: Vec<String>,
    /// The operator who issues the order manually; empty for a user's own order. Such an order is free, and ignores
    /// the sale's times, the line and the user limit.
    #[prost(string, tag = "8")]
    pub given_by: String,
}

/// Pays an order.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PayOrder {
    #[prost(string, tag = "1")]
    pub sale: String,
    #[prost(string, tag = "2")]
    pub order: String,
    /// The payment that the payer has authorized with the provider.
    #[prost(message, optional, tag = "3")]
    pub payment: Option<PaymentAuthorization>,
    /// The generated voucher codes, one for each unit.
    #[prost(message, repeated, tag = "4")]
    pub codes: Vec<HashedAndEncryptedSecret>,
}

/// Cancels an order, or some of its units.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CancelOrder {
    #[prost(string, tag = "1")]
    pub sale: String,
    #[prost(string, tag = "2")]
    pub order: String,
    /// The number of units to cancel: unused ones first, starting at the last voucher. If this, `seats` and
    /// `voucher_numbers` are all empty, all remaining units are cancelled.
    #[prost(uint32, tag = "3")]
    pub units: u32,
    /// The seats to cancel.
    #[prost(string, repeated, tag = "4")]
    pub seats: Vec<String>,
    /// The vouchers to cancel, counted from 1.
    #[prost(uint32, repeated, tag = "5")]
    pub voucher_numbers: Vec<u32>,
    /// Refunds the whole price, regardless of the cancellation terms, and even if vouchers were used.
    #[prost(bool, tag = "6")]
    pub in_full: bool,
    /// The request id: 16 bytes, or empty.
    #[prost(bytes = "bytes", tag = "7")]
    pub request_id: Bytes,
    /// Rejects the command if it would refund another sum.
    #[prost(uint64, optional, tag = "8")]
    pub expected_refund_won: Option<u64>,
}

/// Ends the hold of an order that was not paid in time.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ExpireOrder {
    #[prost(string, tag = "1")]
    pub sale: String,
    #[prost(string, tag = "2")]
    pub order: String,
}

/// An action on a user's place in the waiting line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum LineAction {
    /// Never sent.
    Unspecified = 0,
    /// The user joins the line.
    Join = 1,
    /// The user accepts the offer to enter.
    Enter = 2,
    /// The user leaves the line.
    Leave = 3,
    /// The time of a user who has entered the sale is up.
    Expire = 4,
}

/// Changes a user's place in the line.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ChangePlaceInLine {
    #[prost(string, tag = "1")]
    pub sale: String,
    #[prost(string, tag = "2")]
    pub user: String,
    #[prost(enumeration = "LineAction", tag = "3")]
    pub action: i32,
    /// The generation of the command that created the place; 0: the user's newest place.
    #[prost(uint64, tag = "4")]
    pub created_generation: u64,
    /// Whether the user joins the priority queue.
    #[prost(bool, tag = "5")]
    pub priority: bool,
}

/// Expires unused offers to enter.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ExpireOffers {
    #[prost(string, tag = "1")]
    pub sale: String,
}

/// Runs one batch of a sale's housekeeping, which admits the first users at the opening and later deletes old rows.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Housekeeping {
    #[prost(string, tag = "1")]
    pub sale: String,
    /// The version of the sale when this was scheduled.
    #[prost(uint64, tag = "2")]
    pub sale_version: u64,
    /// The cursor among places: the last user whose place an earlier batch deleted.
    #[prost(string, tag = "3")]
    pub after_user: String,
    /// The cursor among orders: the last order that an earlier batch examined.
    #[prost(string, tag = "4")]
    pub after_order: String,
}

/// Uses a voucher.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct UseVoucher {
    /// The keyed hash of the voucher's code.
    #[prost(bytes = "bytes", tag = "1")]
    pub code_hash: Bytes,
    /// The request id: 16 bytes, or empty.
    #[prost(bytes = "bytes", tag = "2")]
    pub request_id: Bytes,
    /// The place of use, at most 64 characters.
    #[prost(string, tag = "3")]
    pub shop: String,
    /// For a gift card, the amount to spend.
    #[prost(uint64, tag = "4")]
    pub amount_won: u64,
    /// The id of the caller's API key; empty: none.
    #[prost(string, tag = "5")]
    pub api_key_id: String,
    /// Present if that API key has the role `shop`.
    #[prost(message, optional, tag = "6")]
    pub shop_key: Option<ShopApiKey>,
    /// The expected sale; empty: any.
    #[prost(string, tag = "7")]
    pub expected_sale_id: String,
    /// The expected item; empty: any.
    #[prost(string, tag = "8")]
    pub expected_item_id: String,
    /// The expected show; empty: any.
    #[prost(string, tag = "9")]
    pub expected_show: String,
}

/// Undoes the use of a voucher.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ReturnVoucher {
    /// The keyed hash of the voucher's code.
    #[prost(bytes = "bytes", tag = "1")]
    pub code_hash: Bytes,
    /// The request id of the use; empty: the newest use.
    #[prost(bytes = "bytes", tag = "2")]
    pub use_request_id: Bytes,
    /// Present if the caller's API key has the role `shop`.
    #[prost(message, optional, tag = "3")]
    pub shop_key: Option<ShopApiKey>,
    /// The number of the use, instead of `use_request_id`; 0: none.
    #[prost(uint32, tag = "4")]
    pub use_number: u32,
}

/// Approves or rejects an order.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DecideOrder {
    #[prost(string, tag = "1")]
    pub sale: String,
    #[prost(string, tag = "2")]
    pub order: String,
    #[prost(bool, tag = "3")]
    pub approved: bool,
    /// The reason of a rejection.
    #[prost(string, tag = "4")]
    pub reason: String,
}

/// Refunds a chosen amount of an order.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RefundOrder {
    #[prost(string, tag = "1")]
    pub sale: String,
    #[prost(string, tag = "2")]
    pub order: String,
    #[prost(uint64, tag = "3")]
    pub won: u64,
    /// The gift card to take it from, counted from 1; 0: the only one, or none.
    #[prost(uint32, tag = "4")]
    pub voucher_number: u32,
    /// The request id, of 16 bytes.
    #[prost(bytes = "bytes", tag = "5")]
    pub request_id: Bytes,
}

/// Moves the expiry of vouchers to a later time.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ExtendVoucher {
    #[prost(string, tag = "1")]
    pub sale: String,
    #[prost(string, tag = "2")]
    pub order: String,
    /// The vouchers, counted from 1; empty: all that are neither used up nor revoked.
    #[prost(uint32, repeated, tag = "3")]
    pub voucher_numbers: Vec<u32>,
    /// The new expiry.
    #[prost(uint64, tag = "4")]
    pub valid_until: u64,
}

/// Replaces the code of a voucher, and may pass it to another user.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ReissueVoucher {
    #[prost(string, tag = "1")]
    pub sale: String,
    #[prost(string, tag = "2")]
    pub order: String,
    /// The voucher, counted from 1; 0: the only one.
    #[prost(uint32, tag = "3")]
    pub voucher_number: u32,
    /// The user who gets the voucher; empty: it stays with its current user.
    #[prost(string, tag = "4")]
    pub new_holder: String,
    /// The generated code.
    #[prost(message, optional, tag = "5")]
    pub code: Option<HashedAndEncryptedSecret>,
    /// The request id, of 16 bytes.
    #[prost(bytes = "bytes", tag = "6")]
    pub request_id: Bytes,
}

/// The answer to a command: the records that it was about, as it left them.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Answer {
    #[prost(message, optional, tag = "1")]
    pub sale: Option<Sale>,
    /// The sale's items, in the order of their ids.
    #[prost(message, repeated, tag = "2")]
    pub items: Vec<ItemWithCounts>,
    #[prost(message, optional, tag = "3")]
    pub order: Option<Order>,
    /// The index of the voucher in the order.
    #[prost(uint32, tag = "4")]
    pub voucher_index: u32,
    /// The voucher's item.
    #[prost(message, optional, tag = "5")]
    pub item: Option<Item>,
    /// The counters of the sale's line.
    #[prost(message, optional, tag = "6")]
    pub line_counters: Option<LineCounters>,
    /// The user's place in the line.
    #[prost(message, optional, tag = "7")]
    pub place: Option<Place>,
    /// True if the use that was to be undone has not arrived. It will be rejected if it does.
    #[prost(bool, tag = "8")]
    pub is_use_unknown: bool,
}

impl Answer {
    pub(super) fn with_order(order: Order) -> Self {
        Self { order: Some(order), ..Self::default() }
    }
}

/// An item with its counters.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ItemWithCounts {
    #[prost(message, optional, tag = "1")]
    pub item: Option<Item>,
    #[prost(message, optional, tag = "2")]
    pub counts: Option<ItemCounts>,
    /// Its seats that are held or sold through other price classes of its show.
    #[prost(uint32, tag = "3")]
    pub taken_by_other_price_classes: u32,
}

impl ItemWithCounts {
    /// Returns the units that are neither held nor sold.
    pub fn free_units(&self) -> u32 {
        let stock = self.item.as_ref().map_or(0, |item| item.stock);
        self.counts
            .as_ref()
            .map_or(stock, |counts| counts.free_units(stock))
            .saturating_sub(self.taken_by_other_price_classes)
    }
}
