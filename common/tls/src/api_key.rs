//! Generation of API keys, and of their entries in `api.keys_file`.

use sha2::{Digest, Sha256};

/// An API key, including its secret.
#[derive(Clone)]
pub struct ApiKey {
    /// The key's name, made of a to z, 0 to 9, - and _.
    pub id: String,
    /// The secret, which only the caller keeps.
    pub secret: String,
    pub role: &'static str,
    /// The namespaces that the key is limited to. Empty means all.
    pub namespaces: Vec<String>,
    /// The topics that the key is limited to. Empty means all.
    pub topics: Vec<String>,
    /// The shop that a key with the role `shop` is bound to.
    pub shop: Option<String>,
    /// The dangerous rights of its role that the key is denied.
    pub denied_rights: Vec<String>,
    /// The dangerous rights of its role that were asked for.
    pub allowed_rights: Vec<String>,
}

impl ApiKey {
    /// Creates a key with a new secret, for all namespaces and topics.
    pub fn new(id: &str, role: &'static str) -> ApiKey {
        ApiKey {
            id: id.into(),
            secret: new_secret(),
            role,
            namespaces: Vec::new(),
            topics: Vec::new(),
            shop: None,
            denied_rights: Vec::new(),
            allowed_rights: Vec::new(),
        }
    }

    /// Returns the bearer token: `ID.SECRET`.
    pub fn bearer_token(&self) -> String {
        format!("{}.{}", self.id, self.secret)
    }

    /// Returns the hash of the secret, which is all that nodes store.
    pub fn secret_sha256(&self) -> String {
        sha256_hex(self.secret.as_bytes())
    }

    /// Returns the lists of the key's entry, each with the name of its field. The entry leaves out an empty one.
    pub fn lists(&self) -> [(&'static str, &Vec<String>); 4] {
        [
            ("namespaces", &self.namespaces),
            ("topics", &self.topics),
            ("deny", &self.denied_rights),
            ("allow", &self.allowed_rights),
        ]
    }

    /// Returns the key's entry for the keys file, without a trailing newline.
    pub fn keys_file_entry(&self) -> String {
        let mut row =
            format!("[[keys]]\nid = \"{}\"\nsha256 = \"{}\"\nrole = \"{}\"", self.id, self.secret_sha256(), self.role);
        for (field, list) in self.lists() {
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

/// Returns 256 random bits in hexadecimal. They cannot be guessed, so it is safe to store an unsalted hash of them.
pub fn new_secret() -> String {
    hex(&rand::random::<[u8; 32]>())
}

pub(crate) fn sha256_hex(bytes: &[u8]) -> String {
    hex(&Sha256::digest(bytes))
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
