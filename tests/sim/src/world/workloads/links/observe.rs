//! Passes applied entries to the model of links, in the terms of the public protocol.

use bytes::Bytes;
use checkers::{convert, links};
use prost::Message as _;
use proto::v1::{self, TriggerState};
use scheduler::command::{
    CommandKind, Entry, FencingToken, IfExists, Requeue, Reschedule, Retry, RunNow, Schedule, TransactChange, run_codec,
};
use scheduler::machine::ApplyOutput;
use scheduler::read;
use scheduler::record::Trigger;
use scheduler::reply::{ChildCounts, Receipt, Reply, TriggerStatus};
use scheduler::store::Read;
use scheduler::upgrade::{LEVEL_0_5, LEVEL_0_7, LEVEL_0_8};

use super::{Links, PREFIX};
use crate::world::wire;
use crate::world::workloads::caller::NAMESPACE;

impl Links {
    /// Follows an entry and checks the rows that it has left, unless another node applied it first.
    pub fn applied(&mut self, payload: &Bytes, applied: &ApplyOutput, rows: &dyn Read) {
        if applied.index <= self.seen {
            return;
        }
        self.seen = applied.index;
        self.model.has_level_5 = applied.feature_level >= LEVEL_0_5;
        self.model.has_level_7 = applied.feature_level >= LEVEL_0_7;
        self.model.has_level_8 = applied.feature_level >= LEVEL_0_8;
        let now_ms = applied.watermark.as_millis() as i64;
        self.model.record_expiries(|id| get(rows, id));
        let commands = Entry::decode(payload.clone()).unwrap_or_default().commands;
        for (kind, reply) in commands.into_iter().filter_map(|command| command.kind).zip(&applied.replies) {
            self.follow(now_ms, kind, reply, rows);
        }
        self.model.check(now_ms, |id| get(rows, id));
    }

    fn follow(&mut self, now_ms: i64, kind: CommandKind, reply: &Reply, rows: &dyn Read) {
        let numbers = |receipt: &Receipt| (receipt.generation.number(), receipt.due.as_millis() as i64);
        if let (CommandKind::Schedule(command), Reply::Scheduled { .. } | Reply::KeptOrReplaced { .. }) = (&kind, reply)
            && self.model.has_level_5
            && (command.links.is_some() || command.if_exists() == IfExists::Restart)
        {
            self.model.move_dependents();
        }
        match (kind, reply) {
            (
                CommandKind::Schedule(command),
                Reply::Scheduled { receipt, .. } | Reply::KeptOrReplaced { receipt, .. },
            ) if command.id.starts_with(PREFIX) => {
                let (generation, due_ms) = numbers(receipt);
                self.model.schedule(now_ms, request(command), generation, due_ms);
            }
            (
                CommandKind::Reschedule(Reschedule { id, .. })
                | CommandKind::RunNow(RunNow { id, .. })
                | CommandKind::Requeue(Requeue { id, .. }),
                Reply::Moved(receipt),
            ) => {
                let (generation, due_ms) = numbers(receipt);
                self.model.reschedule(now_ms, &id, generation, due_ms);
            }
            (CommandKind::Transact(command), Reply::Transacted { replies, .. }) => {
                for (change, reply) in command.operations.into_iter().filter_map(|one| one.change).zip(replies) {
                    let kind = match change {
                        TransactChange::Schedule(command) => CommandKind::Schedule(command),
                        TransactChange::Cancel(command) => CommandKind::Cancel(command),
                        TransactChange::Reschedule(command) => CommandKind::Reschedule(command),
                        TransactChange::RunNow(command) => CommandKind::RunNow(command),
                    };
                    self.follow(now_ms, kind, reply, rows);
                }
            }
            (CommandKind::CloseChildren(command), Reply::ChildrenClosed(_)) => self.model.close(&command.id),
            (CommandKind::Drop(_), Reply::Ended(receipt)) => self.model.drop_dead(receipt.generation.number()),
            (CommandKind::CompleteRun(run), Reply::RunDecided { rejected }) => {
                let items = run_codec::decode(&run).into_iter().flatten();
                for item in items.filter(|item| !rejected.contains(&item.position)) {
                    self.decide(item.position.generation.number(), TriggerStatus::Completed, Some(item.token));
                }
            }
            // An executor repeats a success under the token of a later delivery, with the output of the earlier one.
            (CommandKind::Complete(command), Reply::OutcomeDecided(receipt))
                if self.outputs.contains(&(receipt.generation.number(), command.output.to_vec())) =>
            {
                self.model.decide(receipt.generation.number(), TriggerState::Completed, command.output.to_vec());
            }
            (CommandKind::Retry(Retry { delivery: Some(delivery), .. }), Reply::OutcomeDecided(receipt))
                if receipt.outcome == TriggerStatus::Retrying =>
            {
                // The receipt lacks the backoff. A trigger that has ended later in this entry no longer shows it.
                let retry_at = get(rows, &delivery.id).retry_at;
                let due_ms = retry_at.as_ref().map_or(now_ms, |at| convert::millis(Some(at)));
                self.model.retry(now_ms, delivery.generation, delivery.attempt, due_ms);
            }
            (_, Reply::Ended(receipt) | Reply::OutcomeDecided(receipt))
                if receipt.outcome != TriggerStatus::Retrying =>
            {
                self.decide(receipt.generation.number(), receipt.outcome, receipt.fencing_token);
            }
            _ => {}
        }
    }

    /// Records an outcome. The expected output comes from the token, so the check covers its way from the handler.
    fn decide(&mut self, generation: u64, outcome: TriggerStatus, token: Option<FencingToken>) {
        let completed = self.model.current(generation).filter(|_| outcome == TriggerStatus::Completed);
        let output =
            completed.map(|one| links::output(&one.request.id, convert::token(token.map(wire::token).as_ref())));
        self.model.decide(generation, state(outcome), output.unwrap_or_default());
    }
}

fn request(command: Schedule) -> v1::ScheduleRequest {
    let links = command.links.unwrap_or_default();
    v1::ScheduleRequest {
        namespace: command.namespace,
        id: command.id,
        topic: command.topic,
        depends_on: links.depends_on,
        ignore_failed_dependencies: links.ignore_failed_dependencies,
        parent: links.parent,
        children: links
            .options_as_parent
            .map(|given| v1::Children { wait_for_dead_letters: given.wait_for_dead_letters }),
        concurrency: links.concurrency.map(|one| v1::Concurrency {
            key: one.key,
            limit: one.limit,
            strict: one.strict,
        }),
        ..Default::default()
    }
}

/// Returns the fields of Get that the model checks. A trigger that cannot be read has no state.
fn get(rows: &dyn Read, id: &str) -> v1::Trigger {
    let Ok(Some(view)) = read::get_trigger(rows, NAMESPACE, id) else { return v1::Trigger::default() };
    v1::Trigger {
        id: view.id,
        state: state(view.state).into(),
        due: Some(wire::moment(view.due)),
        retry_at: view.retry_at.map(wire::moment),
        output: view.output,
        blocked: view.blocked_by.map(
            |read::Obstacles {
                 dependencies,
                 waits_for_children: children,
                 concurrency_slot_holder_ids: key_holders,
             }| { v1::Blocked { dependencies, children, key_holders } },
        ),
        child_counts: view.child_counts.map(counts),
        dependencies: view.content.as_ref().map(dependencies).unwrap_or_default(),
        blocks_others: view.blocks_others,
        ..Default::default()
    }
}

/// Converts the results that a trigger has received from its dependencies.
#[must_use]
pub fn dependencies(row: &Trigger) -> Vec<v1::Dependency> {
    let stored = row.links.iter().flat_map(|links| &links.dependencies);
    stored
        .map(|one| v1::Dependency {
            id: one.id.clone(),
            state: one.outcome().map_or(TriggerState::Unspecified, state).into(),
            output: one.output.clone(),
            output_omitted: one.output_omitted,
        })
        .collect()
}

/// Converts the final counts of a parent.
#[must_use]
pub fn child_counts(row: &Trigger) -> Option<v1::ChildCounts> {
    row.links.as_ref()?.final_child_counts.map(counts)
}

fn counts(counts: ChildCounts) -> v1::ChildCounts {
    let ChildCounts { closed, pending, completed, failed, cancelled } = counts;
    v1::ChildCounts { closed, total: counts.total(), pending, completed, failed, cancelled }
}

fn state(outcome: TriggerStatus) -> TriggerState {
    match outcome {
        TriggerStatus::Scheduled => TriggerState::Scheduled,
        TriggerStatus::Fired | TriggerStatus::Retrying => TriggerState::Fired,
        TriggerStatus::Completed => TriggerState::Completed,
        TriggerStatus::Cancelled => TriggerState::Cancelled,
        TriggerStatus::DeadLettered => TriggerState::DeadLettered,
        TriggerStatus::Aborted => TriggerState::Aborted,
    }
}
