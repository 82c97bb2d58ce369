//! Logins, user ids and session tokens, and the partition that each leads to.

use bytes::Bytes;
use domain::users::{self, User};
use scheduler::store::{Read, StoreError};
use sha2::{Digest, Sha256};

use crate::error::Error;
use crate::hex;
use crate::partition::Partition;
use crate::services::Services;
use crate::validate::Violations;

/// What tokens begin with. No key id has a capital letter.
const TOKEN_ID: &str = "User";

/// How a request names a user.
pub(super) enum Name {
    Id(String),
    /// Its keyed hash.
    Login(Bytes),
}

impl Name {
    pub fn read(&self, rows: &dyn Read, namespace: &str) -> Result<Option<User>, StoreError> {
        match self {
            Name::Id(id) => users::get(rows, namespace, id),
            Name::Login(hash) => users::by_login(rows, namespace, hash),
        }
    }
}

impl Services {
    /// The keyed hash of a login, and its partition.
    pub(super) fn login(&self, namespace: &str, field: &str, given: &str) -> Result<(Bytes, &Partition), Error> {
        let mut v = Violations::new();
        let login = v.name(field, given, 1..=128).to_lowercase();
        v.require(slot_of_id(&login).is_none(), field, || "expected a login, got a user id".into());
        v.finish(())?;
        let hash = self.gifts()?.vault.hash(&["login", namespace], &login);
        let partition = self.partition_of_users(slot_of_login(&hash))?;
        Ok((hash, partition))
    }

    /// Reads a user id or a login.
    pub(super) fn user_name(&self, namespace: &str, given: &str) -> Result<(Name, &Partition), Error> {
        match slot_of_id(given.trim()) {
            Some(slot) => Ok((Name::Id(given.trim().to_ascii_lowercase()), self.partition_of_users(slot)?)),
            None => self.login(namespace, "user", given).map(|(hash, partition)| (Name::Login(hash), partition)),
        }
    }

    /// The id of a user, as far as this node's replica knows.
    pub(crate) fn user_id_here(&self, namespace: &str, given: &str) -> Option<String> {
        let (name, partition) = self.user_name(namespace, given).ok()?;
        Some(partition.find_local(|rows| name.read(rows, namespace)).ok()??.id)
    }

    fn partition_of_users(&self, slot: u16) -> Result<&Partition, Error> {
        let partition = self.node.partition_of_slot(slot);
        // A leader of that release would answer that there is no such method.
        if self.node.levels().has_first_release() {
            return Err(Error::UpgradeUnfinished { partition: partition.number() });
        }
        Ok(partition)
    }
}

/// A new user id: the slot of the login, then random digits. Nothing leads from an erased user's id back to the login.
pub(super) fn new_id(login: &[u8]) -> String {
    format!("u_{:03x}{:029x}", slot_of_login(login), rand::random::<u128>() >> 12)
}

fn slot_of_login(hash: &[u8]) -> u16 {
    u16::from_be_bytes([hash[0], hash[1]]) >> 4
}

fn slot_of_id(id: &str) -> Option<u16> {
    Some(slot_of_login(&hex::decode_exactly::<16>(id.strip_prefix("u_")?)?))
}

/// A session token: `User.NAMESPACE.USER.SECRET`.
pub(crate) struct Token {
    pub namespace: String,
    pub user: String,
    pub(super) slot: u16,
    pub(super) text: String,
}

impl Token {
    pub(super) fn draw(namespace: &str, user: &str) -> String {
        format!("{TOKEN_ID}.{namespace}.{user}.{}", hex::encode(&rand::random::<[u8; 32]>()))
    }

    /// What is stored of a token. Its secret is random, so a plain hash cannot be guessed.
    pub(super) fn hash(text: &str) -> Bytes {
        Bytes::copy_from_slice(&Sha256::digest(text))
    }

    /// The text of the token in an `authorization`, unless that is an API key.
    pub fn in_header(value: &[u8]) -> Option<&str> {
        let (scheme, shown) = std::str::from_utf8(value).ok()?.split_once(' ')?;
        (scheme.eq_ignore_ascii_case("bearer") && shown.trim_start().split('.').next() == Some(TOKEN_ID))
            .then_some(shown)
    }

    pub fn parse(text: &str) -> Result<Token, Error> {
        let text = text.trim();
        if let [TOKEN_ID, namespace, user, secret] = text.splitn(4, '.').collect::<Vec<_>>()[..]
            && let Some(slot) = slot_of_id(user)
            && namespace.len() <= 64
            && secret.len() == 64
        {
            return Ok(Token { namespace: namespace.to_owned(), user: user.to_owned(), slot, text: text.to_owned() });
        }
        Err(Error::Unauthenticated { why: "expected a session token as SignUp or LogIn gave it" })
    }
}

impl std::fmt::Debug for Token {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Token of {}", self.user)
    }
}
