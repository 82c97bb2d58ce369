//! Checks whether the gift key is the one with which the stored links, codes, logins and terminal secrets were written.

use std::ops::ControlFlow;

use business::stored::continue_if;
use commerce_rules::gift::{Gift, GiftSecrets, prepared};
use commerce_rules::sale::Order;
use commerce_rules::secret::HashedAndEncryptedSecret;
use commerce_rules::{keys, recovery};
use node::Node;
use node::partition::Partition;
use node::security::gift_vault::GiftVault;
use scheduler::store::{Read, StoreError};

/// The number of prepared gifts of a partition whose links are tried.
const PREPARED_GIFTS_MAX: usize = 100;

/// How a key fits the secrets of a partition. For several partitions, the greatest value counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum KeyFit {
    NoSecrets,
    /// There are only hashes, which cannot be checked without a login or a terminal's secret.
    Unknown,
    DecryptsNone,
    Decrypts,
}

/// Checks a starting node's gift key against its replicas, unless its data directory has the result.
pub(crate) fn check_unrecorded_key(node: &Node) {
    let Some(vault) = node.require_commerce_vault().ok().filter(|vault| vault.needs_check()) else { return };
    let replicas = node.partitions().iter().filter_map(Partition::local_replica);
    let fits = replicas.map(|replica| replica.read_local(|rows| check_rows(rows, vault)).unwrap_or(KeyFit::Unknown));
    match fits.max().unwrap_or(KeyFit::NoSecrets) {
        KeyFit::NoSecrets => {}
        KeyFit::Decrypts => vault.record_first_key(),
        fit @ (KeyFit::Unknown | KeyFit::DecryptsNone) => vault.note_unverified_secrets(fit == KeyFit::DecryptsNone),
    }
}

fn check_rows(rows: &dyn Read, vault: &GiftVault) -> Result<KeyFit, StoreError> {
    // The indexes avoid a scan of many gifts and orders that have no secrets yet.
    if has_rows(rows, &[keys::GIFT_OF_LINK, keys::PREPARED_GIFT, keys::VOUCHER_OF_CODE])? {
        return Ok(try_to_decrypt(rows, Some(vault))?.max(KeyFit::Unknown));
    }
    Ok(if has_rows(rows, &[keys::USER_OF_LOGIN, keys::TERMINAL])? { KeyFit::Unknown } else { KeyFit::NoSecrets })
}

/// Returns whether any of the tables has a row.
pub(crate) fn has_rows(rows: &dyn Read, tables: &[u8]) -> Result<bool, StoreError> {
    let mut has_rows = false;
    for table in tables {
        rows.scan(&[*table], &[table + 1], &mut |_, _| {
            has_rows = true;
            ControlFlow::Break(())
        })?;
    }
    Ok(has_rows)
}

/// Tries the stored links and voucher codes, until the vault decrypts one.
pub(crate) fn try_to_decrypt(rows: &dyn Read, vault: Option<&GiftVault>) -> Result<KeyFit, StoreError> {
    let mut fit = KeyFit::NoSecrets;
    let mut try_secret = |encryption_context: &[&str], secret: Option<&HashedAndEncryptedSecret>| {
        if let Some(secret) = secret {
            let decrypts =
                vault.is_some_and(|vault| vault.decrypt_text(encryption_context, &secret.ciphertext).is_ok());
            fit = fit.max(if decrypts { KeyFit::Decrypts } else { KeyFit::DecryptsNone });
        }
        continue_if(fit != KeyFit::Decrypts)
    };
    let link_of = |secrets: Option<GiftSecrets>| secrets?.link;
    recovery::for_each_record(rows, keys::GIFT, |namespace, gift: Gift| {
        try_secret(&["link", &namespace, &gift.id], link_of(gift.secrets).as_ref())
    })?;
    for (namespace, gift, prepared) in prepared::list_prepared(rows, PREPARED_GIFTS_MAX)? {
        let _ = try_secret(&["link", &namespace, &gift], link_of(prepared.secrets).as_ref());
    }
    recovery::for_each_record(rows, keys::ORDER, |namespace, order: Order| {
        let encryption_context = crate::sale::code_encryption_context(&namespace, &order.sale, &order.id);
        try_secret(&encryption_context, order.vouchers.first().and_then(|voucher| voucher.code.as_ref()))
    })?;
    Ok(fit)
}
