//! The machine's clock, which all processes of a run share, and conversions to the protocol's time types.

use std::time::{SystemTime, UNIX_EPOCH};

/// Returns the microseconds since the Unix epoch.
#[must_use]
pub fn now_us() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| i64::try_from(since.as_micros()).unwrap_or(i64::MAX))
}

/// Returns the milliseconds since the Unix epoch.
#[must_use]
pub fn now_ms() -> i64 {
    now_us() / 1_000
}

/// Converts milliseconds since the Unix epoch to the protocol's type.
#[must_use]
pub fn timestamp(ms: i64) -> prost_types::Timestamp {
    prost_types::Timestamp {
        seconds: ms.div_euclid(1_000),
        nanos: i32::try_from(ms.rem_euclid(1_000)).unwrap_or(0) * 1_000_000,
    }
}

/// Converts a duration to the protocol's type.
#[must_use]
pub fn duration(length: std::time::Duration) -> prost_types::Duration {
    prost_types::Duration {
        seconds: i64::try_from(length.as_secs()).unwrap_or(i64::MAX),
        nanos: i32::try_from(length.subsec_nanos()).unwrap_or(0),
    }
}
