//! Checks that the new node has the gift key of the old cluster.
//!
//! A `GiftVault` holds the gift key. It encrypts voucher codes and gift *links*, the recipients' secret URLs.

use std::ops::ControlFlow;

use commerce_rules::gift::{Gift, prepared};
use commerce_rules::sale::Order;
use commerce_rules::{keys, recovery};
use node::config::Config;
use node::replica::restored::{Error, RestoredReplica};
use node::security::gift_vault::GiftVault;

/// The number of prepared gifts of a partition whose links are tried.
const PREPARED_GIFTS_MAX: usize = 100;

/// Checks the key against data directories, which store fingerprints only after a rotation. If they contain links or
/// voucher codes, the key must decrypt one of them.
pub fn check_decrypts_stored_secrets<'a>(
    config: &Config,
    replicas: impl Iterator<Item = &'a RestoredReplica>,
) -> Result<(), Error> {
    let vault = open_vault(config);
    let mut has_secrets = false;
    let mut key_matches = false;
    let mut try_decrypt =
        |encryption_context: &[&str], secret: Option<&commerce_rules::secret::HashedAndEncryptedSecret>| {
            if let Some(secret) = secret {
                has_secrets = true;
                key_matches |= vault
                    .as_ref()
                    .is_ok_and(|vault| vault.decrypt_text(encryption_context, &secret.ciphertext).is_ok());
            }
            if key_matches { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        };
    for replica in replicas {
        recovery::for_each_record(&replica.rows(), keys::GIFT, |namespace, gift: Gift| {
            try_decrypt(
                &["link", &namespace, &gift.id],
                gift.secrets.as_ref().and_then(|secrets| secrets.link.as_ref()),
            )
        })?;
        for (namespace, gift, prepared) in prepared::list_prepared(&replica.rows(), PREPARED_GIFTS_MAX)? {
            let _ = try_decrypt(
                &["link", &namespace, &gift],
                prepared.secrets.as_ref().and_then(|secrets| secrets.link.as_ref()),
            );
        }
        recovery::for_each_record(&replica.rows(), keys::ORDER, |namespace, order: Order| {
            let encryption_context = crate::sale::code_encryption_context(&namespace, &order.sale, &order.id);
            try_decrypt(&encryption_context, order.vouchers.first().and_then(|voucher| voucher.code.as_ref()))
        })?;
    }
    if key_matches || !has_secrets {
        return Ok(());
    }
    // If the key could not be loaded at all, return that error instead.
    vault.and(Err(wrong_key_error("the gift key decrypts none of the stored links and codes")))
}

pub fn open_vault(config: &Config) -> Result<GiftVault, Error> {
    let file = config.gift_key_file.as_ref().ok_or_else(|| wrong_key_error("no gift key is configured"))?;
    // `false`: do not create a new key if the file is missing.
    GiftVault::from_key_file(file, false).map_err(|error| wrong_key_error(&error.to_string()))
}

/// Returns the error for a gift key that is missing, or is not the old cluster's.
pub fn wrong_key_error(problem: &str) -> Error {
    Error::Config(format!(
        "{problem}; set gift.key_file in --config to the old cluster's newest key file, or give --gift-key-lost to \
         restore without links and codes"
    ))
}
