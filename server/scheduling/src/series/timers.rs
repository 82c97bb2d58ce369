//! The leader's task for series: it completes each timer with the dates that it calculates.

use std::sync::Arc;

use domain::series::{self, Command, Kind, Occur, Recurring, State, TIMER_TOPIC};
use domain::{Kind as Wrapped, Own};
use node::error::Error;
use node::leadership::internal_executor;
use node::partition::{Partition, commands};
use node::{Node, validate};
use scheduler::dispatcher::Done;
use scheduler::time::Delay;

use super::calendar::Calendar;
use super::plan;

/// Completes the timers of a partition whenever this node leads it, until dropped.
pub(crate) async fn run(node: Node, partition: Partition) {
    let work = |namespace: Arc<str>, timer: String, _| {
        let (node, partition) = (&node, &partition);
        async move {
            // Thousands of timers can fire at once. Let other tasks run between them.
            tokio::task::consume_budget().await;
            complete(node, partition, &namespace, timer)
        }
    };
    internal_executor::execute(partition.number(), partition.feed(), partition.dispatchers(), TIMER_TOPIC, work).await;
}

fn complete(node: &Node, partition: &Partition, namespace: &str, timer: String) -> Done {
    let id = series::series_of_timer(&timer).unwrap_or_default().to_owned();
    let found = match partition.find_local(|rows| series::get(rows, namespace, &id)) {
        Ok(found) => found.filter(|series| series.timer == timer && series.state() == State::Active),
        Err(error) => return Done::Retry { error: validate::kept(error.to_string()), after: Delay::ZERO },
    };
    let occur = match found {
        // There is nothing to calculate. Apply decides whether the timer was replaced or the series must be removed.
        None => Occur { timer, ..Occur::default() },
        Some(series) => match Calendar::of(&series.settings.rule, node.zones()) {
            Ok(calendar) => plan::occur(&series, &calendar, partition.present().as_millis()),
            Err(error) => {
                tracing::error!(namespace, series = id, %error, "cannot calculate the dates of a series; next try in a minute");
                return Done::Fail { error: validate::kept(error.to_string()) };
            }
        },
    };
    let command = Command { series: id, kind: Some(Kind::Occur(Box::new(occur))) };
    Done::Success { business: commands::encode(Wrapped::Own(Own::of::<Recurring>(&command))) }
}

/// Recalculates the next date of a series with this node's zone data, and moves its timer if the date differs from the
/// stored one. Returns whether it moved. If the new time has passed, the timer is due at once. A series that was
/// deleted, paused or changed meanwhile is left alone.
///
/// Fails if this node does not lead the partition, or if its zone data lacks the zone.
pub async fn recalculate(node: &Node, partition: &Partition, namespace: &str, id: &str) -> Result<bool, Error> {
    let Some(series) = partition.find_local(|rows| series::get(rows, namespace, id))? else { return Ok(false) };
    let calendar = Calendar::of(&series.settings.rule, node.zones())?;
    let Some(moved) = plan::moved(&series, &calendar, partition.present().as_millis()) else { return Ok(false) };
    let command = Command { series: series.id, kind: Some(Kind::Move(moved)) };
    Ok(!partition.commit_as::<Recurring>(namespace, command).await?.replayed)
}
