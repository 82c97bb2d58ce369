//! Shops, and their terminals: the devices at which they redeem codes.
//!
//! Numeric codes are short enough to be guessed with many attempts. So only authenticated terminals can redeem them,
//! and a terminal is locked after [`LOCKOUT_FAILURE_COUNT`] failures within [`LOCKOUT_WINDOW`].
//!
//! A terminal's failures are stored in its shop's partition, but a code is stored in its gift's partition, so one
//! command cannot update both. An attempt is therefore counted as a failure before the code is looked up
//! ([`CountAttempt`]), and removed if the code matched a gift ([`ForgetAttempt`]). So parallel guesses cannot exceed
//! the limit.
//!
//! An attempt with a wrong terminal secret must be counted, but a rejected command writes nothing. So apply accepts
//! that command, and reports the wrong secret in its reply.
//!
//! Apply also rejects a numeric code without a terminal, in case a handler omits the check.

mod lockout;
mod record;
mod terminal;

pub use lockout::{CountAttempt, ForgetAttempt, UnlockTerminal};
pub(crate) use lockout::{count_attempt, forget_attempt, unlock};
pub use record::{
    AttemptDecision, AttemptDecisionKind, CountedAttempt, LOCKOUT_FAILURE_COUNT, LOCKOUT_WINDOW, Terminal,
};
pub use terminal::{AddTerminal, RevokeTerminal, TERMINALS_MAX, get_terminal, list_terminals};
pub(crate) use terminal::{add_terminal, revoke_terminal};

use business::{Context, Refusal, stored, text};
use scheduler::domain::DomainError;
use scheduler::store::{Read, StoreError};

use crate::base::keys;

/// The maximum length of a name, in characters.
pub const NAME_CHARS_MAX: usize = 60;

/// A shop.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Shop {
    /// 1..64 characters of `[A-Za-z0-9._-]`.
    #[prost(string, tag = "1")]
    pub id: String,
    /// 1..60 characters.
    #[prost(string, tag = "2")]
    pub name: String,
    /// Grows with every change of the name.
    #[prost(uint64, tag = "3")]
    pub version: u64,
    /// The number of terminals, including revoked ones.
    #[prost(uint32, tag = "4")]
    pub terminal_count: u32,
}

/// Creates a shop or changes its name.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PutShop {
    #[prost(string, tag = "1")]
    pub id: String,
    #[prost(string, tag = "2")]
    pub name: String,
    /// The version to replace; 0 matches any.
    #[prost(uint64, tag = "3")]
    pub expected_version: u64,
}

pub(crate) fn put(cx: &mut Context, command: PutShop) -> Result<Shop, DomainError> {
    check_id_and_name(&command.id, &command.name)?;
    let key = keys::shop(cx.namespace(), &command.id);
    let mut shop: Shop = cx.get("shop", &key)?.unwrap_or_default();
    if shop.version != 0 && shop.name == command.name {
        // The shop exists (a new one has version 0) and nothing changes, so this may be a duplicate request.
        return Ok(shop);
    }
    if command.expected_version != 0 && command.expected_version != shop.version {
        return Err(Refusal::version_mismatch(shop.version).into());
    }
    shop = Shop { id: command.id, name: command.name, version: shop.version + 1, terminal_count: shop.terminal_count };
    cx.put(&key, &shop)?;
    Ok(shop)
}

/// Validates the id and the name of a shop.
pub fn check_id_and_name(id: &str, name: &str) -> Result<(), Refusal> {
    check_id("shop.id", id)?;
    match !name.is_empty() && text::fits_code_point_limit(name, NAME_CHARS_MAX) {
        true => Ok(()),
        false => Err(Refusal::invalid("shop.name", "1..60 characters")),
    }
}

/// Validates the id of a shop or terminal.
pub fn check_id(field: &str, id: &str) -> Result<(), Refusal> {
    let has_valid_chars = id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
    match has_valid_chars && (1..=64).contains(&id.len()) {
        true => Ok(()),
        false => Err(Refusal::invalid(field, "1..64 characters of [A-Za-z0-9._-]")),
    }
}

/// Returns the shop with this id.
pub fn get(rows: &dyn Read, namespace: &str, id: &str) -> Result<Option<Shop>, StoreError> {
    stored::read(rows, "shop", &keys::shop(namespace, id))
}

/// Returns at most `max` shops whose ids follow `after`, in order.
pub fn list(rows: &dyn Read, namespace: &str, after: &str, max: usize) -> Result<Vec<Shop>, StoreError> {
    let (mut from, to) = keys::namespace_range(keys::SHOP, namespace);
    if !after.is_empty() {
        from = keys::shop(namespace, after);
        // Appending a zero byte gives the first key after this shop's.
        from.push(0);
    }
    stored::scan(rows, "shop", &from, &to, max)
}
