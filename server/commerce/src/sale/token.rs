//! Tokens of places in a line: the user, the number of the place, and 128 bits of a keyed hash over them and the sale.
//!
//! Any node can check one without a row. So a token that is made up never reaches the leader, and the rows hold no secret.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use node::security::vault::Vault;

/// Whose place is meant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Holder {
    pub user: String,
    /// Which place of the user; 0: the newest.
    pub made: u64,
}

impl Holder {
    /// The token of this place.
    pub fn token(&self, vault: &Vault, namespace: &str, sale: &str) -> String {
        let claim = format!("{}.{:x}", BASE64_URL_SAFE_NO_PAD.encode(&self.user), self.made);
        format!("{claim}.{}", vault.nonce(&["line", namespace, sale, &claim]))
    }

    /// Whose a token is; `None`: this cluster did not give it out for this sale.
    pub fn of(token: &str, vault: &Vault, namespace: &str, sale: &str) -> Option<Holder> {
        let (claim, proof) = token.trim().rsplit_once('.')?;
        let (user, made) =
            claim.split_once('.').filter(|_| vault.is_nonce(&["line", namespace, sale, claim], proof))?;
        let user = String::from_utf8(BASE64_URL_SAFE_NO_PAD.decode(user).ok()?).ok()?;
        Some(Holder { user, made: u64::from_str_radix(made, 16).ok()? })
    }
}
