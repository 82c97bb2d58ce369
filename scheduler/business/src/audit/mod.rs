//! The audit log. It is in partition 0 and belongs to no namespace.
//!
//! A call is written twice: once when it starts, and again with its outcome. An entry that its node could not store at
//! the time of the call is *late*.

pub mod sign_out;

use scheduler::domain::DomainError;
use scheduler::store::{Read, StoreError};
use scheduler::upgrade::LEVEL_0_2;

use crate::base::apply_rules::ApplyRule;
use crate::base::business::{Business, CommandOutcome};
use crate::base::context::Context;
use crate::base::{keys, stored};

/// The most expired entries that one new entry deletes.
const DELETIONS_PER_WRITE_MAX: usize = 100;
/// The most entries of one millisecond that are searched for an earlier copy of a late entry.
const DUPLICATE_SEARCH_MAX: usize = 100;

/// The [`Business`] that applies the commands of the audit log.
#[derive(Clone, Copy, Debug)]
pub struct AuditBusiness;

/// One audited call. `bosingak.admin.v1.AuditEntry` describes the fields in more detail.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Entry {
    /// The start of the call, in replicated time. A late entry has the time of the node that received the call.
    #[prost(uint64, tag = "1")]
    pub time: u64,
    /// The generation of the command that added the entry; 0 for an entry that is not stored yet.
    #[prost(uint64, tag = "2")]
    pub number: u64,
    /// The id of the caller's API key.
    #[prost(string, tag = "3")]
    pub key_id: String,
    /// The caller's network address.
    #[prost(string, tag = "4")]
    pub address: String,
    /// The node that received the call.
    #[prost(uint64, tag = "5")]
    pub node: u64,
    #[prost(string, tag = "6")]
    pub method: String,
    /// The target of the call.
    #[prost(string, tag = "7")]
    pub subject: String,
    /// The reason that the caller gave.
    #[prost(string, tag = "8")]
    pub reason: String,
    /// The operator name that the caller gave.
    #[prost(string, tag = "9")]
    pub operator: String,
    /// Empty while the outcome is unknown.
    #[prost(string, tag = "10")]
    pub outcome: String,
}

/// Adds an entry, or sets the outcome of a stored entry if `entry.number` is not 0.
///
/// From feature level 4, a new entry that has a time is **late**, and keeps that time. Writing it again only sets its
/// outcome.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct WriteEntry {
    #[prost(message, required, tag = "1")]
    pub entry: Entry,
    /// The age at which entries are deleted.
    #[prost(uint64, tag = "2")]
    pub retention_ms: u64,
}

impl Business for AuditBusiness {
    const ID_IN_LOG: u32 = 4;
    const FEATURE_LEVEL: u32 = LEVEL_0_2;
    type Command = WriteEntry;
    type Answer = Entry;

    fn apply(
        cx: &mut Context,
        WriteEntry { entry, retention_ms }: WriteEntry,
    ) -> Result<CommandOutcome<Entry>, DomainError> {
        let now = cx.now().as_millis();
        let is_late = entry.number == 0 && entry.time > 0 && cx.has(ApplyRule::LateAuditEntries);
        let stored_entry = match entry.number {
            0 if is_late => find_stored_duplicate(cx, &entry)?,
            0 => None,
            number => cx.get::<Entry>("audit", &keys::audit(entry.time, number))?,
        };
        let entry = match stored_entry {
            Some(stored_entry) if stored_entry.outcome.is_empty() => Entry { outcome: entry.outcome, ..stored_entry },
            None if entry.number == 0 => {
                let first_kept_key = keys::audit(now.saturating_sub(retention_ms), 0);
                for expired in
                    stored::scan::<Entry>(cx, "audit", &[keys::AUDIT], &first_kept_key, DELETIONS_PER_WRITE_MAX)?
                {
                    cx.delete(&keys::audit(expired.time, expired.number))?;
                }
                Entry { time: if is_late { entry.time } else { now }, number: cx.generation().number(), ..entry }
            }
            // The entry already has an outcome, or is no longer stored.
            _ => return Ok(CommandOutcome::replayed(entry)),
        };
        cx.put(&keys::audit(entry.time, entry.number), &entry)?;
        if cx.has(ApplyRule::RevokeSignIns) {
            sign_out::apply_entry(cx, &entry)?;
        }
        Ok(CommandOutcome::applied(entry))
    }
}

/// Returns the stored entry for the same call as a late one.
fn find_stored_duplicate(rows: &dyn Read, late_entry: &Entry) -> Result<Option<Entry>, StoreError> {
    let from = keys::audit(late_entry.time, 0);
    let to = keys::audit(late_entry.time, u64::MAX);
    let call_fields = |entry: &Entry| Entry { number: 0, outcome: String::new(), ..entry.clone() };
    let candidates = stored::scan::<Entry>(rows, "audit", &from, &to, DUPLICATE_SEARCH_MAX)?;
    Ok(candidates.into_iter().find(|candidate| call_fields(candidate) == call_fields(late_entry)))
}

/// Returns at most `max` entries from this time and number on, oldest first.
pub fn list(rows: &dyn Read, (time, number): (u64, u64), max: usize) -> Result<Vec<Entry>, StoreError> {
    stored::scan(rows, "audit", &keys::audit(time, number), &[keys::AUDIT + 1], max)
}
