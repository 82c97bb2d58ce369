//! Registers and revokes the terminals at which a shop redeems codes. A terminal's secret is shown only once, at its
//! registration.

use business::{CommandOutcome, Context, Refusal, stored};
use bytes::Bytes;
use scheduler::domain::DomainError;
use scheduler::store::{Read, StoreError};

use super::record::Terminal;
use super::{Shop, check_id};
use crate::base::keys;

/// The most terminals of a shop, including revoked ones.
pub const TERMINALS_MAX: u32 = 1_000;

/// Registers a new terminal, or a revoked one again.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AddTerminal {
    #[prost(string, tag = "1")]
    pub shop: String,
    #[prost(string, tag = "2")]
    pub terminal: String,
    /// The keyed hash of its generated secret: 8..64 bytes.
    #[prost(bytes = "bytes", tag = "3")]
    pub secret_hash: Bytes,
    /// The request id: 16 bytes, or empty.
    #[prost(bytes = "bytes", tag = "4")]
    pub request_id: Bytes,
}

/// Revokes a terminal, so that it can no longer authenticate.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RevokeTerminal {
    #[prost(string, tag = "1")]
    pub shop: String,
    #[prost(string, tag = "2")]
    pub terminal: String,
}

pub(crate) fn add_terminal(cx: &mut Context, command: AddTerminal) -> Result<CommandOutcome<Terminal>, DomainError> {
    check_id("terminal_id", &command.terminal)?;
    if !(8..=64).contains(&command.secret_hash.len()) {
        return Err(Refusal::invalid("secret", "a hash of 8..64 bytes").into());
    }
    if !matches!(command.request_id.len(), 0 | 16) {
        return Err(Refusal::invalid("request_id", "16 bytes").into());
    }
    let shop_key = keys::shop(cx.namespace(), &command.shop);
    let mut shop: Shop = cx.get("shop", &shop_key)?.ok_or_else(|| Refusal::not_found("shop"))?;
    let key = keys::terminal(cx.namespace(), &command.shop, &command.terminal);
    let existing: Option<Terminal> = cx.get("terminal", &key)?;
    let is_duplicate = |stored: &Terminal| {
        stored.revoked_at == 0 && !command.request_id.is_empty() && stored.request_id == command.request_id
    };
    let replayed = existing.as_ref().is_some_and(is_duplicate);
    if existing.as_ref().is_some_and(|stored| stored.revoked_at == 0) && !replayed {
        return Err(Refusal::already_exists("terminal").into());
    }
    if existing.is_none() {
        if shop.terminal_count >= TERMINALS_MAX {
            return Err(Refusal::invalid("terminal_id", "at most 1,000 terminals of a shop").into());
        }
        shop.terminal_count += 1;
        cx.put(&shop_key, &shop)?;
    }
    // Too many wrong secrets or codes lock a terminal. The fields that are taken from `existing` record those failed
    // attempts, so that registering again does not unlock it.
    let terminal = Terminal {
        shop: command.shop,
        id: command.terminal,
        // Replace the secret even for a duplicate request: the answer with the old one was lost.
        secret_hash: command.secret_hash,
        added_at: cx.now().as_millis(),
        revoked_at: 0,
        request_id: command.request_id,
        ..existing.unwrap_or_default()
    };
    cx.put(&key, &terminal)?;
    Ok(CommandOutcome { replayed, ..CommandOutcome::applied(terminal.without_secrets()) })
}

pub(crate) fn revoke_terminal(
    cx: &mut Context,
    command: RevokeTerminal,
) -> Result<CommandOutcome<Terminal>, DomainError> {
    let mut terminal = get_or_reject(cx, &command.shop, &command.terminal)?;
    let replayed = terminal.revoked_at != 0;
    if !replayed {
        terminal.revoked_at = cx.now().as_millis();
        terminal.secret_hash = Bytes::new();
        save(cx, &terminal)?;
    }
    Ok(CommandOutcome { replayed, ..CommandOutcome::applied(terminal.without_secrets()) })
}

/// Returns the terminal, or rejects with NOT_FOUND.
pub(super) fn get_or_reject(cx: &Context, shop: &str, id: &str) -> Result<Terminal, DomainError> {
    let stored = cx.get("terminal", &keys::terminal(cx.namespace(), shop, id))?;
    Ok(stored.ok_or_else(|| Refusal::not_found("terminal"))?)
}

pub(super) fn save(cx: &mut Context, terminal: &Terminal) -> Result<(), DomainError> {
    let key = keys::terminal(cx.namespace(), &terminal.shop, &terminal.id);
    cx.put(&key, terminal)
}

/// Returns a terminal of a shop.
pub fn get_terminal(rows: &dyn Read, namespace: &str, shop: &str, id: &str) -> Result<Option<Terminal>, StoreError> {
    stored::read(rows, "terminal", &keys::terminal(namespace, shop, id))
}

/// Returns the terminals of a shop in the order of their ids: at most [`TERMINALS_MAX`].
pub fn list_terminals(rows: &dyn Read, namespace: &str, shop: &str) -> Result<Vec<Terminal>, StoreError> {
    let (from, to) = keys::terminals_range(namespace, shop);
    stored::scan(rows, "terminal", &from, &to, TERMINALS_MAX as usize)
}
