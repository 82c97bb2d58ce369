//! Schedules the items of a batch that has links. Their order matters: a dependency must exist before its dependent,
//! and a concurrency key orders its triggers by arrival.
//!
//! The items of a partition go into one log entry after another, and each entry waits for the result of the one
//! before. An item that fails without a decision, for example at a quota, also fails the later items of its tag. So a
//! caller that resends the failed items keeps their order.

use std::collections::BTreeMap;

use node::admission::Intake;
use node::error::Error;
use node::partition::Replica;
use node::replica::routing::tag;
use prost::Message;
use proto::v1;
use scheduler::command::{IfExists, Schedule};
use scheduler::read;
use scheduler::store::Read;

use super::TriggerHandler;
use super::propose::{Answered, Queued};
use crate::convert::{self, Scheduled};

/// The results so far, by place in the batch.
#[derive(Default)]
struct Results {
    answers: Vec<(usize, Answered)>,
    /// The first undecided failure of each namespace and tag.
    failures: BTreeMap<(String, String), (usize, Error)>,
}

impl Results {
    fn fail(&mut self, place: usize, tag: (String, String), error: Error) {
        if !matches!(error, Error::Invalid(_) | Error::Refused { .. }) {
            let first = self.failures.entry(tag).or_insert_with(|| (place, error.clone()));
            first.0 = first.0.min(place);
        }
        self.answers.push((place, Err(error)));
    }

    /// Fails an item if an earlier one of its tag has failed, and returns whether it may go on. A retry of an
    /// accepted item goes on, because it only gets its first response.
    fn lets_pass(&mut self, partition: &Replica, place: usize, command: &Schedule) -> bool {
        if self.failures.is_empty() {
            return true;
        }
        let is_retry = || {
            let Schedule { namespace, id, fingerprint, .. } = command;
            let find = |rows: &dyn Read| read::has_fingerprint(rows, namespace, id, *fingerprint, partition.present());
            matches!(command.if_exists(), IfExists::Same | IfExists::Keep)
                && partition.find_local(find).unwrap_or(false)
        };
        let failure = self.failures.get(&tag_of(command)).filter(|(first, _)| *first < place && !is_retry());
        self.answers.extend(failure.map(|(_, error)| (place, Err(error.clone()))));
        failure.is_none()
    }
}

impl TriggerHandler {
    /// Schedules items in a partition that this node leads. Returns the result for each place.
    pub(super) async fn schedule_in_order(
        &self,
        partition: Replica,
        items: Vec<(usize, v1::ScheduleRequest)>,
    ) -> Vec<(usize, Answered)> {
        let (mut results, mut rest) = (Results::default(), Vec::with_capacity(items.len()));
        for (place, item) in items {
            let prefix = format!("items[{place}].");
            match convert::schedule(item, self.node.zones(), &prefix) {
                Ok(mut scheduled) => match self.prepare(&partition, &mut scheduled.command, &prefix).await {
                    Ok(()) => rest.push((place, scheduled)),
                    Err(error) => results.fail(place, tag_of(&scheduled.command), error),
                },
                Err(error) => results.answers.push((place, Err(error))),
            }
        }
        let mut count_max = rest.len();
        loop {
            rest.retain(|(place, item)| results.lets_pass(&partition, *place, &item.command));
            let commands = self.next_entry(&rest, count_max);
            let Some(first) = commands.first() else { return results.answers };
            let count = commands.len();
            let admit =
                async { Intake::of(&self.node, &partition, &first.namespace).await?.admit_schedules(&commands).await };
            match admit.await {
                // Some of them may still fit.
                Err(Error::QuotaExceeded { .. }) if count > 1 => count_max = count / 2,
                Err(error) => {
                    rest.drain(..count)
                        .for_each(|(place, item)| results.fail(place, tag_of(&item.command), error.clone()));
                }
                Ok(_admission) => {
                    let items = rest.drain(..count).map(|(place, item)| ((place, tag_of(&item.command)), item));
                    let respond = |(place, tag), answer: Answered| match answer {
                        Ok(response) => results.answers.push((place, Ok(response))),
                        Err(error) => results.fail(place, tag, error),
                    };
                    Queued::together(&partition, items).finish(std::future::pending(), respond).await;
                }
            }
        }
    }

    async fn prepare(&self, partition: &Replica, command: &mut Schedule, prefix: &str) -> Result<(), Error> {
        let namespace = command.namespace.clone();
        let intake = Intake::of(&self.node, partition, &namespace).await?;
        intake.check_schedule(prefix, command).await?;
        intake.seal_schedule(command)
    }

    /// Returns the first commands that have one namespace and fit into one entry.
    fn next_entry<'a>(&self, rest: &'a [(usize, Scheduled)], count_max: usize) -> Vec<&'a Schedule> {
        /// The size of the tags and lengths around a command in an entry.
        const FRAME_BYTES: usize = 8;
        let (mut commands, mut bytes) = (Vec::<&Schedule>::new(), 0);
        for (_, Scheduled { command, .. }) in rest.iter().take(count_max) {
            bytes += command.encoded_len() + FRAME_BYTES;
            let is_full = bytes > self.node.config().proposer.entry_bytes_max;
            if commands.first().is_some_and(|first| is_full || first.namespace != command.namespace) {
                break;
            }
            commands.push(command);
        }
        commands
    }
}

fn tag_of(command: &Schedule) -> (String, String) {
    (command.namespace.clone(), tag(&command.id).to_owned())
}
