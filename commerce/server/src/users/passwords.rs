//! Hashes passwords with Argon2id, a few at a time: each hash takes 19 MiB and a processor.

use std::sync::Arc;
use std::time::Duration;

use argon2::{Algorithm, Argon2, Params, Version};
use bytes::Bytes;
use commerce_rules::users::PasswordHash;
use node::call::CallContext;
use node::error::Error;
use subtle::ConstantTimeEq;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

const MEMORY_KIB: u32 = 19 * 1_024;
const PASSES: u32 = 2;
const QUEUED_HASHES_MAX: usize = 100;
const LENGTH_CHARS: std::ops::RangeInclusive<usize> = 8..=128;

pub(super) struct PasswordHasher {
    queue_permits: Semaphore,
    hash_permits: Arc<Semaphore>,
}

/// A permit to compute one hash.
pub(super) struct HashPermit(OwnedSemaphorePermit);

impl PasswordHasher {
    pub fn new(concurrent_hashes_max: usize) -> PasswordHasher {
        PasswordHasher {
            queue_permits: Semaphore::new(QUEUED_HASHES_MAX),
            hash_permits: Arc::new(Semaphore::new(concurrent_hashes_max)),
        }
    }

    /// Waits for a permit for at most half of the call's remaining time, so that no hash is computed for a caller that
    /// has timed out.
    pub async fn acquire_permit(&self, call: CallContext) -> Result<HashPermit, Error> {
        let overloaded =
            || Error::Overloaded { what: "the queue of passwords to hash", retry_after: Duration::from_secs(2) };
        let _waiting = self.queue_permits.try_acquire().map_err(|_| overloaded())?;
        let permit = tokio::time::timeout(call.time_left() / 2, self.hash_permits.clone().acquire_owned()).await;
        permit.ok().and_then(Result::ok).map(HashPermit).ok_or_else(overloaded)
    }
}

impl HashPermit {
    pub async fn hash(self, password: String) -> Result<PasswordHash, Error> {
        self.compute(password, new_salt_and_costs()).await
    }

    /// Verifies a password. It takes the same time without a stored hash, so that timing does not reveal whether a
    /// login exists.
    pub async fn verify(self, password: String, stored: Option<PasswordHash>) -> Result<bool, Error> {
        let stored = stored.unwrap_or_else(new_salt_and_costs);
        Ok(self.compute(password, stored.clone()).await?.hash.ct_eq(&stored.hash).into())
    }

    async fn compute(self, password: String, salt_and_costs: PasswordHash) -> Result<PasswordHash, Error> {
        node::metrics::increment(node::metrics::PASSWORD_HASHES);
        let HashPermit(permit) = self;
        let computed = tokio::task::spawn_blocking(move || {
            // The thread holds the permit, because it keeps running if the caller disconnects.
            let _permit = permit;
            // The parallelism is 1. With `None`, the output is as long as the buffer `hash`.
            let params = Params::new(salt_and_costs.memory_kib, salt_and_costs.passes, 1, None)?;
            let mut hash = vec![0; 32];
            Argon2::new(Algorithm::Argon2id, Version::V0x13, params).hash_password_into(
                password.as_bytes(),
                &salt_and_costs.salt,
                &mut hash,
            )?;
            Ok::<_, argon2::Error>(PasswordHash { hash: hash.into(), ..salt_and_costs })
        });
        let internal_error =
            |error: &dyn std::fmt::Display| Error::Internal(format!("a password cannot be hashed: {error}"));
        computed.await.map_err(|error| internal_error(&error))?.map_err(|error| internal_error(&error))
    }
}

/// Returns a random salt and the current costs, without a hash.
fn new_salt_and_costs() -> PasswordHash {
    PasswordHash {
        salt: Bytes::copy_from_slice(&rand::random::<[u8; 16]>()),
        hash: Bytes::new(),
        memory_kib: MEMORY_KIB,
        passes: PASSES,
    }
}

/// Validates a new password, and normalizes it to NFC.
pub(super) fn validate_new_password(given: &str) -> Result<String, Error> {
    Some(normalize(given)?)
        .filter(|password| LENGTH_CHARS.contains(&password.chars().count()))
        .ok_or_else(wrong_length_error)
}

/// Normalizes a password from a login attempt to NFC. A password that is too short passes here, and then fails to
/// match.
pub(super) fn normalize(given: &str) -> Result<String, Error> {
    // The length in bytes is limited before the work of normalizing. The factor 16 is generous: a syllable of Hangul
    // takes nine bytes when it is decomposed.
    (1..=16 * LENGTH_CHARS.end())
        .contains(&given.len())
        .then(|| input::text::to_nfc(given).into_owned())
        .ok_or_else(wrong_length_error)
}

fn wrong_length_error() -> Error {
    Error::invalid("password", format!("expected {} to {} characters", LENGTH_CHARS.start(), LENGTH_CHARS.end()))
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn one_password_is_hashed_while_a_hundred_wait() {
        let hasher = PasswordHasher::new(1);
        let call = CallContext::with_timeout(Duration::from_secs(600));
        let mut turns: Vec<_> =
            (0..200).map(|_| Box::pin(tokio::task::unconstrained(hasher.acquire_permit(call)))).collect();
        let first: Vec<_> = turns.iter_mut().map(FutureExt::now_or_never).collect();
        assert!(matches!(first[0], Some(Ok(_))));
        assert!(first[1..=100].iter().all(Option::is_none));
        assert!(first[101..].iter().all(|turn| matches!(turn, Some(Err(Error::Overloaded { .. })))));
        drop(first);
        assert!(matches!(turns.remove(1).now_or_never(), Some(Ok(_))));
    }
}
