//! The tokens in gift links. A link is the secret URL of the recipient's page. Its token is the gift's hash slot and
//! 128 unpredictable bits, in URL-safe base64.
//!
//! The module also encrypts and hashes tokens and redemption codes for storage, with the keys in the [`GiftVault`]. The
//! list of names in each call, such as `["link", namespace]`, binds the result to that use.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use commerce_rules::gift::HashedAndEncryptedSecret;
use node::error::Error;
use node::replica::routing::HASH_SLOT_COUNT;
use node::security::gift_vault::GiftVault;
use node::validate::DEFAULT_NAMESPACE;

/// The number of unpredictable bytes in a token.
const RANDOM_BYTES: usize = 16;
/// The length of a token: two bytes for the hash slot and the unpredictable bytes, in base64.
const TOKEN_CHARS: usize = 24;
/// The separator between a namespace and a token. Namespaces cannot contain it.
const NAMESPACE_SEPARATOR: char = '_';

/// A parsed token: the hash slot of its gift, and the keyed hash that identifies the link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LinkToken {
    pub hash_slot: u16,
    pub hash: Bytes,
}

/// Generates a random token. It ends in a letter or digit, because chat apps treat a final hyphen or underscore as text
/// outside the link.
pub(crate) fn generate_token(hash_slot: u16) -> String {
    generate_token_with_rng(hash_slot, rand::random)
}

/// Generates a token like [`generate_token`], with bytes from `source`.
pub(crate) fn generate_token_with_rng(hash_slot: u16, mut source: impl FnMut() -> [u8; RANDOM_BYTES]) -> String {
    loop {
        let random_bytes = source();
        let token = URL_SAFE_NO_PAD.encode([&hash_slot.to_be_bytes()[..], &random_bytes].concat());
        if token.ends_with(|last: char| last.is_ascii_alphanumeric()) {
            return token;
        }
    }
}

/// Parses the token field of a request. It may hold a whole link, the link's last path segment, or a bare token of
/// `namespace`. Anything else is NOT_FOUND.
pub(crate) fn parse_token(vault: &GiftVault, namespace: &str, given: &str) -> Result<LinkToken, Error> {
    let given = &input::link::trimmed_last_path_segment(given);
    let (link_namespace, bare) = split_namespace_and_token(given);
    parse_bare_token(vault, namespace, if link_namespace == namespace { bare } else { given })
}

/// Parses a bare token. A malformed token is NOT_FOUND, like an unknown one.
pub(crate) fn parse_bare_token(vault: &GiftVault, namespace: &str, text: &str) -> Result<LinkToken, Error> {
    let slot = URL_SAFE_NO_PAD.decode(text).ok().and_then(|bytes| {
        let (slot, random_bytes) = bytes.split_first_chunk::<2>()?;
        let slot = u16::from_be_bytes(*slot);
        (random_bytes.len() == RANDOM_BYTES && slot < HASH_SLOT_COUNT).then_some(slot)
    });
    // A malformed token has no partition, so the error names partition 0.
    let slot = slot.ok_or_else(|| node::error::not_found(0, "link"))?;
    Ok(LinkToken { hash_slot: slot, hash: token_hash(vault, namespace, text) })
}

/// Returns the last path segment of a link: the token, prefixed with its namespace unless that is the default. The page
/// needs nothing else to find the gift.
pub(crate) fn path_segment(namespace: &str, token: &str) -> String {
    if namespace == DEFAULT_NAMESPACE { token.to_owned() } else { format!("{namespace}{NAMESPACE_SEPARATOR}{token}") }
}

/// Splits the last path segment of a link into namespace and token. Malformed input is returned as a token of the
/// default namespace, which matches no gift.
pub(crate) fn split_namespace_and_token(segment: &str) -> (&str, &str) {
    let halves = segment.len().checked_sub(TOKEN_CHARS).and_then(|token_start| segment.split_at_checked(token_start));
    let namespace = halves.and_then(|(before, token)| Some((before.strip_suffix(NAMESPACE_SEPARATOR)?, token)));
    namespace.filter(|(namespace, _)| !namespace.is_empty()).unwrap_or((DEFAULT_NAMESPACE, segment))
}

fn token_hash(vault: &GiftVault, namespace: &str, text: &str) -> Bytes {
    vault.keyed_hash(&["link", namespace], text)
}

/// Returns the keyed hash by which a code is looked up.
pub(crate) fn code_hash(vault: &GiftVault, namespace: &str, code: &str) -> Bytes {
    vault.keyed_hash(&["code", namespace], code)
}

/// Returns the stored form of a token: its keyed hash and its ciphertext.
pub(crate) fn encrypt_token(
    vault: &GiftVault,
    namespace: &str,
    gift_id: &str,
    token: &str,
) -> HashedAndEncryptedSecret {
    HashedAndEncryptedSecret {
        hash: token_hash(vault, namespace, token),
        ciphertext: vault.encrypt_text(&["link", namespace, gift_id], token),
    }
}

/// Returns the stored form of a code: its keyed hash and its ciphertext.
pub(crate) fn encrypt_code(vault: &GiftVault, namespace: &str, gift_id: &str, code: &str) -> HashedAndEncryptedSecret {
    HashedAndEncryptedSecret {
        hash: code_hash(vault, namespace, code),
        ciphertext: vault.encrypt_text(&["code", namespace, gift_id], code),
    }
}

/// Decrypts a gift's token (`purpose` is "link") or code (`purpose` is "code"). Fails with [`Error::Internal`] if it
/// was encrypted with a key other than this node's.
pub(crate) fn decrypt_secret(
    vault: &GiftVault,
    purpose: &str,
    namespace: &str,
    gift_id: &str,
    secret: Option<&HashedAndEncryptedSecret>,
) -> Result<String, Error> {
    let ciphertext = secret.map(|secret| &secret.ciphertext[..]).unwrap_or_default();
    vault
        .decrypt_text(&[purpose, namespace, gift_id], ciphertext)
        .map_err(|error| Error::Internal(format!("gift {gift_id}: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_part_of_a_link_names_its_namespace() {
        // This token looks as if it had a namespace prefix.
        let token = "default_AAAAAAAAAAAAAAAA";
        for namespace in ["default", "shop", "a", &"x".repeat(64)] {
            let last = path_segment(namespace, token);
            assert_eq!(split_namespace_and_token(&last), (namespace, token));
        }
        assert_eq!(path_segment("default", token), token);
        for none in ["", "_", "x", "_default_AAAAAAAAAAAAAAAA", "가가가가가가가가가가가가", "shop_short"] {
            assert_eq!(split_namespace_and_token(none), ("default", none));
        }
    }

    /// Without the check, one token in 32 would end in a hyphen or an underscore.
    #[test]
    fn links_end_in_a_letter_or_digit() {
        for slot in 0..1_000 {
            let token = generate_token(slot);
            assert!(token.ends_with(|last: char| last.is_ascii_alphanumeric()), "{token}");
        }
    }

    #[test]
    fn tokens_carry_their_slot_and_malformed_ones_are_rejected() {
        let dir = tempfile::tempdir().expect("a directory");
        let vault = GiftVault::from_key_file(&dir.path().join("key"), true).expect("a key");
        let token = generate_token(4_095);
        assert_eq!(token.len(), TOKEN_CHARS);
        let read_back = parse_bare_token(&vault, "shop", &token).expect("a token");
        assert_eq!(read_back.hash_slot, 4_095);
        assert_eq!(encrypt_token(&vault, "shop", "g", &token).hash, read_back.hash);
        assert_ne!(parse_bare_token(&vault, "other", &token).expect("a token").hash, read_back.hash);
        let beyond = URL_SAFE_NO_PAD.encode([&4_096_u16.to_be_bytes()[..], &[0; 16]].concat());
        for wrong in ["", "x", &token[1..], &format!("{token}AA"), "!!!!!!!!!!!!!!!!!!!!!!!!", &beyond] {
            assert!(parse_bare_token(&vault, "shop", wrong).is_err(), "{wrong}");
        }
    }
}
