//! The trait for the code that processes deliveries.

use std::future::Future;

use futures::future::BoxFuture;

use crate::delivery::Delivery;
use crate::outcome::Outcome;

/// The code that processes the triggers of one topic. Any async closure that takes a [`Delivery`] and returns a value
/// that converts into an [`Outcome`] is a handler.
///
/// The executor renews the lease while the handler runs. The handler has no time limit, unless its topic has a maximum
/// run time or [`Builder::extend_leases`](crate::Builder::extend_leases) is set. At that limit, or when the lease is
/// lost, the future is dropped at its next `await`. A panic is reported as a failure and retried.
///
/// Put work that blocks a thread in `tokio::task::spawn_blocking`, and move the [`Delivery`] there. Such work cannot be
/// stopped, so a dropped handler counts as running until all clones of its delivery are gone: it counts towards the
/// concurrency limit, and its trigger does not start again in this executor. After 10 s the executor abandons it, and
/// logs that.
pub trait Handler: Send + Sync + 'static {
    /// Processes one delivery and returns its outcome.
    fn handle(&self, delivery: Delivery) -> BoxFuture<'static, Outcome>;
}

impl<F, Fut> Handler for F
where
    F: Fn(Delivery) -> Fut + Send + Sync + 'static,
    Fut: Future + Send + 'static,
    Fut::Output: Into<Outcome>,
{
    fn handle(&self, delivery: Delivery) -> BoxFuture<'static, Outcome> {
        let work = self(delivery);
        Box::pin(async move { work.await.into() })
    }
}
