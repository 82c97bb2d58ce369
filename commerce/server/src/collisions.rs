//! Retries a command whose generated secret is already in use: a redemption code, or a gift's link (the recipient's
//! secret URL).

use business::Reason;
use node::error::Error;

/// The maximum number of attempts to generate an unused code or link. In practice the first one succeeds.
pub(crate) const UNIQUE_SECRET_ATTEMPTS_MAX: usize = 4;

/// Calls `attempt` until it does not fail with a collision. Its argument is the number of the attempt, from 1.
pub(crate) async fn retry_on_secret_collision<T, F: Future<Output = Result<T, Error>>>(
    attempt: impl Fn(usize) -> F,
) -> Result<T, Error> {
    let mut attempt_number = 1;
    loop {
        match attempt(attempt_number).await {
            Err(Error::BusinessRefused { refusal, .. })
                if refusal.reason() == Reason::SecretCollision && attempt_number < UNIQUE_SECRET_ATTEMPTS_MAX =>
            {
                attempt_number += 1
            }
            result => return result,
        }
    }
}
