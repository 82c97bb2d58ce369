//! Schedules the items of a batch that has links. Their order matters: a dependency must exist before its dependent,
//! and a concurrency key orders its triggers by arrival.
//!
//! The items of a partition go into one log entry after another, and each entry waits for the result of the one before.
//!
//! An item can fail for a temporary reason, such as a quota: it is neither invalid nor rejected by the state machine.
//! If the caller resent only that item, it would arrive after the later ones. So such a failure also fails the later
//! items whose ids have the same `{tag}`.

use std::collections::BTreeMap;

use node::admission::NamespaceAdmission;
use node::error::Error;
use node::partition::Replica;
use node::replica::routing::hash_tag;
use prost::Message;
use proto::v1;
use scheduler::command::{IfExists, Schedule};
use scheduler::read;
use scheduler::store::Read;

use super::TriggerHandler;
use super::propose::{QueuedSchedules, ScheduleResult};
use crate::convert::ValidatedSchedule;
use crate::convert::old_due_times::validate_schedule_on_leader;

/// The results so far, each with its index in the batch.
#[derive(Default)]
struct OrderedResults {
    by_index: Vec<(usize, ScheduleResult)>,
    /// For each namespace and `{tag}` of an id, the index and the error of the first item that failed for a temporary
    /// reason.
    first_failure_by_tag: BTreeMap<(String, String), (usize, Error)>,
}

impl OrderedResults {
    fn record_failure(&mut self, index: usize, tag: (String, String), error: Error) {
        if !matches!(error, Error::Invalid(_) | Error::Refused { .. }) {
            let first = self.first_failure_by_tag.entry(tag).or_insert_with(|| (index, error.clone()));
            first.0 = first.0.min(index);
        }
        self.by_index.push((index, Err(error)));
    }

    /// Fails an item if an earlier one of its tag has failed, and returns whether it may go on. A retry of an
    /// accepted item goes on, because it only gets its first response.
    fn proceed_unless_tag_failed(&mut self, replica: &Replica, index: usize, command: &Schedule) -> bool {
        if self.first_failure_by_tag.is_empty() {
            return true;
        }
        let is_retry = || {
            let Schedule { namespace, id, fingerprint, .. } = command;
            let find =
                |rows: &dyn Read| read::has_fingerprint(rows, namespace, id, *fingerprint, replica.current_time());
            // With these two policies, an existing trigger stays unchanged. The fingerprint is the hash of a request's
            // content.
            matches!(command.if_exists(), IfExists::Same | IfExists::Keep)
                && replica.read_few_rows_local(find).unwrap_or(false)
        };
        let failure = self
            .first_failure_by_tag
            .get(&namespace_and_tag(command))
            .filter(|(first, _)| *first < index && !is_retry());
        self.by_index.extend(failure.map(|(_, error)| (index, Err(error.clone()))));
        failure.is_none()
    }
}

impl TriggerHandler {
    /// Schedules items in a partition that this node leads. Returns the result for each index in the batch.
    pub(super) async fn schedule_in_order(
        &self,
        replica: Replica,
        items: Vec<(usize, v1::ScheduleRequest)>,
    ) -> Vec<(usize, ScheduleResult)> {
        let mut results = OrderedResults::default();
        let mut remaining = Vec::with_capacity(items.len());
        for (index, item) in items {
            let error_field_prefix = format!("items[{index}].");
            match validate_schedule_on_leader(&replica, item, self.node.time_zones(), &error_field_prefix) {
                Ok(mut validated) => {
                    match self.check_and_encrypt(&replica, &mut validated.command, &error_field_prefix).await {
                        Ok(()) => remaining.push((index, validated)),
                        Err(error) => results.record_failure(index, namespace_and_tag(&validated.command), error),
                    }
                }
                Err(error) => results.by_index.push((index, Err(error))),
            }
        }
        let mut count_max = remaining.len();
        loop {
            remaining.retain(|(index, item)| results.proceed_unless_tag_failed(&replica, *index, &item.command));
            let commands = self.commands_for_next_entry(&remaining, count_max);
            let Some(first) = commands.first() else { return results.by_index };
            let count = commands.len();
            let admit = async {
                NamespaceAdmission::for_namespace(&self.node, &replica, &first.namespace)
                    .await?
                    .reserve_quota_for_schedules(&commands)
                    .await
            };
            match admit.await {
                // Some of them may still fit.
                Err(Error::QuotaExceeded { .. }) if count > 1 => count_max = count / 2,
                Err(error) => {
                    remaining.drain(..count).for_each(|(index, item)| {
                        results.record_failure(index, namespace_and_tag(&item.command), error.clone())
                    });
                }
                Ok(_quota_reservation) => {
                    let items = remaining
                        .drain(..count)
                        .map(|(index, item)| ((index, namespace_and_tag(&item.command)), item))
                        .collect();
                    let queued = QueuedSchedules::propose_in_one_entry(&replica, items).await;
                    let respond = |(index, tag), result: ScheduleResult| match result {
                        Ok(response) => results.by_index.push((index, Ok(response))),
                        Err(error) => results.record_failure(index, tag, error),
                    };
                    // The future that never resolves means that this wait has no timeout of its own.
                    queued.await_results(std::future::pending(), respond).await;
                }
            }
        }
    }

    async fn check_and_encrypt(
        &self,
        replica: &Replica,
        command: &mut Schedule,
        error_field_prefix: &str,
    ) -> Result<(), Error> {
        let namespace = command.namespace.clone();
        let admission = NamespaceAdmission::for_namespace(&self.node, replica, &namespace).await?;
        admission.check_schedule_topic_not_reserved(error_field_prefix, command).await?;
        admission.encrypt_schedule(command)
    }

    /// Returns the first commands that have one namespace and fit into one entry.
    fn commands_for_next_entry<'a>(
        &self,
        remaining: &'a [(usize, ValidatedSchedule)],
        count_max: usize,
    ) -> Vec<&'a Schedule> {
        /// The size of the Protobuf field tags and lengths around a command in an entry.
        const FRAME_BYTES: usize = 8;
        let mut commands = Vec::<&Schedule>::new();
        let mut bytes = 0;
        for (_, ValidatedSchedule { command, .. }) in remaining.iter().take(count_max) {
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

fn namespace_and_tag(command: &Schedule) -> (String, String) {
    (command.namespace.clone(), hash_tag(&command.id).to_owned())
}
