//! The command that takes a batch of prepared gifts one step further.

use crate::gift::GiftSecrets;
use crate::notification::Channel;

/// Takes a step for each listed gift. A gift that is not ready for its step is left as it is.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Command {
    #[prost(message, repeated, tag = "1")]
    pub prepare: Vec<Prepare>,
    #[prost(message, repeated, tag = "2")]
    pub begin: Vec<Begin>,
    /// The ids of sent gifts to settle.
    #[prost(string, repeated, tag = "3")]
    pub settle: Vec<String>,
}

/// Prepares a RESERVED gift that is not due yet.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Prepare {
    #[prost(string, tag = "1")]
    pub gift: String,
    #[prost(message, optional, tag = "2")]
    pub secrets: Option<GiftSecrets>,
}

/// Requests the first turn of a prepared gift. If it is not granted, the caller uses
/// [`BeginSend`](crate::gift::BeginSend).
#[derive(Clone, PartialEq, prost::Message)]
pub struct Begin {
    #[prost(string, tag = "1")]
    pub gift: String,
    /// The version from which the caller builds the message.
    #[prost(uint64, tag = "2")]
    pub version: u64,
    #[prost(uint64, tag = "3")]
    pub expires_at: u64,
    #[prost(uint64, repeated, tag = "4")]
    pub remind_at: Vec<u64>,
    /// The first channels of the gift, if the executor has no provider for them. Ignored below feature level 4.
    #[prost(enumeration = "Channel", repeated, tag = "5")]
    pub passed_over: Vec<i32>,
    /// The channel that follows `passed_over`, if that is not empty.
    #[prost(enumeration = "Channel", tag = "6")]
    pub channel: i32,
    /// As in [`BeginSend`](crate::gift::BeginSend).
    #[prost(fixed64, tag = "7")]
    pub nonce: u64,
}
