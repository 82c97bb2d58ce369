//! The results of imported rows whose id is already in use, for triggers and gifts alike.

use tables::import::entry::{RowOutcome, RowOutcomeAndNote};

/// Returns the result of a row whose content differs in `field` from the trigger or gift with its id.
pub fn id_conflict_result(field: &str, item_noun: &str) -> RowOutcomeAndNote {
    (
        RowOutcome::Invalid,
        format!("the id belongs to a {item_noun} with another {field}; an import changes nothing that exists"),
    )
}

pub fn cancelled_result() -> RowOutcomeAndNote {
    (RowOutcome::CancelledEarlier, "it was imported before and then cancelled; another try needs a new id".to_owned())
}
