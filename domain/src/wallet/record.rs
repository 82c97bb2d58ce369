//! What is kept about wallets, and what can be asked of them.

/// Prepaid money of a user.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Wallet {
    /// Whose.
    #[prost(string, tag = "1")]
    pub user: String,
    /// What can be spent.
    #[prost(uint64, tag = "2")]
    pub balance_won: u64,
    /// The newest changes of the balance, in order.
    #[prost(message, repeated, tag = "3")]
    pub movements: Vec<Movement>,
}

/// Why a balance changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum Kind {
    /// Never stored.
    Unspecified = 0,
    /// The user has paid money in.
    Charge = 1,
    /// An order is paid.
    Debit = 2,
    /// Money of a debit comes back.
    Refund = 3,
    /// An operator takes money out to correct a charge. Needs feature level 3.
    Correction = 4,
    /// An operator pays money out to the user. Needs feature level 3.
    Payout = 5,
}

/// The first answer to a command.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Movement {
    /// What was asked.
    #[prost(enumeration = "Kind", tag = "1")]
    pub kind: i32,
    /// The id of the charge, or of the payment.
    #[prost(string, tag = "2")]
    pub reference: String,
    /// How much.
    #[prost(uint64, tag = "3")]
    pub won: u64,
    /// A debit for which the balance was too low.
    #[prost(bool, tag = "4")]
    pub refused: bool,
    /// The balance after it.
    #[prost(uint64, tag = "5")]
    pub balance_won: u64,
    /// When, in replicated time.
    #[prost(uint64, tag = "6")]
    pub at: u64,
    /// The entry that did it.
    #[prost(uint64, tag = "7")]
    pub log_index: u64,
    /// Of a debit: what has come back.
    #[prost(uint64, tag = "8")]
    pub refunded_won: u64,
}

/// Moves money into a wallet or out of it, once.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Command {
    /// Which way.
    #[prost(enumeration = "Kind", tag = "1")]
    pub kind: i32,
    /// Whose wallet.
    #[prost(string, tag = "2")]
    pub user: String,
    /// Makes a repeat the same movement. A refund has the id of its debit.
    #[prost(string, tag = "3")]
    pub id: String,
    /// Number of a partial refund.
    #[prost(uint32, tag = "4")]
    pub part: u32,
    /// What people see: the id of the charge, or of the payment.
    #[prost(string, tag = "5")]
    pub reference: String,
    /// How much.
    #[prost(uint64, tag = "6")]
    pub won: u64,
}

/// The answer to a command.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Answer {
    /// The wallet as it is now.
    #[prost(message, required, tag = "1")]
    pub wallet: Wallet,
    /// What the command did the first time.
    #[prost(message, required, tag = "2")]
    pub movement: Movement,
}
