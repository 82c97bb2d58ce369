//! Checks that the new node has the gift key of the old cluster.
//!
//! A `Vault` holds the gift key. It encrypts voucher codes and gift *links*, the recipients' secret URLs.

use std::ops::ControlFlow;

use commerce_rules::gift::{Gift, prepared};
use commerce_rules::sale::Order;
use commerce_rules::{keys, recovery};
use node::config::Config;
use node::security::vault::Vault;

use super::Error;
use super::replica::RestoredReplica;
use crate::backup::manifest::{Manifest, gift_key_fingerprint};

/// The number of prepared gifts of a partition whose links are tried.
const PREPARED_GIFTS_MAX: usize = 100;

/// Compares the configured key with the fingerprint in a backup's manifest.
pub(super) fn check_fingerprint(config: &Config, manifest: &Manifest) -> Result<(), Error> {
    let Some(expected) = &manifest.gift_key_fingerprint else { return Ok(()) };
    match gift_key_fingerprint(&open_vault(config)?) {
        actual if actual == *expected => Ok(()),
        actual => {
            Err(Error::GiftKey(format!("the gift key has the fingerprint {actual}, and the backup needs {expected}")))
        }
    }
}

/// Returns whether the configured key is certainly that of the backup.
pub(super) fn matches_backup(config: &Config, manifest: &Manifest) -> bool {
    manifest.gift_key_fingerprint.is_some() && check_fingerprint(config, manifest).is_ok()
}

/// Checks the key against data directories, which store no fingerprint. If they contain links or voucher codes, the key
/// must decrypt one of them.
pub(super) fn check_decrypts_stored_secrets<'a>(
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
            let encryption_context = commerce::sale::code_encryption_context(&namespace, &order.sale, &order.id);
            try_decrypt(&encryption_context, order.vouchers.first().and_then(|voucher| voucher.code.as_ref()))
        })?;
    }
    if key_matches || !has_secrets {
        return Ok(());
    }
    // If the key could not be loaded at all, return that error instead.
    vault.and(Err(Error::GiftKey("the gift key decrypts none of the stored links and codes".into())))
}

pub(super) fn open_vault(config: &Config) -> Result<Vault, Error> {
    let file = config.gift_key_file.as_ref().ok_or_else(|| Error::GiftKey("no gift key is configured".into()))?;
    // `false`: do not create a new key if the file is missing.
    Vault::from_key_file(file, false).map_err(|error| Error::GiftKey(error.to_string()))
}
