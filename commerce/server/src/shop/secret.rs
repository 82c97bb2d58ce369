//! The secrets with which terminals authenticate.

use bytes::Bytes;
use node::security::gift_vault::GiftVault;

/// The number of random bytes in a secret.
const RANDOM_BYTES: usize = 16;

/// Generates a secret of 32 hexadecimal digits.
pub(super) fn generate() -> String {
    hex::encode(rand::random::<[u8; RANDOM_BYTES]>())
}

/// Returns the keyed hash that is stored instead of the secret. The hash also covers the names, so it matches only for
/// this terminal.
pub(crate) fn secret_hash(vault: &GiftVault, namespace: &str, shop: &str, terminal: &str, secret: &str) -> Bytes {
    vault.keyed_hash(&["terminal", namespace, shop, terminal], secret)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_32_digits_and_never_the_same() {
        let drawn: std::collections::BTreeSet<String> = (0..64).map(|_| generate()).collect();
        assert!(
            drawn.len() == 64 && drawn.iter().all(|one| one.len() == 32 && one.bytes().all(|b| b.is_ascii_hexdigit()))
        );
    }
}
