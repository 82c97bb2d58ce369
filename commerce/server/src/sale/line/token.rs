//! The tokens that identify a user's place in the waiting line of a sale. A token holds the user, the generation of the
//! place, and a 128-bit keyed hash over these and the sale.
//!
//! Any node can verify a token without reading a row. So a forged token never reaches the leader, and the rows hold no
//! secret.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use node::security::gift_vault::GiftVault;

/// A reference to one user's place in a line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PlaceRef {
    pub user: String,
    /// The generation of the command that created the place, or 0 for the user's newest place.
    pub created_generation: u64,
}

impl PlaceRef {
    /// Returns the token of this place.
    pub fn to_token(&self, vault: &GiftVault, namespace: &str, sale: &str) -> String {
        let claim = format!("{}.{:x}", BASE64_URL_SAFE_NO_PAD.encode(&self.user), self.created_generation);
        format!("{claim}.{}", vault.signature_of(&["line", namespace, sale, &claim]))
    }

    /// Verifies and parses a token. Returns `None` if this cluster did not issue it for this sale.
    pub fn from_token(token: &str, vault: &GiftVault, namespace: &str, sale: &str) -> Option<PlaceRef> {
        let (claim, proof) = token.trim().rsplit_once('.')?;
        let (user, created_generation) =
            claim.split_once('.').filter(|_| vault.is_valid_signature(&["line", namespace, sale, claim], proof))?;
        let user = String::from_utf8(BASE64_URL_SAFE_NO_PAD.decode(user).ok()?).ok()?;
        Some(PlaceRef { user, created_generation: u64::from_str_radix(created_generation, 16).ok()? })
    }
}
