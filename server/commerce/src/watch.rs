//! Streams a record: its current state, and then each change until the state is final.

use std::time::Duration;

use futures::Stream;
use node::call::Call;
use node::error::Error;
use node::replica::record_watchers::Waiting;
use rpc::calls::Handler;

/// A record whose changes can be streamed.
pub(crate) trait Watched: Clone + Send + Sync + 'static {
    /// Returns whether this state should be sent after `told`, the last one that was sent.
    fn follows(&self, told: &Self) -> bool;
    /// Returns whether this state ends the stream.
    fn is_last(&self) -> bool;
    /// Returns the time after which to read the record again, even if its own row has not changed.
    fn pause(&self) -> Duration;
}

/// Returns a stream of the results of `look` that are new. `look` receives the last state that was sent. If it exceeds
/// the call timeout, the stream ends with the error of `timed_out`.
pub(crate) fn changes<H: Handler, T: Watched, F: Future<Output = Result<T, Error>>>(
    handler: H,
    waiting: Waiting,
    timed_out: impl Fn() -> Error + Copy,
    look: impl Fn(H, Call, Option<T>) -> F,
) -> impl Stream<Item = Result<T, Error>> {
    let start = (handler, waiting, look, None::<T>);
    futures::stream::try_unfold(start, move |(handler, mut waiting, look, told)| async move {
        loop {
            match &told {
                Some(told) if told.is_last() => return Ok(None),
                Some(told) => tokio::select! {
                    () = waiting.changed() => {}
                    () = tokio::time::sleep(told.pause()) => {}
                    () = handler.node().stopping() => return Err(Error::ShuttingDown),
                },
                None => {}
            }
            let call = Call::within(handler.node().config().call_timeout);
            let found = tokio::time::timeout(call.left(), look(handler.clone(), call, told.clone())).await;
            let found = found.map_err(|_| timed_out())??;
            if told.as_ref().is_none_or(|told| found.follows(told)) {
                return Ok(Some((found.clone(), (handler, waiting, look, Some(found)))));
            }
        }
    })
}
