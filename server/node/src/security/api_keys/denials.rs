//! The rights that a key of the role `support` or `inspector` can be denied.
//!
//! The node that receives a call enforces the denials.

use serde::Deserialize;

use super::Role;

/// A right that a key has unless its field `deny` lists it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DeniableRight {
    /// Reading personal data without masks, and listing the records of more than one customer. For an
    /// inspector: reading the payloads, outputs and errors of jobs.
    FullData,
    /// Refunding a gift that was sent, or ignoring the terms when an order is cancelled.
    RefundsBeyondTerms,
}

impl DeniableRight {
    /// Returns the name that the keys file uses.
    pub fn name(self) -> &'static str {
        match self {
            DeniableRight::FullData => "full-data",
            DeniableRight::RefundsBeyondTerms => "refunds-beyond-terms",
        }
    }
}

/// Checks the field `deny` of a key's entry, and sorts it. The calls of other roles do not enforce denials.
pub(super) fn validate_denied_rights(role: Role, mut denied: Vec<DeniableRight>) -> Result<Vec<DeniableRight>, String> {
    let is_deniable =
        |right: &DeniableRight| role == Role::Support || (role == Role::Inspector && *right == DeniableRight::FullData);
    if !denied.iter().all(is_deniable) {
        return Err("deny: expected only with the role support, or as full-data with the role inspector".into());
    }
    denied.sort();
    denied.dedup();
    Ok(denied)
}
