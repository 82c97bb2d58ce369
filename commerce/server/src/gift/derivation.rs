//! Derives a gift's first link (the recipient's secret URL) and redemption code, and the idempotency keys of its
//! messages. They depend only on the gift and the cluster's secret gift key, so a cluster that is restored from a
//! backup derives the same values.

use commerce_rules::gift::{Gift, GiftSecrets};
use node::replica::routing;
use node::security::gift_vault::GiftVault;
use node::security::vault::Vault;
use scheduler::time::Timestamp;
use scheduler::upgrade::LEVEL_0_4;

use super::link;
use crate::codes;

/// Returns the key that was current when the gift was reserved. The time of sending cannot select the key, because a
/// restore loses that time.
pub(super) fn key_of_gift(vault: &GiftVault, gift: &Gift) -> Vault {
    vault.key_at(Timestamp::from_millis(gift.created_at))
}

/// Returns the first link and code of a gift at a feature level. `attempt_number` starts at 1, and increases each time
/// that the derived link or code is already in use.
pub(super) fn derive_first_link_and_code(
    vault: &GiftVault,
    namespace: &str,
    gift: &Gift,
    feature_level: u32,
    attempt_number: usize,
) -> GiftSecrets {
    derive_secrets(vault, namespace, gift, fingerprint_in_seed(gift, feature_level), attempt_number)
}

/// Returns the fingerprint (the hash of the reservation request) that goes into the seed of a gift's link.
///
/// Erasing personal data sets the stored fingerprint to 0, which would change the derived link. So from feature level 4
/// on, the seed always has 0. The exception is a gift that was restored from a backup below that level, whose link may
/// already have been sent.
pub(super) fn fingerprint_in_seed(gift: &Gift, feature_level: u32) -> u64 {
    // Any restore that finds the gift due and unsent sets `restored_while_due_at`. Only one at level 4 or later also
    // sets `restore_marks`.
    let was_restored_below_level_4 = gift.restored_while_due_at != 0 && gift.restore_marks.is_none();
    if feature_level < LEVEL_0_4 || was_restored_below_level_4 { gift.reservation_fingerprint } else { 0 }
}

pub(super) fn derive_secrets(
    vault: &GiftVault,
    namespace: &str,
    gift: &Gift,
    fingerprint: u64,
    attempt_number: usize,
) -> GiftSecrets {
    let hash_slot = routing::hash_slot(namespace, &gift.id);
    let seed =
        format!("{namespace} {} {} {} {fingerprint} {attempt_number}", gift.id, send_identity(gift), gift.created_at);
    let key = key_of_gift(vault, gift);
    let token = link::generate_token_with_rng(hash_slot, derived_byte_source(&key, "link", &seed));
    let mut bytes = derived_byte_source(&key, "code", &seed);
    let code = codes::generate_with_rng(gift.product().code_form(), hash_slot, || u64::from_be_bytes(bytes()));
    GiftSecrets {
        link: Some(link::encrypt_token(vault, namespace, &gift.id, &token)),
        code: Some(link::encrypt_code(vault, namespace, &gift.id, &code)),
    }
}

/// Returns the part of seeds and idempotency keys that changes when a gift is sent with a new link after a restore from
/// a backup. Its message then does not count as a duplicate.
fn send_identity(gift: &Gift) -> String {
    match gift.restore_marks.as_ref().map_or(0, |restored| restored.new_link_decided_at) {
        0 => gift.created_generation.to_string(),
        new_link_decided_at => format!("{}-{new_link_decided_at}", gift.created_generation),
    }
}

fn derived_byte_source<const N: usize>(key: &Vault, purpose: &str, seed: &str) -> impl FnMut() -> [u8; N] {
    let mut counter = 0_u32;
    move || {
        counter += 1;
        let bytes = key.derive_secret(&[purpose, seed, &counter.to_string()]);
        std::array::from_fn(|index| bytes[index])
    }
}

/// Returns the idempotency key of a message without its last part, the number of the retry round.
pub(super) fn idempotency_key_prefix(namespace: &str, gift: &Gift, channel: &str) -> String {
    format!("{namespace}/{}/{}/send/{channel}/", gift.id, send_identity(gift))
}

#[cfg(test)]
mod tests {
    use scheduler::upgrade::LEVEL_0_3;

    use super::*;

    fn token(gift: &Gift, level: u32, attempt_number: usize) -> String {
        // The second key starts one millisecond after the gift of `reserved`.
        let keys = format!("{}\n{} 1970-01-01T00:00:00.003Z", "77".repeat(32), "88".repeat(32));
        let vault = GiftVault::parse(&keys).unwrap();
        let draw = derive_first_link_and_code(&vault, "shop", gift, level, attempt_number);
        link::decrypt_secret(&vault, "link", "shop", "g", draw.link.as_ref()).unwrap()
    }

    fn reserved() -> Gift {
        Gift { id: "g".into(), created_generation: 1, created_at: 2, reservation_fingerprint: 3, ..Gift::default() }
    }

    /// Later builds must derive the same values. Otherwise a restore would break the links that were sent before it.
    #[test]
    fn the_derivation_never_changes() {
        assert!(token(&reserved(), LEVEL_0_3, 1).ends_with("iJSShz_ly-sH0p9WOVUSY"));
        assert!(token(&reserved(), LEVEL_0_4, 1).ends_with("kCyctJbgqj2u3HJsIkZHS"));
        assert_ne!(token(&reserved(), LEVEL_0_4, 1), token(&reserved(), LEVEL_0_4, 2));
        assert_eq!(
            hex::encode(derived_byte_source::<8>(&Vault::new([0x77; 32]), "code", "shop g 1 2 3 1")()),
            "f1e050e8db29873d"
        );
    }

    #[test]
    fn a_replaced_key_derives_only_the_links_of_earlier_gifts() {
        let replaced = GiftVault::parse(&"77".repeat(32)).unwrap();
        for (created_at, is_derived) in [(2, true), (3, false)] {
            let gift = Gift { created_at, ..reserved() };
            let secrets = derive_first_link_and_code(&replaced, "shop", &gift, LEVEL_0_4, 1);
            let derived = link::decrypt_secret(&replaced, "link", "shop", "g", secrets.link.as_ref()).unwrap();
            assert_eq!(derived == token(&gift, LEVEL_0_4, 1), is_derived);
        }
    }

    #[test]
    fn an_erasure_changes_no_link() {
        let erased = Gift { reservation_fingerprint: 0, ..reserved() };
        let marked = Gift { restored_while_due_at: 1, restore_marks: Some(Box::default()), ..reserved() };
        for gift in [&erased, &marked, &reserved()] {
            assert_eq!(token(gift, LEVEL_0_4, 1), token(&erased, LEVEL_0_3, 1));
        }
    }

    #[test]
    fn a_gift_that_is_sent_anew_has_another_link_and_other_keys() {
        let restored =
            Some(Box::new(commerce_rules::gift::RestoreMarks { new_link_decided_at: 9, ..Default::default() }));
        let anew = Gift { restore_marks: restored, ..reserved() };
        assert_ne!(token(&anew, LEVEL_0_4, 1), token(&reserved(), LEVEL_0_4, 1));
        let keys = [&reserved(), &anew].map(|gift| idempotency_key_prefix("shop", gift, "SMS"));
        assert_eq!(keys, ["shop/g/1/send/SMS/", "shop/g/1-9/send/SMS/"]);
    }

    #[test]
    fn an_upgrade_keeps_the_link_of_a_gift_that_an_earlier_restore_has_marked() {
        let marked = Gift { restored_while_due_at: 1, ..reserved() };
        assert_eq!(token(&marked, LEVEL_0_4, 1), token(&reserved(), LEVEL_0_3, 1));
    }
}
