//! Generation of ids, whose timestamps follow the server's clock.

use std::time::Duration;

use parking_lot::Mutex;
use tonic::metadata::MetadataMap;

/// Returns a new UUIDv7 with this machine's time, for use as a trigger id.
pub fn new_id() -> String {
    uuid::Uuid::now_v7().to_string()
}

/// The server's time, estimated from its last response.
#[derive(Debug, Default)]
pub(crate) struct ServerTime(Mutex<Option<TimeSample>>);

#[derive(Clone, Copy, Debug)]
struct TimeSample {
    unix_ms: u64,
    /// The time of the response on the client's own clock.
    received_at: Duration,
}

impl ServerTime {
    /// Records the server time in the headers of a response.
    pub(crate) fn update_from_response(&self, now: Duration, headers: &MetadataMap) {
        let time = headers.get(proto::TIME_HEADER).and_then(|value| value.to_str().ok()?.parse().ok());
        if let Some(unix_ms) = time {
            *self.0.lock() = Some(TimeSample { unix_ms, received_at: now });
        }
    }

    /// Returns a new UUIDv7 with the server's current time, or this machine's until a server has responded. The server
    /// uses that timestamp to reject retries that are too old to deduplicate.
    pub(crate) fn new_timestamped_uuid(&self, now: Duration) -> String {
        let Some(TimeSample { unix_ms, received_at }) = *self.0.lock() else { return new_id() };
        let elapsed_ms = u64::try_from(now.saturating_sub(received_at).as_millis()).unwrap_or(u64::MAX);
        uuid::Builder::from_unix_timestamp_millis(unix_ms.saturating_add(elapsed_ms), &rand::random())
            .into_uuid()
            .to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_has_the_time_of_the_server() {
        let time_of = |id: String| {
            let id = uuid::Uuid::try_parse(&id).expect("a UUID");
            assert_eq!(id.get_version_num(), 7);
            id.as_u128() >> 80
        };
        let time = ServerTime::default();
        assert!(time_of(time.new_timestamped_uuid(Duration::ZERO)) > 1_700_000_000_000, "of this machine");
        let mut headers = MetadataMap::new();
        for (header, expected) in [("1000000", 1_005_000), ("soon", 1_005_000), ("7000", 12_000)] {
            headers.insert(proto::TIME_HEADER, header.parse().expect("a value"));
            time.update_from_response(Duration::from_secs(1), &headers);
            assert_eq!(time_of(time.new_timestamped_uuid(Duration::from_secs(6))), expected, "{header}");
        }
    }
}
