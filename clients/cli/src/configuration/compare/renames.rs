//! Finds the series to which a file gives a new id.
//!
//! For the cluster, a new id is a new series. It knows nothing of the old one's pause, exclusions or last run. So a
//! rename is accepted only if the old series is deleted, and nothing of this is lost.

use proto::series::v1::{Series, SeriesState};

use super::Scope;
use crate::configuration::file::WantedSeries;
use crate::configuration::stored_series;

/// A run of a frequent series may pass between the reads of the old and the new series.
const NEXT_RUN_TOLERANCE_S: u64 = 60;

/// A series that the plan creates.
pub struct NewSeries<'a> {
    /// Its path in the file, such as `series[2]`.
    pub path: String,
    pub wanted: &'a WantedSeries,
    /// Its form once it is stored, without the payload.
    pub normalized: Series,
    /// The Unix time of its first run.
    pub first_run_s: Option<i64>,
}

/// Returns the new series that replaces an unlisted one: it has the same topic and payload.
pub fn find_successor<'a>(old: &Series, created: &'a [NewSeries<'a>]) -> Option<&'a NewSeries<'a>> {
    let old_work = old.trigger.as_ref()?;
    let has_same_work = |new: &&NewSeries<'_>| {
        let work = new.wanted.series.trigger.as_ref();
        work.is_some_and(|work| work.topic == old_work.topic && work.payload == old_work.payload)
    };
    let candidates: Vec<_> = created.iter().filter(has_same_work).collect();
    let with_same_rule = candidates.iter().find(|new| has_same_rule(old, &new.normalized));
    with_same_rule.or(candidates.first()).copied()
}

/// Describes the harm that the rename would do, and how to avoid it. Returns `None` if it is safe.
pub fn describe_harm(old: &Series, new: &NewSeries<'_>, scope: Scope) -> Option<String> {
    let has_exclusions = old.status.as_ref().is_some_and(|status| !status.excluded.is_empty());
    let harm = if stored_series::has_state(old, SeriesState::Paused) {
        "during its pause could repeat or lose a run: keep the old id until it is resumed"
    } else if has_exclusions {
        "would run its excluded dates: keep the old id until they have passed"
    } else if !has_same_rule(old, &new.normalized) {
        "with a new rule could repeat or lose a run: apply one of these changes at a time"
    } else if has_another_next_run(old, new) {
        "would repeat or lose a run, because its rule was changed lately or it is behind: keep the old id until it has \
         run as planned"
    } else if !scope.prunes {
        "without --prune would run both"
    } else {
        return None;
    };
    Some(format!("{} has the topic and payload of {}, and renaming that {harm}", new.normalized.id, old.id))
}

/// Works like [`describe_harm`] for an old series without an owner, which `apply` cannot prune. Nothing shows that it
/// was ever in this file, so it counts as renamed only if its rule is the same too.
pub fn describe_harm_without_owner(old: &Series, new: &NewSeries<'_>) -> Option<String> {
    let new = &new.normalized;
    has_same_rule(old, new)
        .then(|| format!("{} has the topic, payload and rule of {}, which has no owner and would stay", new.id, old.id))
}

/// Returns whether the old series does not follow its rule yet: an edit has kept or left out a run, or runs are overdue.
fn has_another_next_run(old: &Series, new: &NewSeries<'_>) -> bool {
    let Some(old_next) = old.status.as_ref().and_then(|status| status.next.as_ref()?.due) else { return false };
    new.first_run_s.is_some_and(|first| first.abs_diff(old_next.seconds) > NEXT_RUN_TOLERANCE_S)
}

fn has_same_rule(old: &Series, new: &Series) -> bool {
    let rule_of = |series: &Series| Series {
        id: String::new(),
        missed: 0,
        overlap: 0,
        trigger: None,
        status: None,
        ..series.clone()
    };
    rule_of(old) == rule_of(new)
}
