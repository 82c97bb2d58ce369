//! Waits for a condition, so that tests need no fixed sleeps.

use std::fmt::Debug;
use std::future::Future;
use std::time::{Duration, Instant};

use crate::{Error, Result};

/// The polling interval.
const PAUSE: Duration = Duration::from_millis(15);

/// Polls `condition` until it returns `Ok`. After `within`, fails with an error that contains `what` and the last
/// `Err`.
pub async fn until<T, S, F>(what: &str, within: Duration, mut condition: impl FnMut() -> F) -> Result<T>
where
    S: Debug,
    F: Future<Output = std::result::Result<T, S>>,
{
    let deadline = Instant::now() + within;
    loop {
        let seen = match tokio::time::timeout(within, condition()).await {
            Ok(Ok(found)) => return Ok(found),
            Ok(Err(seen)) => format!("{seen:?}"),
            Err(_) => "no answer".to_owned(),
        };
        if Instant::now() >= deadline {
            return Err(Error(format!("no {what} within {within:?}; last seen: {seen}")));
        }
        tokio::time::sleep(PAUSE).await;
    }
}
