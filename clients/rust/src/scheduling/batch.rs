//! Batch calls. Items that fail with a retryable error are sent again, without the others, until the call's deadline.
//!
//! A **round** is one such call, with the items that are still to be sent.

use std::fmt;
use std::time::Duration;

use proto::v1::{
    BatchCancelRequest, BatchScheduleRequest, CancelRequest, CancelResponse, ScheduleRequest, ScheduleResponse,
    batch_cancel_result, batch_schedule_result,
};

use super::triggers::scheduler_stub;
use crate::call::{CallOptions, Client};
use crate::error::{Error, Repeat, unknown_item_outcome_error};
use crate::retry::error_for_all_attempts;

/// The error of a batch in which at least one item has failed. The other items have taken effect.
///
/// In a function that returns an [`Error`], `?` converts it to the error of the first failed item.
#[derive(Clone)]
pub struct BatchError<T> {
    results: Vec<Result<T, Error>>,
}

impl<T> BatchError<T> {
    /// Returns the result of each item, in request order.
    pub fn results(&self) -> &[Result<T, Error>] {
        &self.results
    }

    /// Returns the result of each item, in request order, and consumes the error.
    pub fn into_results(self) -> Vec<Result<T, Error>> {
        self.results
    }

    fn first_failure(&self) -> (usize, &Error) {
        for (index, result) in self.results.iter().enumerate() {
            if let Err(error) = result {
                return (index, error);
            }
        }
        unreachable!("a batch error has a failed item")
    }
}

impl<T> fmt::Display for BatchError<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let failed_count = self.results.iter().filter(|result| result.is_err()).count();
        let (index, error) = self.first_failure();
        write!(f, "{failed_count} of {} items failed, first item {index}: {error}", self.results.len())
    }
}

/// Leaves out the results, so that a panic or a log line does not print a thousand of them.
impl<T> fmt::Debug for BatchError<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "BatchError({self})")
    }
}

impl<T> std::error::Error for BatchError<T> {}

impl<T> From<BatchError<T>> for Error {
    fn from(batch: BatchError<T>) -> Error {
        let (_, error) = batch.first_failure();
        error.clone()
    }
}

/// The results of a batch's items so far, in request order.
struct BatchResults<T> {
    results: Vec<Option<Result<T, Error>>>,
    /// For each item, the latest error that left its outcome unknown.
    unknown_outcomes: Vec<Option<Error>>,
    /// The indexes of the items in the current round.
    pending_indexes: Vec<usize>,
}

impl<T> BatchResults<T> {
    fn new(items: usize) -> Self {
        BatchResults {
            results: (0..items).map(|_| None).collect(),
            unknown_outcomes: vec![None; items],
            pending_indexes: (0..items).collect(),
        }
    }

    /// Records the results of a round. Items with a retryable error form the next round. An item that the server
    /// omitted has an unknown outcome.
    fn record_round(&mut self, outcomes: impl IntoIterator<Item = Result<T, Error>>) {
        let round = std::mem::take(&mut self.pending_indexes);
        let mut outcomes = outcomes.into_iter();
        for index in round {
            let outcome = outcomes.next().unwrap_or_else(|| Err(unknown_item_outcome_error()));
            if let Err(error) = &outcome {
                if error.is_retryable() {
                    self.pending_indexes.push(index);
                }
                // `repeat` classifies an error by whether the call may be retried.
                if error.repeat() == Repeat::MaybeExecuted {
                    self.unknown_outcomes[index] = Some(error.clone());
                }
            }
            self.results[index] = Some(outcome);
        }
    }

    /// Fails every item of the current round with the error of the call.
    fn fail_round(&mut self, error: &Error) {
        self.record_round(std::iter::repeat_with(|| Err(error.clone())));
    }

    /// Returns the longest retry delay that the server requested for an item of the next round.
    fn requested_wait(&self) -> Option<Duration> {
        let errors = self.pending_indexes.iter().filter_map(|&index| self.results[index].as_ref()?.as_ref().err());
        errors.filter_map(Error::retry_after).max()
    }

    /// Returns the result of each item. A failed item reports "no effect" only if none of its attempts can have taken
    /// effect.
    fn finish(self) -> Vec<Result<T, Error>> {
        let items = self.results.into_iter().zip(self.unknown_outcomes);
        items
            .map(|(result, unknown)| {
                result
                    .unwrap_or_else(|| Err(unknown_item_outcome_error()))
                    .map_err(|last_error| error_for_all_attempts(unknown.as_ref(), last_error))
            })
            .collect()
    }
}

impl Client {
    /// Schedules up to 1,000 triggers, and returns their results in request order. The batch is not atomic.
    ///
    /// If an item fails, the call returns a [`BatchError`] with the result of each item. Every `Ok` among them is
    /// durable. Items with a retryable error are retried until the call's deadline. An item's error reports
    /// [`Repeat::NotExecuted`] only if no attempt can have taken effect.
    ///
    /// Linked items, whose ids have the same `{tag}`, take effect in request order, also through retries. So an item
    /// can depend on an earlier one, or be its child.
    pub async fn batch_schedule(
        &self,
        mut items: Vec<ScheduleRequest>,
    ) -> Result<Vec<ScheduleResponse>, BatchError<ScheduleResponse>> {
        for item in &mut items {
            self.fill_schedule_defaults(item);
        }
        let send = |items: Vec<ScheduleRequest>| async {
            let request = BatchScheduleRequest { items };
            let response = self
                .call_with_retries(CallOptions::idempotent(), request, |channel, request| async move {
                    scheduler_stub(channel).batch_schedule(request).await
                })
                .await?;
            let results = response.results.into_iter();
            Ok(results
                .map(|result| match result.result {
                    Some(batch_schedule_result::Result::Ok(ok)) => Ok(ok),
                    Some(batch_schedule_result::Result::Error(error)) => Err(Error::from_item(&error)),
                    None => Err(unknown_item_outcome_error()),
                })
                .collect())
        };
        self.send_in_rounds(items, send).await
    }

    /// Cancels up to 1,000 triggers, and returns their results in request order. Retries and errors are as in
    /// [`Client::batch_schedule`].
    pub async fn batch_cancel(
        &self,
        mut items: Vec<CancelRequest>,
    ) -> Result<Vec<CancelResponse>, BatchError<CancelResponse>> {
        for item in &mut items {
            self.fill_namespace_and_generated_id(&mut item.namespace, &mut item.request_id);
        }
        let send = |items: Vec<CancelRequest>| async {
            let request = BatchCancelRequest { items };
            let response = self
                .call_with_retries(CallOptions::idempotent(), request, |channel, request| async move {
                    scheduler_stub(channel).batch_cancel(request).await
                })
                .await?;
            let results = response.results.into_iter();
            Ok(results
                .map(|result| match result.result {
                    Some(batch_cancel_result::Result::Ok(ok)) => Ok(ok),
                    Some(batch_cancel_result::Result::Error(error)) => Err(Error::from_item(&error)),
                    None => Err(unknown_item_outcome_error()),
                })
                .collect())
        };
        self.send_in_rounds(items, send).await
    }

    async fn send_in_rounds<Item, T, F, Fut>(&self, items: Vec<Item>, send: F) -> Result<Vec<T>, BatchError<T>>
    where
        Item: Clone,
        F: Fn(Vec<Item>) -> Fut,
        Fut: Future<Output = Result<Vec<Result<T, Error>>, Error>>,
    {
        // `total` is the time limit of the whole call, with its retries.
        let deadline = self.monotonic_now().saturating_add(self.policy.total);
        let mut results = BatchResults::new(items.len());
        for round_number in 1.. {
            let round: Vec<Item> = results.pending_indexes.iter().map(|&index| items[index].clone()).collect();
            if round.is_empty() {
                break;
            }
            match send(round).await {
                Ok(outcomes) => results.record_round(outcomes),
                // The call has used up its own retries.
                Err(error) => {
                    results.fail_round(&error);
                    break;
                }
            }
            let backoff = self.policy.backoff.delay(round_number, rand::random());
            let wait = results.requested_wait().unwrap_or_default().saturating_add(backoff);
            if results.pending_indexes.is_empty()
                || round_number >= self.policy.attempts_max
                || self.monotonic_now().saturating_add(wait) >= deadline
            {
                break;
            }
            tokio::time::sleep(wait).await;
        }
        let results = results.finish();
        if results.iter().any(Result::is_err) {
            return Err(BatchError { results });
        }
        Ok(results.into_iter().flatten().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::{Reason, Refusal};

    #[test]
    fn only_retryable_items_are_sent_again_and_order_is_kept() {
        let mut results = BatchResults::new(4);
        let passing = || Error::TimedOut { after: Duration::ZERO };
        results.record_round([Ok('a'), Err(passing()), Err(Error::Closed)]);
        assert_eq!(results.pending_indexes, [1, 3]);
        results.record_round([Ok('b'), Err(passing())]);
        assert_eq!(results.pending_indexes, [3]);
        let shown: Vec<String> =
            results.finish().iter().map(|r| r.as_ref().map_or_else(|e| e.to_string(), |c| c.to_string())).collect();
        assert_eq!(shown, ["a", "b", "closed", "no answer within 0 ms"]);
    }

    /// Fails if `finish` returns each item's last error, which would hide that an earlier round may have taken effect.
    #[test]
    fn an_item_with_an_unknown_outcome_never_ends_as_not_executed() {
        let refused =
            |reason| Error::Refused(Box::new(Refusal::without_details(tonic::Code::ResourceExhausted, reason)));
        let full = || Err(refused(Reason::Overloaded));
        let unknown = || Err(Error::TimedOut { after: Duration::ZERO });
        let mut results = BatchResults::<char>::new(6);
        results.record_round([full(), unknown(), unknown(), unknown(), unknown()]);
        results.record_round([
            full(),
            full(),
            Ok('c'),
            Err(refused(Reason::AlreadyExists)),
            Err(refused(Reason::DiskLow)),
            full(),
        ]);
        let repeats = |results: BatchResults<char>| -> Vec<_> {
            results.finish().into_iter().map(|result| result.map_err(|error| error.repeat())).collect()
        };
        let nothing = Err(Repeat::NotExecuted);
        let maybe = Err(Repeat::MaybeExecuted);
        let never = Err(Repeat::Never);
        assert_eq!(repeats(results), [nothing, maybe, Ok('c'), never, maybe, maybe]);

        let mut results = BatchResults::<char>::new(2);
        results.record_round([Ok('a'), full()]);
        results.fail_round(&Error::TimedOut { after: Duration::ZERO });
        assert_eq!(repeats(results), [Ok('a'), maybe]);
    }
}
