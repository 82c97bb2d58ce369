//! Waits for a condition, so that tests need no fixed sleeps.

use std::fmt::Debug;
use std::future::Future;
use std::time::{Duration, Instant};

use crate::{Error, Result};

/// The shortest and the longest pause between two polls.
const PAUSE_MIN: Duration = Duration::from_millis(15);
const PAUSE_MAX: Duration = Duration::from_millis(250);

/// Waits after a poll that began at `polled`. An expensive poll gets a longer pause, so that waiting does not take the
/// processor from the work that it waits for.
pub(crate) async fn pause_after(polled: Instant) {
    tokio::time::sleep((polled.elapsed() * 8).clamp(PAUSE_MIN, PAUSE_MAX)).await;
}

/// Polls `condition` until it returns `Ok`. After `within`, fails with an error that contains `what` and the last
/// `Err`.
pub async fn until<T, S, F>(what: &str, within: Duration, mut condition: impl FnMut() -> F) -> Result<T>
where
    S: Debug,
    F: Future<Output = std::result::Result<T, S>>,
{
    let deadline = Instant::now() + within;
    loop {
        let polled = Instant::now();
        let seen = match tokio::time::timeout(within, condition()).await {
            Ok(Ok(found)) => return Ok(found),
            Ok(Err(seen)) => format!("{seen:?}"),
            Err(_) => "no answer".to_owned(),
        };
        if Instant::now() >= deadline {
            return Err(Error(format!("no {what} within {within:?}; last seen: {seen}")));
        }
        pause_after(polled).await;
    }
}
