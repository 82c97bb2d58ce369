//! Checks that the new node has the gift key with which a backup was taken.

use commerce::restore::gift_key::{open_vault, wrong_key_error};
use node::config::Config;

use super::Error;
use crate::backup::manifest::{Manifest, gift_key_fingerprint};

/// Compares the configured key with the fingerprint in a backup's manifest.
pub(super) fn check_fingerprint(config: &Config, manifest: &Manifest) -> Result<(), Error> {
    let Some(expected) = &manifest.gift_key_fingerprint else { return Ok(()) };
    match gift_key_fingerprint(&open_vault(config)?) {
        actual if actual == *expected => Ok(()),
        actual => {
            Err(wrong_key_error(&format!("the gift key has the fingerprint {actual}, and the backup needs {expected}")))
        }
    }
}

/// Returns whether the configured key is certainly that of the backup.
pub(super) fn matches_backup(config: &Config, manifest: &Manifest) -> bool {
    manifest.gift_key_fingerprint.is_some() && check_fingerprint(config, manifest).is_ok()
}
