//! The results of rows whose id is in use, for triggers and gifts alike.

use tables::import::entry::{Outcome, RowResult};

/// Returns the result of a row whose content differs in `field` from the trigger or gift with its id.
pub fn id_conflict(field: &str, kind: &str) -> RowResult {
    (Outcome::Wrong, format!("the id belongs to a {kind} with another {field}; an import changes nothing that exists"))
}

pub fn cancelled() -> RowResult {
    (Outcome::Cancelled, "it was imported before and then cancelled; another try needs a new id".to_owned())
}
