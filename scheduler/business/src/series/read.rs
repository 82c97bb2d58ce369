//! Queries for series.

use scheduler::overlay::decode_counter;
use scheduler::store::{Read, StoreError};

use super::record::{NotRunReason, Series};
use crate::base::{keys, stored};

/// Returns the series with this id.
pub fn get(rows: &dyn Read, namespace: &str, id: &str) -> Result<Option<Series>, StoreError> {
    stored::read(rows, "series", &keys::series(namespace, id))
}

/// Returns at most `max` series whose ids follow `after`, in order.
pub fn list(rows: &dyn Read, namespace: &str, after: &str, max: usize) -> Result<Vec<Series>, StoreError> {
    let mut from = keys::series(namespace, after);
    let (_, to) = keys::namespace_range(keys::SERIES, namespace);
    // A zero byte gives the smallest key after that of `after`.
    from.push(0);
    stored::scan(rows, "series", &from, &to, max)
}

/// Calls `visit` with the namespace and the record of every series in a partition. Stops at the first error.
pub fn for_each(
    rows: &dyn Read,
    mut visit: impl FnMut(&str, Series) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    let mut result = Ok(());
    rows.scan(&[keys::SERIES], &[keys::SERIES + 1], &mut |key, value| {
        result = stored::decode("series", value).and_then(|series| visit(&keys::namespace_of(key), series));
        stored::continue_if(result.is_ok())
    })?;
    result
}

/// Returns how many occurrences of a namespace did not run for this reason, in one partition. It includes deleted
/// series.
pub fn not_run_count(rows: &dyn Read, namespace: &str, reason: NotRunReason) -> Result<i64, StoreError> {
    Ok(rows.get(&keys::series_not_run_counter(namespace, reason.name()))?.map_or(0, |value| decode_counter(&value)))
}
