//! Converts stored times, in Unix milliseconds, to the public protocol.

use node::wire::timestamp_to_proto;
use scheduler::time::Timestamp;

pub(crate) fn proto_time(ms: u64) -> prost_types::Timestamp {
    timestamp_to_proto(Timestamp::from_millis(ms))
}

/// Converts a timestamp for which 0 means none.
pub(crate) fn optional_proto_time(ms: u64) -> Option<prost_types::Timestamp> {
    (ms != 0).then(|| proto_time(ms))
}
