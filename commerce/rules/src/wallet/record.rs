//! The stored records, commands and answers of wallets.

/// The prepaid money of a user.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Wallet {
    #[prost(string, tag = "1")]
    pub user: String,
    #[prost(uint64, tag = "2")]
    pub balance_won: u64,
    /// The newest changes of the balance, in order.
    #[prost(message, repeated, tag = "3")]
    pub recent_movements: Vec<Movement>,
}

/// The reason for a change of a balance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum MovementKind {
    /// Never stored.
    Unspecified = 0,
    /// The user tops up the wallet.
    Charge = 1,
    /// The user pays an order.
    Debit = 2,
    /// A debit is refunded.
    Refund = 3,
    /// An operator takes money out to correct a top-up. Needs feature level 3.
    Correction = 4,
    /// An operator pays money out to the user. Needs feature level 3.
    Payout = 5,
}

/// A change of a balance, or a rejected debit. It is stored, so that a duplicate command gets the same result.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Movement {
    #[prost(enumeration = "MovementKind", tag = "1")]
    pub kind: i32,
    /// The id of the top-up ([`MovementKind::Charge`]), or of the payment.
    #[prost(string, tag = "2")]
    pub reference: String,
    #[prost(uint64, tag = "3")]
    pub won: u64,
    /// True for a debit that was rejected because the balance was too low.
    #[prost(bool, tag = "4")]
    pub is_rejected_for_low_balance: bool,
    /// The balance after the movement.
    #[prost(uint64, tag = "5")]
    pub balance_won: u64,
    /// The replicated time.
    #[prost(uint64, tag = "6")]
    pub at: u64,
    /// The log entry that applied it.
    #[prost(uint64, tag = "7")]
    pub log_index: u64,
    /// For a debit, the amount that has been refunded.
    #[prost(uint64, tag = "8")]
    pub refunded_won: u64,
}

/// Moves money into a wallet or out of it, once.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Command {
    #[prost(enumeration = "MovementKind", tag = "1")]
    pub kind: i32,
    #[prost(string, tag = "2")]
    pub user: String,
    /// The id that identifies a duplicate request. A refund has the id of its debit.
    #[prost(string, tag = "3")]
    pub deduplication_id: String,
    /// The number of a partial refund; 0 for a debit.
    #[prost(uint32, tag = "4")]
    pub refund_number: u32,
    /// The id that people see: that of the top-up, or of the payment.
    #[prost(string, tag = "5")]
    pub reference: String,
    #[prost(uint64, tag = "6")]
    pub won: u64,
}

/// The answer to a command.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Answer {
    /// The wallet after the command.
    #[prost(message, required, tag = "1")]
    pub wallet: Wallet,
    /// The result of the first request with this id.
    #[prost(message, required, tag = "2")]
    pub movement: Movement,
}
