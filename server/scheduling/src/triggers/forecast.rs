//! Forecast: counts triggers by due time, from the timing wheels. Any node answers from its own replicas.

use leader::dues::NextEntry;
use node::call::Call;
use node::error::Error;
use node::leadership::canary;
use node::validate::Violations;
use node::wire::{self, Range};
use proto::v1;
use rpc::calls::Anywhere;
use scheduler::forecast::{Forecast, Grid};
use scheduler::read;
use scheduler::time::{Delay, Timestamp};

use super::TriggerHandler;

const MINUTE_MS: u64 = 60_000;

impl Anywhere<v1::ForecastRequest> for TriggerHandler {
    async fn anywhere(&self, _: &str, message: v1::ForecastRequest, call: Call) -> Result<v1::ForecastResponse, Error> {
        let mut v = Violations::new();
        if !message.topic.is_empty() {
            v.topic("topic", &message.topic);
        }
        let any = Range(1, u64::MAX);
        let step = message.step.map(|step| wire::delay_of(&mut v, "step", &step, any));
        let step = step.unwrap_or(Delay::from_millis(MINUTE_MS));
        let span = message.span.map(|span| wire::delay_of(&mut v, "span", &span, any));
        let span = span.unwrap_or(Delay::from_millis(step.as_millis().saturating_mul(60)));
        node::peers::read_index::catch_up(&self.node, call).await;
        // Start now, or at the oldest trigger that is due and has not fired yet. The watermark is no use here, because
        // it does not advance in an idle partition.
        let partitions = self.node.partitions().iter();
        let waiting = partitions.filter_map(|partition| match partition.feed().next_entry() {
            NextEntry::At(at) => Some(at),
            NextEntry::Owed | NextEntry::Never => None,
        });
        let from = waiting.fold(self.node.clock().wall(), Timestamp::min);
        let grid = v.include(Grid::new(from, step, span).map_err(|error| match error {
            scheduler::forecast::Error::Step { .. } => Error::invalid("step", error.to_string()),
            scheduler::forecast::Error::Span { .. } => Error::invalid("span", error.to_string()),
        }))?;
        let grid = v.finish(grid)?.ok_or_else(|| Error::Internal("a forecast was rejected without a reason".into()))?;

        let mut forecast = Forecast::new(grid);
        for partition in self.node.partitions() {
            let topics = partition.feed().topics();
            let wanted: Vec<_> = match message.topic.is_empty() {
                true => vec![None],
                // Topics in several namespaces can have this name.
                false => {
                    topics.iter().filter(|topic| topic.name == message.topic).map(|topic| Some(topic.id)).collect()
                }
            };
            for topic in wanted {
                let (mut part, topics, snapshot) = partition.forecast(grid, topic).await?;
                for gap in part.gaps().to_vec() {
                    let rows = node::replica::machine::Rows(&snapshot);
                    let counts = read::count_dues(&rows, gap.from, gap.to)
                        .map_err(|error| Error::Internal(error.to_string()))?;
                    part.recounted(gap, counts.into_iter().map(|(due, lane, count)| (lane, due, count)));
                }
                let own = topics.iter().find(|topic| canary::is_own(topic));
                if let Some(own) = own.filter(|_| topic.is_none()) {
                    part.leave_out(own.id);
                }
                forecast.add(&part, |id| {
                    topics.iter().find(|topic| topic.id == id).map_or_else(String::new, |topic| topic.name.clone())
                });
            }
        }
        Ok(v1::ForecastResponse {
            cells: forecast
                .cells()
                .map(|cell| v1::ForecastCell {
                    start: Some(wire::moment(cell.start)),
                    width: Some(wire::delay(cell.width)),
                    count: cell.count,
                    topics: cell
                        .topics
                        .into_iter()
                        .map(|(topic, count)| v1::ForecastTopicCount { topic, count })
                        .collect(),
                })
                .collect(),
            beyond: forecast.beyond(),
            as_of: forecast.as_of().map(wire::moment),
        })
    }
}
