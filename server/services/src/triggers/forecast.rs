//! Forecast: counts triggers by due time, from the timing wheels. Any node answers, by adding up all partitions.
//!
//! The period of the forecast, its *span*, is divided into a *grid* of *cells*, each one *step* wide.

use std::collections::BTreeMap;

use leader::due_times::NextEntry;
use node::call::CallContext;
use node::cluster::queries::Query;
use node::error::Error;
use node::leadership::canary;
use node::partition::Replica;
use node::validate::{Violations, format_millis};
use node::wire::{self, DurationBoundsMs};
use proto::v1;
use rpc::calls::AnyNodeHandler;
use scheduler::read;
use scheduler::time::{Delay, Timestamp};
use scheduler::wheel::forecast::{Error as GridError, Forecast, ForecastGrid};

use super::TriggerHandler;

const MINUTE_MS: u64 = 60_000;
/// The default span as a number of steps. It is reduced if it exceeds the longest span for the step.
const DEFAULT_STEPS: u64 = 60;

impl AnyNodeHandler<v1::ForecastRequest> for TriggerHandler {
    async fn handle_on_any_node(
        &self,
        _: &str,
        message: v1::ForecastRequest,
        call: CallContext,
    ) -> Result<v1::ForecastResponse, Error> {
        let mut v = Violations::new();
        if !message.topic.is_empty() {
            v.check_topic("topic", &message.topic);
        }
        let (step, span) = step_and_span(&mut v, &message);
        v.into_result(())?;
        node::peers::read_index::wait_for_acknowledged_writes(&self.node, call).await;
        // Start now, or at the oldest trigger that is due and has not fired yet. The watermark is no use here, because
        // it does not advance in an idle partition.
        let next_dues = self.node.query_all_partitions(&NextDueQuery {}, call).await?;
        let from =
            Timestamp::from_millis(next_dues.into_iter().fold(self.node.clock().wall_time().as_millis(), u64::min));
        let from_ms = from.as_millis();
        let step_ms = step.as_millis();
        let span_ms = span.as_millis();
        let query = PartitionForecastQuery { from_ms, step_ms, span_ms, topic: message.topic };
        Ok(sum_forecasts(self.node.query_all_partitions(&query, call).await?))
    }
}

/// Returns the step and the span of a request, with their defaults.
fn step_and_span(v: &mut Violations, message: &v1::ForecastRequest) -> (Delay, Delay) {
    let mut requested = |field, requested: Option<_>| {
        requested.map(|requested| wire::delay_from_proto(v, field, &requested, DurationBoundsMs(1, u64::MAX)))
    };
    let step = requested("step", message.step).unwrap_or(Delay::from_millis(MINUTE_MS));
    let span =
        requested("span", message.span).unwrap_or(Delay::from_millis(step.as_millis().saturating_mul(DEFAULT_STEPS)));
    let format_delay = |delay: Delay| format_millis(delay.as_millis());
    // This grid only validates the step and the span, so any start will do.
    match ForecastGrid::new(Timestamp::MIN, step, span) {
        Ok(_) => {}
        // `delay_from_proto` has already reported the zero.
        Err(_) if step == Delay::ZERO || span == Delay::ZERO => {}
        Err(GridError::Span { span_max, .. }) if message.span.is_none() => return (step, span_max),
        Err(GridError::Span { span_max, .. }) => {
            let [most, step, span] = [span_max, step, span].map(format_delay);
            v.push("span", format!("expected at most {most} for a step of {step}, got {span}"));
        }
        Err(GridError::Step { .. }) => {
            let expected = "whole seconds below 1m, whole minutes below 1h, or whole hours";
            v.push("step", format!("expected {expected}, got {}", format_delay(step)));
        }
    }
    (step, span)
}

/// Adds up forecasts that have the same grid.
fn sum_forecasts(parts: Vec<v1::ForecastResponse>) -> v1::ForecastResponse {
    let sort_key = |at: &prost_types::Timestamp| (at.seconds, at.nanos);
    let as_of = parts.iter().filter_map(|part| part.as_of).min_by_key(sort_key);
    // The triggers that are due after the last cell.
    let beyond = parts.iter().map(|part| part.beyond).sum();
    let mut cells = BTreeMap::new();
    for v1::ForecastCell { start, width, count, topics } in parts.into_iter().flat_map(|part| part.cells) {
        let empty = || (v1::ForecastCell { start, width, ..Default::default() }, BTreeMap::<String, u64>::new());
        let (cell, by_topic) = cells.entry(start.as_ref().map(sort_key)).or_insert_with(empty);
        cell.count += count;
        topics.into_iter().for_each(|part| *by_topic.entry(part.topic).or_default() += part.count);
    }
    let cells = cells.into_values().map(|(cell, by_topic)| v1::ForecastCell {
        topics: by_topic.into_iter().map(|(topic, count)| v1::ForecastTopicCount { topic, count }).collect(),
        ..cell
    });
    v1::ForecastResponse { cells: cells.collect(), beyond, as_of }
}

/// Asks for the earliest time at which a waiting trigger may be due, in milliseconds. It is `u64::MAX` without one.
#[derive(prost::Message)]
pub(super) struct NextDueQuery {}

impl Query for NextDueQuery {
    const NAME: &'static str = "forecast.next_due";
    type Response = u64;

    async fn run(&self, replica: &Replica) -> Result<u64, Error> {
        Ok(match replica.published_state().next_entry_needed() {
            NextEntry::At(at) => at.as_millis(),
            // `SoonForInternalWork` asks for an entry for internal work, such as the sweep, and has no due time.
            NextEntry::SoonForInternalWork | NextEntry::Never => u64::MAX,
        })
    }
}

/// Asks for the forecast of one partition.
#[derive(prost::Message)]
pub(super) struct PartitionForecastQuery {
    #[prost(uint64, tag = "1")]
    from_ms: u64,
    #[prost(uint64, tag = "2")]
    step_ms: u64,
    #[prost(uint64, tag = "3")]
    span_ms: u64,
    /// Empty for all topics.
    #[prost(string, tag = "4")]
    topic: String,
}

impl Query for PartitionForecastQuery {
    const NAME: &'static str = "forecast.cells";
    type Response = v1::ForecastResponse;

    async fn run(&self, replica: &Replica) -> Result<v1::ForecastResponse, Error> {
        let step = Delay::from_millis(self.step_ms);
        let span = Delay::from_millis(self.span_ms);
        let grid = ForecastGrid::new(Timestamp::from_millis(self.from_ms), step, span)
            .map_err(|error| Error::Internal(error.to_string()))?;
        let mut forecast = Forecast::new(grid);
        let topics = replica.published_state().topics();
        let topic_ids: Vec<_> = match self.topic.is_empty() {
            // `None` selects all topics.
            true => vec![None],
            // Topics in several namespaces can have this name.
            false => topics.iter().filter(|topic| topic.name == self.topic).map(|topic| Some(topic.id)).collect(),
        };
        for topic in topic_ids {
            let (mut part, topics, snapshot) = replica.forecast(grid, topic).await?;
            // A gap is a range of due times that the wheel could not count, so it is counted from the stored rows.
            for gap in part.gaps().to_vec() {
                let counts =
                    replica.read_snapshot(&snapshot, |rows| read::count_by_due_time(rows, gap.from, gap.to))?;
                part.fill_gap(gap, counts.into_iter().map(|(due, lane, count)| (lane, due, count)));
            }
            // Canaries count only if the caller names their topic.
            let canary_topic = topics.iter().find(|topic| canary::is_canary_topic(topic));
            if let Some(canary_topic) = canary_topic.filter(|_| topic.is_none()) {
                part.remove_topic(canary_topic.id);
            }
            forecast.add(&part, |id| topics.get(id.0 as usize).map_or_else(String::new, |topic| topic.name.clone()));
        }
        // The wheel of a replica that was removed meanwhile is empty.
        replica.check_open()?;
        Ok(v1::ForecastResponse {
            cells: forecast
                .cells()
                .map(|cell| v1::ForecastCell {
                    start: Some(wire::timestamp_to_proto(cell.start)),
                    width: Some(wire::delay_to_proto(cell.width)),
                    count: cell.count,
                    topics: cell
                        .topics
                        .into_iter()
                        .map(|(topic, count)| v1::ForecastTopicCount { topic, count })
                        .collect(),
                })
                .collect(),
            beyond: forecast.count_after_last_cell(),
            as_of: forecast.as_of().map(wire::timestamp_to_proto),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn grid(step_s: i64, span_s: Option<i64>) -> Result<(Delay, Delay), String> {
        let seconds = |seconds| prost_types::Duration { seconds, nanos: 0 };
        let message =
            v1::ForecastRequest { step: Some(seconds(step_s)), span: span_s.map(seconds), ..Default::default() };
        Violations::run_checks(|v| step_and_span(v, &message)).map_err(|error| error.to_string())
    }

    #[test]
    fn every_allowed_step_has_a_default_span() {
        for step_s in (1..60).flat_map(|count| [count, count * 60, count * 3_600]) {
            let (step, span) = grid(step_s, None).expect("a grid");
            assert!(ForecastGrid::new(Timestamp::MIN, step, span).is_ok(), "{step_s} s");
        }
        assert_eq!(
            [60, 1_800].map(|step_s| grid(step_s, None).expect("a grid").1.as_millis()),
            [3_600_000, 86_400_000]
        );
    }

    #[test]
    fn a_wrong_grid_gets_one_error_in_the_callers_units() {
        for (step_s, span_s, expected) in [
            (1_800, Some(108_000), "span: expected at most 1d for a step of 30m, got 1d6h"),
            (90, None, "step: expected whole seconds below 1m, whole minutes below 1h, or whole hours, got 1m30s"),
            (0, None, "step: expected at least 1ms, got 0s"),
        ] {
            assert_eq!(grid(step_s, span_s), Err(expected.to_owned()));
        }
    }
}
