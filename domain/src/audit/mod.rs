//! The audit log. It is in partition 0 and belongs to no namespace.

use scheduler::domain::DomainError;
use scheduler::store::{Read, StoreError};

use crate::business::{Answered, Business};
use crate::context::Context;
use crate::{keys, stored};

/// Old entries that one new entry deletes.
const DELETED_MAX: usize = 100;

/// The business.
#[derive(Clone, Copy, Debug)]
pub struct Audit;

/// One call. `bosingak.admin.v1.AuditEntry` says more about the fields.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Entry {
    /// When it began, in replicated time.
    #[prost(uint64, tag = "1")]
    pub time: u64,
    /// Of the command that added it; 0: it is new.
    #[prost(uint64, tag = "2")]
    pub number: u64,
    /// Who called.
    #[prost(string, tag = "3")]
    pub key_id: String,
    /// From where.
    #[prost(string, tag = "4")]
    pub address: String,
    /// The node that received it.
    #[prost(uint64, tag = "5")]
    pub node: u64,
    /// What was called.
    #[prost(string, tag = "6")]
    pub method: String,
    /// What about.
    #[prost(string, tag = "7")]
    pub subject: String,
    /// Why, as the caller said.
    #[prost(string, tag = "8")]
    pub reason: String,
    /// Who the caller said it is.
    #[prost(string, tag = "9")]
    pub operator: String,
    /// Empty: not known.
    #[prost(string, tag = "10")]
    pub outcome: String,
}

/// Adds an entry, or the outcome of one that has its number.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Write {
    /// The entry.
    #[prost(message, required, tag = "1")]
    pub entry: Entry,
    /// Entries that are older are deleted.
    #[prost(uint64, tag = "2")]
    pub retention_ms: u64,
}

impl Business for Audit {
    const NUMBER: u32 = 4;
    const LEVEL: u32 = 2;
    type Command = Write;
    type Answer = Entry;

    fn apply(
        cx: &mut Context<'_, '_, '_, '_>,
        Write { entry, retention_ms }: Write,
    ) -> Result<Answered<Entry>, DomainError> {
        let now = cx.now().as_millis();
        let entry = if entry.number == 0 {
            let kept_from = keys::audit(now.saturating_sub(retention_ms), 0);
            for old in stored::scan::<Entry>(cx, "audit", &[keys::AUDIT], &kept_from, DELETED_MAX)? {
                cx.delete(&keys::audit(old.time, old.number))?;
            }
            Entry { time: now, number: cx.generation().number(), ..entry }
        } else {
            match cx.get::<Entry>("audit", &keys::audit(entry.time, entry.number))? {
                Some(begun) if begun.outcome.is_empty() => Entry { outcome: entry.outcome, ..begun },
                _ => return Ok(Answered::again(entry)),
            }
        };
        cx.put(&keys::audit(entry.time, entry.number), &entry)?;
        Ok(Answered::now(entry))
    }
}

/// At most `max` entries from this time and number on, oldest first.
///
/// # Errors
///
/// The rows cannot be read.
pub fn list(rows: &dyn Read, (time, number): (u64, u64), max: usize) -> Result<Vec<Entry>, StoreError> {
    stored::scan(rows, "audit", &keys::audit(time, number), &[keys::AUDIT + 1], max)
}
