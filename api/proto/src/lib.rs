//! The public protocol of Bosingak: messages, clients and servers generated from `proto/`.
//!
//! Units, ranges, errors and durability are stated beside each field and call in the `.proto` files, which are the
//! reference; generated items carry those texts. A package `bosingak.gift.v1` is the module `gift::v1`.

#![allow(
    clippy::all,
    missing_docs,
    clippy::allow_attributes_without_reason,
    reason = "generated code: its documentation is that of the .proto files"
)]

pub mod calls;
mod codec;
mod operations;

pub use codec::Codec;

/// Header of every answer, over gRPC and HTTP: the server's time, in milliseconds since 1970. The time in a request id is to be this one,
/// which may be far from that of the caller's machine.
pub const TIME_HEADER: &str = "bosingak-time";

mod generated {
    include!(concat!(env!("OUT_DIR"), "/modules.rs"));
}
pub use generated::bosingak::*;

/// The encoded `FileDescriptorSet` of all files, for reflection and for JSON.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));

/// `google.rpc.Status`, as results of single items carry it.
pub use tonic_types::Status as RpcStatus;

/// Says "none" in `RetryPolicy::jitter_percent` and `Product::remind_days` of a request, where 0 and an empty list mean "not set".
pub const NONE: u32 = u32::MAX;
