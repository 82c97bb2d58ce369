//! New API keys, and their rows in `api.keys_file`.

use sha2::{Digest, Sha256};

/// A key with its secret.
#[derive(Clone)]
pub struct ApiKey {
    /// Its name: a to z, 0 to 9, - and _.
    pub id: String,
    /// What only the caller knows.
    pub secret: String,
    /// The name of its role.
    pub role: &'static str,
    /// The namespaces it is limited to; empty for all.
    pub namespaces: Vec<String>,
    /// The topics it is limited to; empty for all.
    pub topics: Vec<String>,
    /// The shop it is bound to, with the role `shop`.
    pub shop: Option<String>,
}

impl ApiKey {
    /// A key with a new secret, for all namespaces and topics.
    pub fn new(id: &str, role: &'static str) -> ApiKey {
        ApiKey { id: id.into(), secret: new_secret(), role, namespaces: Vec::new(), topics: Vec::new(), shop: None }
    }

    /// What the caller shows: `ID.SECRET`.
    pub fn token(&self) -> String {
        format!("{}.{}", self.id, self.secret)
    }

    /// What nodes know of the secret.
    pub fn sha256(&self) -> String {
        sha256(self.secret.as_bytes())
    }

    /// Its row in the keys file, without a last line end.
    pub fn row(&self) -> String {
        let mut row =
            format!("[[keys]]\nid = \"{}\"\nsha256 = \"{}\"\nrole = \"{}\"", self.id, self.sha256(), self.role);
        for (field, list) in [("namespaces", &self.namespaces), ("topics", &self.topics)] {
            if !list.is_empty() {
                row += &format!("\n{field} = {}", toml::Value::from(list.clone()));
            }
        }
        if let Some(shop) = &self.shop {
            row += &format!("\nshop = {}", toml::Value::from(shop.as_str()));
        }
        row
    }
}

/// 256 random bits as hexadecimal digits: too many to be guessed, so that a plain hash of them can be kept.
pub fn new_secret() -> String {
    hex(&rand::random::<[u8; 32]>())
}

pub(crate) fn sha256(bytes: &[u8]) -> String {
    hex(&Sha256::digest(bytes))
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
