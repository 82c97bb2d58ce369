//! Streams a business record, such as a gift: its current state, and then each change until the state is final.

use std::time::{Duration, Instant};

use futures::Stream;
use node::call::CallContext;
use node::error::Error;
use node::wire::RetryHorizon;
use rpc::calls::Handler;

use crate::subscription::RecordSubscription;

/// A stream that reads from another node survives a change of the leader, but ends after an outage of this length.
const OUTAGE_MAX: Duration = Duration::from_secs(15);
/// The interval between reads during an outage.
const RETRY_EVERY: Duration = Duration::from_millis(500);

/// A record whose changes can be streamed.
pub(crate) trait WatchedRecord: Clone + Send + Sync + 'static {
    /// Returns whether this state should be sent after `previous`, the last one that was sent.
    fn supersedes(&self, previous: &Self) -> bool;
    /// Returns whether this state ends the stream.
    fn is_final(&self) -> bool;
    /// Returns the time after which to read the record again, even without a change notification. Every record needs
    /// this, because a replica that catches up from a snapshot does not notify watchers.
    fn poll_interval(&self) -> Duration {
        Duration::from_secs(5)
    }
}

/// Returns a stream of the results of `read` that are new. `read` receives the last state that was sent. If it exceeds
/// the call timeout, that counts as the error that `timeout_error` returns.
pub(crate) fn stream_changes<H: Handler, T: WatchedRecord, F: Future<Output = Result<T, Error>>>(
    handler: H,
    subscription: RecordSubscription,
    timeout_error: impl Fn() -> Error + Copy,
    read: impl Fn(H, CallContext, Option<T>) -> F,
) -> impl Stream<Item = Result<T, Error>> {
    let start = (handler, subscription, read, None::<T>);
    futures::stream::try_unfold(start, move |(handler, mut subscription, read, previous)| async move {
        let mut outage_began_at: Option<Instant> = None;
        loop {
            match &previous {
                Some(previous) if previous.is_final() => return Ok(None),
                Some(previous) => tokio::select! {
                    () = subscription.changed() => {}
                    () = tokio::time::sleep(if outage_began_at.is_some() { RETRY_EVERY } else { previous.poll_interval() }) => {}
                    () = handler.node().lifecycle().wait_until_stopping() => return Err(Error::ShuttingDown),
                },
                None => {}
            }
            let call = CallContext::with_timeout(handler.node().config().call_timeout);
            let current = tokio::time::timeout(call.time_left(), read(handler.clone(), call, previous.clone())).await;
            match current.unwrap_or_else(|_| Err(timeout_error())) {
                Ok(current) if previous.as_ref().is_none_or(|previous| current.supersedes(previous)) => {
                    return Ok(Some((current.clone(), (handler, subscription, read, Some(current)))));
                }
                Ok(_) => outage_began_at = None,
                Err(error) => {
                    let is_outage_brief = outage_began_at.get_or_insert_with(Instant::now).elapsed() < OUTAGE_MAX;
                    // `Indefinitely` accepts every error that a retry can ever resolve.
                    if previous.is_none()
                        || !is_outage_brief
                        || !error.may_retry(RetryHorizon::Indefinitely)
                        || subscription.has_local_replica()
                    {
                        return Err(error);
                    }
                }
            }
        }
    })
}
