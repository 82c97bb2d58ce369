//! What can be asked of sales, and what is answered: the stored form, apart from the public protocol.

use bytes::Bytes;
use scheduler::command::LocalTime;

use super::line_record::{Line, Place};
use super::record::{Counts, Item, Order, Sale};
use super::tally::Tally;
use crate::payment::Ask;
use crate::secret::Secret;

/// One command. `None` after decoding means a kind that this build does not know.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Command {
    /// Which.
    #[prost(oneof = "Kind", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16")]
    pub kind: Option<Kind>,
}

/// The kinds of command.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum Kind {
    /// Creates or changes a sale.
    #[prost(message, tag = "1")]
    Put(PutSale),
    /// Opens it now.
    #[prost(message, tag = "2")]
    Open(OpenSale),
    /// Closes it now.
    #[prost(message, tag = "3")]
    Close(CloseSale),
    /// A user wants units.
    #[prost(message, tag = "4")]
    PlaceOrder(PlaceOrder),
    /// What was answered without the log.
    #[prost(message, tag = "5")]
    Tally(Tally),
    /// Uses a voucher.
    #[prost(message, tag = "6")]
    UseVoucher(UseVoucher),
    /// Undoes that.
    #[prost(message, tag = "7")]
    ReturnVoucher(ReturnVoucher),
    /// Pays an order.
    #[prost(message, tag = "8")]
    PayOrder(PayOrder),
    /// Gives an order up.
    #[prost(message, tag = "9")]
    CancelOrder(CancelOrder),
    /// Lets an order fail that was not paid in time.
    #[prost(message, tag = "10")]
    EndOrder(EndOrder),
    /// Changes a user's place in the line.
    #[prost(message, tag = "11")]
    MoveInLine(MoveInLine),
    /// Ends old offers to enter.
    #[prost(message, tag = "12")]
    EndOffers(EndOffers),
    /// Does what time does to a sale.
    #[prost(message, tag = "13")]
    Tend(Tend),
    /// Approves or rejects an order. Needs feature level 3.
    #[prost(message, tag = "14")]
    DecideOrder(DecideOrder),
    /// Refunds a chosen amount. Needs feature level 3.
    #[prost(message, tag = "15")]
    RefundOrder(RefundOrder),
    /// Extends vouchers. Needs feature level 3.
    #[prost(message, tag = "16")]
    ExtendVoucher(ExtendVoucher),
}

/// Creates or changes a sale.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PutSale {
    /// What it is from now on; its version is not looked at.
    #[prost(message, optional, tag = "1")]
    pub sale: Option<Sale>,
    /// Everything that is on sale.
    #[prost(message, repeated, tag = "2")]
    pub items: Vec<Item>,
    /// Of the sale that is there; 0: whatever there is.
    #[prost(uint64, tag = "3")]
    pub expected_version: u64,
    /// Rejects the command if the sale exists with other settings.
    #[prost(bool, tag = "4")]
    pub create_only: bool,
}

/// Opens a sale now.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct OpenSale {
    /// Which.
    #[prost(string, tag = "1")]
    pub sale: String,
    /// When it closes; 0: as before.
    #[prost(uint64, tag = "2")]
    pub closes_at: u64,
    /// That time as it was given, where it was a local one.
    #[prost(message, optional, tag = "3")]
    pub closes_local: Option<LocalTime>,
}

/// Closes a sale now.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CloseSale {
    /// Which.
    #[prost(string, tag = "1")]
    pub sale: String,
}

/// A user wants units of an item.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PlaceOrder {
    /// Of which sale.
    #[prost(string, tag = "1")]
    pub sale: String,
    /// Makes a repeat the same order.
    #[prost(string, tag = "2")]
    pub id: String,
    /// Of which item.
    #[prost(string, tag = "3")]
    pub item: String,
    /// Who.
    #[prost(string, tag = "4")]
    pub user: String,
    /// How many: 1..10.
    #[prost(uint32, tag = "5")]
    pub units: u32,
    /// What was drawn for the vouchers, one for each unit. Of no use if there is a price.
    #[prost(message, repeated, tag = "6")]
    pub codes: Vec<Secret>,
    /// One for each unit, if the item has named seats.
    #[prost(string, repeated, tag = "7")]
    pub seats: Vec<String>,
    /// Who gives it by hand: free of charge, whatever the times, the line and the limit say.
    #[prost(string, tag = "8")]
    pub given_by: String,
}

/// Pays an order.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PayOrder {
    /// Of which sale.
    #[prost(string, tag = "1")]
    pub sale: String,
    /// Which.
    #[prost(string, tag = "2")]
    pub order: String,
    /// What the provider gave the payer.
    #[prost(message, optional, tag = "3")]
    pub payment: Option<Ask>,
    /// What was drawn for the vouchers, one for each unit.
    #[prost(message, repeated, tag = "4")]
    pub codes: Vec<Secret>,
}

/// Gives an order up.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CancelOrder {
    /// Of which sale.
    #[prost(string, tag = "1")]
    pub sale: String,
    /// Which.
    #[prost(string, tag = "2")]
    pub order: String,
    /// So many unused units, the last ones first. Without this, `seats` and `vouchers`: all that are left.
    #[prost(uint32, tag = "3")]
    pub units: u32,
    /// These seats.
    #[prost(string, repeated, tag = "4")]
    pub seats: Vec<String>,
    /// These vouchers, counted from 1.
    #[prost(uint32, repeated, tag = "5")]
    pub vouchers: Vec<u32>,
    /// The whole price goes back, whatever the terms say and whether they were used or not.
    #[prost(bool, tag = "6")]
    pub in_full: bool,
    /// Tells a repeated request; 16 bytes, or empty.
    #[prost(bytes = "bytes", tag = "7")]
    pub request: Bytes,
    /// Rejects the command if it would refund another sum.
    #[prost(uint64, optional, tag = "8")]
    pub expected_won: Option<u64>,
}

/// Lets an order fail that was not paid in time.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct EndOrder {
    /// Of which sale.
    #[prost(string, tag = "1")]
    pub sale: String,
    /// Which.
    #[prost(string, tag = "2")]
    pub order: String,
}

/// What happens to a place.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum Move {
    /// Never sent.
    Unspecified = 0,
    /// The user wants one.
    Join = 1,
    /// The user takes the offer to enter.
    Enter = 2,
    /// The user gives it up.
    Leave = 3,
    /// Its time is up.
    End = 4,
}

/// Changes a user's place in the line.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MoveInLine {
    /// Of which sale.
    #[prost(string, tag = "1")]
    pub sale: String,
    /// Whose.
    #[prost(string, tag = "2")]
    pub user: String,
    /// What happens.
    #[prost(enumeration = "Move", tag = "3")]
    pub what: i32,
    /// Only the place that this command made; 0: the user's newest.
    #[prost(uint64, tag = "4")]
    pub made: u64,
    /// Which queue the user joins.
    #[prost(bool, tag = "5")]
    pub priority: bool,
}

/// Ends old offers to enter.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct EndOffers {
    /// Of which sale.
    #[prost(string, tag = "1")]
    pub sale: String,
}

/// Does what time does to a sale.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Tend {
    /// Which.
    #[prost(string, tag = "1")]
    pub sale: String,
    /// Its version when this was scheduled.
    #[prost(uint64, tag = "2")]
    pub version: u64,
    /// Places up to this user's are deleted.
    #[prost(string, tag = "3")]
    pub after_user: String,
    /// Orders up to this one were looked at.
    #[prost(string, tag = "4")]
    pub after_order: String,
}

/// Uses a voucher.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct UseVoucher {
    /// Keyed hash of its code.
    #[prost(bytes = "bytes", tag = "1")]
    pub code: Bytes,
    /// Tells a repeated request; 16 bytes, or empty.
    #[prost(bytes = "bytes", tag = "2")]
    pub request: Bytes,
    /// Where, at most 64 characters.
    #[prost(string, tag = "3")]
    pub shop: String,
    /// What is spent of a gift card.
    #[prost(uint64, tag = "4")]
    pub amount_won: u64,
    /// The caller's API key; empty: none.
    #[prost(string, tag = "5")]
    pub key_id: String,
    /// Present if that is a shop key.
    #[prost(message, optional, tag = "6")]
    pub shop_key: Option<ShopKey>,
    /// The expected sale; empty: any.
    #[prost(string, tag = "7")]
    pub sale: String,
    /// The expected item; empty: any.
    #[prost(string, tag = "8")]
    pub item: String,
    /// The expected show; empty: any.
    #[prost(string, tag = "9")]
    pub show: String,
}

/// Undoes the use of a voucher.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ReturnVoucher {
    /// Keyed hash of its code.
    #[prost(bytes = "bytes", tag = "1")]
    pub code: Bytes,
    /// The request that used it; empty: the newest use.
    #[prost(bytes = "bytes", tag = "2")]
    pub request: Bytes,
    /// Present if the caller has a shop key.
    #[prost(message, optional, tag = "3")]
    pub shop_key: Option<ShopKey>,
    /// The number of the use, instead of `request`; 0: none.
    #[prost(uint32, tag = "4")]
    pub number: u32,
}

/// An API key of the role `shop`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ShopKey {
    /// The id of the key.
    #[prost(string, tag = "1")]
    pub id: String,
    /// The shop that the key is bound to; empty: none.
    #[prost(string, tag = "2")]
    pub shop: String,
}

/// Approves or rejects an order.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DecideOrder {
    /// The id of the sale.
    #[prost(string, tag = "1")]
    pub sale: String,
    /// The id of the order.
    #[prost(string, tag = "2")]
    pub order: String,
    /// The decision.
    #[prost(bool, tag = "3")]
    pub approved: bool,
    /// The reason of a rejection.
    #[prost(string, tag = "4")]
    pub reason: String,
}

/// Refunds a chosen amount of an order.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RefundOrder {
    /// The id of the sale.
    #[prost(string, tag = "1")]
    pub sale: String,
    /// The id of the order.
    #[prost(string, tag = "2")]
    pub order: String,
    /// The amount.
    #[prost(uint64, tag = "3")]
    pub won: u64,
    /// The gift card to take it from, counted from 1; 0: the only one, or none.
    #[prost(uint32, tag = "4")]
    pub voucher: u32,
    /// The request id, of 16 bytes.
    #[prost(bytes = "bytes", tag = "5")]
    pub request: Bytes,
}

/// Moves the expiry of vouchers to a later time.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ExtendVoucher {
    /// The id of the sale.
    #[prost(string, tag = "1")]
    pub sale: String,
    /// The id of the order.
    #[prost(string, tag = "2")]
    pub order: String,
    /// The vouchers, counted from 1; empty: all that are neither used up nor revoked.
    #[prost(uint32, repeated, tag = "3")]
    pub vouchers: Vec<u32>,
    /// The new expiry.
    #[prost(uint64, tag = "4")]
    pub until: u64,
}

/// The answer to a command: what it was about, as it is now.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Answer {
    /// The sale.
    #[prost(message, optional, tag = "1")]
    pub sale: Option<Sale>,
    /// Its items, in the order of their ids.
    #[prost(message, repeated, tag = "2")]
    pub items: Vec<Stocked>,
    /// The order.
    #[prost(message, optional, tag = "3")]
    pub order: Option<Order>,
    /// Which of its vouchers.
    #[prost(uint32, tag = "4")]
    pub voucher: u32,
    /// What the voucher is for.
    #[prost(message, optional, tag = "5")]
    pub item: Option<Item>,
    /// The counters of the sale's line.
    #[prost(message, optional, tag = "6")]
    pub line: Option<Line>,
    /// The user's place in it.
    #[prost(message, optional, tag = "7")]
    pub place: Option<Place>,
    /// The use to be returned has not arrived. It will be rejected if it does.
    #[prost(bool, tag = "8")]
    pub is_use_unknown: bool,
}

/// An item and what became of it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Stocked {
    /// The item.
    #[prost(message, optional, tag = "1")]
    pub item: Option<Item>,
    /// Units given out, and results.
    #[prost(message, optional, tag = "2")]
    pub counts: Option<Counts>,
    /// Its seats that are held or sold through other price classes of its show.
    #[prost(uint32, tag = "3")]
    pub taken_elsewhere: u32,
}

impl Stocked {
    /// Returns the units that can be ordered.
    pub fn free(&self) -> u32 {
        let stock = self.item.as_ref().map_or(0, |item| item.stock);
        self.counts.as_ref().map_or(stock, |counts| counts.free(stock)).saturating_sub(self.taken_elsewhere)
    }
}
