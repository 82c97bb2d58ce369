//! Generation of ids, whose timestamps follow the server's clock.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status};

use crate::call::{CallOptions, Client};
use crate::connection::Connection;
use crate::error::{Error, Reason};

/// Returns a new UUIDv7 with this machine's time, for use as a trigger id.
pub fn new_id() -> String {
    uuid::Uuid::now_v7().to_string()
}

/// The server's time, estimated from its last response.
#[derive(Debug, Default)]
pub(crate) struct ServerTime(Mutex<Option<Sample>>);

#[derive(Clone, Copy, Debug)]
struct Sample {
    unix_ms: u64,
    /// The time of the response on the client's own clock.
    at: Duration,
}

impl ServerTime {
    /// Records the server time in the headers of a response.
    pub(crate) fn observe(&self, now: Duration, headers: &MetadataMap) {
        let time = headers.get(proto::TIME_HEADER).and_then(|value| value.to_str().ok()?.parse().ok());
        if let Some(unix_ms) = time {
            *self.lock() = Some(Sample { unix_ms, at: now });
        }
    }

    /// Returns a new UUIDv7 with the server's current time, or this machine's until a server has responded. The server
    /// uses that timestamp to reject retries that are too old to deduplicate.
    pub(crate) fn new_id(&self, now: Duration) -> String {
        let Some(Sample { unix_ms, at }) = *self.lock() else { return new_id() };
        let since = u64::try_from(now.saturating_sub(at).as_millis()).unwrap_or(u64::MAX);
        uuid::Builder::from_unix_timestamp_millis(unix_ms.saturating_add(since), &rand::random())
            .into_uuid()
            .to_string()
    }

    fn lock(&self) -> MutexGuard<'_, Option<Sample>> {
        // The value stays valid after a panic.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Client {
    /// Makes a call that the server deduplicates by request id, and rejects if that id is too old. `id` selects the
    /// request's id field, if it has one. An empty id is generated.
    pub(crate) async fn change<Req, Res, F, Fut>(
        &self,
        how: CallOptions,
        mut request: Req,
        id: fn(&mut Req) -> Option<&mut String>,
        send: F,
    ) -> Result<Res, Error>
    where
        Req: Clone,
        F: Fn(Connection, Request<Req>) -> Fut,
        Fut: Future<Output = Result<Response<Res>, Status>>,
    {
        let make = |request: &mut Req| {
            if let Some(id) = id(request) {
                *id = self.new_request_id();
            }
        };
        if !id(&mut request).is_some_and(|id| id.is_empty()) {
            return self.call(how, request, send).await;
        }
        make(&mut request);
        let tries = AtomicU32::new(0);
        let counted = |connection, request| {
            tries.fetch_add(1, Ordering::Relaxed);
            send(connection, request)
        };
        match self.call(how, request.clone(), counted).await {
            // The server's clock is far from ours, which we have only now learned. This was the only attempt and it had
            // no effect, so a new id is safe.
            Err(error) if tries.load(Ordering::Relaxed) == 1 && error.reason() == Some(&Reason::RequestTooOld) => {
                make(&mut request);
                self.call(how, request, send).await
            }
            answer => answer,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_says_the_time_of_the_server() {
        let time_of = |id: String| {
            let id = uuid::Uuid::try_parse(&id).expect("a UUID");
            assert_eq!(id.get_version_num(), 7);
            id.as_u128() >> 80
        };
        let time = ServerTime::default();
        assert!(time_of(time.new_id(Duration::ZERO)) > 1_700_000_000_000, "of this machine");
        let mut headers = MetadataMap::new();
        for (said, expected) in [("1000000", 1_005_000), ("soon", 1_005_000), ("7000", 12_000)] {
            headers.insert(proto::TIME_HEADER, said.parse().expect("a value"));
            time.observe(Duration::from_secs(1), &headers);
            assert_eq!(time_of(time.new_id(Duration::from_secs(6))), expected, "{said}");
        }
    }
}
