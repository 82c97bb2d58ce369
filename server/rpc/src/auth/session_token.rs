//! Session tokens, and the user ids in them.

use bytes::Bytes;
use hex::FromHex;
use node::error::Error;
use sha2::{Digest, Sha256};

/// The first part of every token. It cannot be mistaken for the id of an API key, which has no capital letters.
const TOKEN_PREFIX: &str = "User";

/// A session token: `User.NAMESPACE.USER.SECRET`.
pub struct SessionToken {
    pub namespace: String,
    pub user_id: String,
    /// The hash slot that stores the user.
    pub hash_slot: u16,
    /// The whole token, including its secret.
    pub text: String,
}

impl SessionToken {
    pub fn generate(namespace: &str, user: &str) -> String {
        format!("{TOKEN_PREFIX}.{namespace}.{user}.{}", hex::encode(rand::random::<[u8; 32]>()))
    }

    /// Returns the hash under which a token is stored. The secret is random, so the hash needs no salt.
    pub fn hash(text: &str) -> Bytes {
        Bytes::copy_from_slice(&Sha256::digest(text))
    }

    /// Returns the session token in an `authorization` header, or `None` if the header holds something else.
    pub fn find_in_header(value: &[u8]) -> Option<&str> {
        let (scheme, credentials) = std::str::from_utf8(value).ok()?.split_once(' ')?;
        (scheme.eq_ignore_ascii_case("bearer") && credentials.trim_start().split('.').next() == Some(TOKEN_PREFIX))
            .then_some(credentials)
    }

    pub fn parse(text: &str) -> Result<SessionToken, Error> {
        let text = text.trim();
        if let [TOKEN_PREFIX, namespace, user, secret] = text.splitn(4, '.').collect::<Vec<_>>()[..]
            && let Some(hash_slot) = hash_slot_of_user_id(user)
            && namespace.len() <= 64
            && secret.len() == 64
        {
            return Ok(SessionToken {
                namespace: namespace.to_owned(),
                user_id: user.to_owned(),
                hash_slot,
                text: text.to_owned(),
            });
        }
        Err(Error::Unauthenticated { why: "expected a session token from SignUp or LogIn" })
    }
}

impl std::fmt::Debug for SessionToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Token of {}", self.user_id)
    }
}

/// Returns the hash slot that stores a user: the first 12 bits of the keyed hash of the user's login name.
pub fn hash_slot_of_login_hash(hash: &[u8]) -> u16 {
    u16::from_be_bytes([hash[0], hash[1]]) >> 4
}

/// Returns the hash slot of a user id, or `None` if the text is no user id. The digits of an id begin with the same 12
/// bits as the hash of the user's login name.
pub fn hash_slot_of_user_id(id: &str) -> Option<u16> {
    Some(hash_slot_of_login_hash(&<[u8; 16]>::from_hex(id.strip_prefix("u_")?).ok()?))
}
