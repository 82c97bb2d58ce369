//! The loop that sends the rows of an import in batches, and records the result of each.

use super::entry::{RowOutcomeAndNote, RowReportEntry};

/// The calls that send rows: over the network for the CLI, and in process for the console.
pub trait BatchSender {
    type Error;
    /// The number of rows that are sent together.
    const BATCH_ROWS: usize;

    /// Sends the rows at these indexes, and returns their results in the same order. Fails if it could not begin.
    fn send(&mut self, entries: &[RowReportEntry], batch: &[usize]) -> impl Future<Output = BatchResults<Self::Error>>;

    /// Returns the result of a row whose call failed.
    fn row_result_for_error(&mut self, error: &Self::Error) -> RowOutcomeAndNote;

    /// Returns whether the remaining rows would fail too, for example because the cluster does not answer.
    fn should_stop_import(error: &Self::Error) -> bool;
}

/// The outer error means that the batch could not begin. An inner error belongs to one row.
pub type BatchResults<E> = Result<Vec<Result<RowOutcomeAndNote, E>>, E>;

/// Sends the rows at these indexes. After a fatal error, it records the other results of that batch and returns the
/// error. The entries of later batches stay as they are.
pub async fn send_rows<S: BatchSender>(
    sender: &mut S,
    entries: &mut [RowReportEntry],
    indexes: &[usize],
) -> Result<(), S::Error> {
    for batch in indexes.chunks(S::BATCH_ROWS) {
        let results = sender.send(entries, batch).await?;
        for (index, result) in batch.iter().zip(&results) {
            entries[*index]
                .set_result(result.as_ref().map_or_else(|error| sender.row_result_for_error(error), Clone::clone));
        }
        if let Some(error) = results.into_iter().filter_map(Result::err).find(S::should_stop_import) {
            return Err(error);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    use super::*;
    use crate::import::entry::RowOutcome::{self, EffectUnknown, NotSent, Rejected, Scheduled};

    /// Has the outcome of each row. All but `Scheduled` are errors, and `EffectUnknown` is fatal.
    struct ScriptedSender([RowOutcome; 5]);

    impl BatchSender for ScriptedSender {
        type Error = RowOutcome;
        const BATCH_ROWS: usize = 2;

        async fn send(&mut self, _: &[RowReportEntry], batch: &[usize]) -> BatchResults<RowOutcome> {
            let result = |outcome| if outcome == Scheduled { Ok((outcome, String::new())) } else { Err(outcome) };
            Ok(batch.iter().map(|index| result(self.0[*index])).collect())
        }

        fn row_result_for_error(&mut self, error: &RowOutcome) -> RowOutcomeAndNote {
            (*error, String::new())
        }

        fn should_stop_import(error: &RowOutcome) -> bool {
            *error == EffectUnknown
        }
    }

    #[test]
    fn only_a_fatal_error_stops_the_import_and_its_batch_is_recorded() {
        let mut sender = ScriptedSender([Rejected, Scheduled, EffectUnknown, Scheduled, Scheduled]);
        let entry = |row| RowReportEntry {
            row_number: row,
            id: String::new(),
            due: None,
            outcome: NotSent,
            detail: String::new(),
        };
        let mut entries = [2, 3, 4, 5, 6].map(entry);
        let mut context = Context::from_waker(Waker::noop());
        let result = pin!(send_rows(&mut sender, &mut entries, &[0, 1, 2, 3, 4])).poll(&mut context);
        assert_eq!(result, Poll::Ready(Err(EffectUnknown)));
        assert_eq!(entries.map(|entry| entry.outcome), [Rejected, Scheduled, EffectUnknown, Scheduled, NotSent]);
    }
}
