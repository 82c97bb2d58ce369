//! The command that advances a batch of prepared gifts: it prepares them, begins to send them, or settles them.

use crate::gift::GiftSecrets;
use crate::notification::Channel;

/// Advances each listed gift. A gift that is not in the right state for its list is left as it is.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Command {
    #[prost(message, repeated, tag = "1")]
    pub gifts_to_prepare: Vec<Prepare>,
    #[prost(message, repeated, tag = "2")]
    pub turns_to_begin: Vec<BeginFirstTurn>,
    /// The ids of sent gifts to settle: their prepared row is merged into the gift's own row.
    #[prost(string, repeated, tag = "3")]
    pub gift_ids_to_settle: Vec<String>,
}

/// Prepares a RESERVED gift that is not due yet.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Prepare {
    #[prost(string, tag = "1")]
    pub gift_id: String,
    /// The recipient's secret URL and the redemption code that the gift will get.
    #[prost(message, optional, tag = "2")]
    pub secrets: Option<GiftSecrets>,
}

/// Requests the first turn (an executor's permission to send) of a prepared gift. If it is not granted, the caller uses
/// [`BeginSend`](crate::gift::BeginSend).
#[derive(Clone, PartialEq, prost::Message)]
pub struct BeginFirstTurn {
    #[prost(string, tag = "1")]
    pub gift_id: String,
    /// The version of the gift from which the caller builds the message.
    #[prost(uint64, tag = "2")]
    pub expected_version: u64,
    /// The gift's expiry, if it is sent now.
    #[prost(uint64, tag = "3")]
    pub expires_at: u64,
    /// The times of the gift's reminders, if it is sent now.
    #[prost(uint64, repeated, tag = "4")]
    pub remind_at: Vec<u64>,
    /// The first channels of the gift, if the executor has no provider for them. Ignored below feature level 4.
    #[prost(enumeration = "Channel", repeated, tag = "5")]
    pub skipped_channels: Vec<i32>,
    /// The channel to send on instead, if `skipped_channels` is not empty.
    #[prost(enumeration = "Channel", tag = "6")]
    pub channel: i32,
    /// A random number by which a retry of the request is recognized, as in [`BeginSend`](crate::gift::BeginSend).
    #[prost(fixed64, tag = "7")]
    pub nonce: u64,
}
