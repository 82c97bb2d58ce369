//! Triggers with random dependencies, parents and concurrency keys, and every command that can change them.
//!
//! In five of every 32 seeds, the callers spend half of their calls on them. The history has no record of these calls.
//! Instead, `observe` passes each applied entry to the model of [`checkers::links`].

mod observe;

use std::collections::BTreeSet;

use bytes::Bytes;
use checkers::links::WITH_OUTPUT;
use checkers::links::model::{Linked, Model, Stage};
use proto::v1;
use scheduler::command::{
    self, Abort, Cancel, CloseChildren, CommandKind, Concurrency, IfExists, Operation, ParentOptions, Requeue,
    Reschedule, RunNow, Schedule, SkipToDeadLetters, Transact, TransactChange, When,
};
use scheduler::upgrade::LEVEL_0_4;

use crate::digest;
use crate::rng::Rng;
use crate::world::workloads::caller::NAMESPACE;
use crate::world::workloads::worker::TOPICS;
use crate::world::{About, Rpc, World};

pub use observe::{child_counts, dependencies};

/// The start of the ids of this workload.
pub const PREFIX: &str = "link-";
/// The end of an id whose handler often fails permanently, so that a requeue may succeed.
pub const FRAGILE: &str = "-fragile";
/// The number of the newest fitting triggers among which a target is chosen.
const RECENT: usize = 6;

/// The state of this workload.
#[derive(Debug)]
pub struct Links {
    rng: Rng,
    /// The number of ids so far.
    made: u64,
    /// The index of the last entry that the model has seen.
    seen: u64,
    pub model: Model,
    /// The outputs that handlers have returned, each with its generation.
    pub outputs: BTreeSet<(u64, Vec<u8>)>,
}

impl Links {
    /// Returns this workload for a seed, or `None` if the seed does not have it. Of its five seeds, two have an upgrade
    /// and two have changes of topic settings.
    #[must_use]
    pub fn of(seed: u64) -> Option<Box<Links>> {
        // Use a separate generator, so that this workload does not change the runs of other seeds.
        let rng = Rng::new(seed ^ 0x006c_696e_6b73);
        matches!(seed % 32, 14 | 17 | 22 | 25 | 28)
            .then(|| Box::new(Links { rng, made: 0, seen: 0, model: Model::default(), outputs: BTreeSet::new() }))
    }

    /// Returns the request and the generation of one of the newest triggers that fit.
    fn recent(&mut self, fits: impl Fn(&Linked) -> bool) -> Option<(v1::ScheduleRequest, u64)> {
        let recent: Vec<&Linked> = self.model.triggers().iter().rev().filter(|one| fits(one)).take(RECENT).collect();
        self.rng.pick(&recent).map(|one| (one.request.clone(), one.generation))
    }

    fn command(&mut self, now_ms: u64) -> CommandKind {
        self.change(now_ms).unwrap_or_else(|| CommandKind::Schedule(self.linked(now_ms, None)))
    }

    /// Returns a command about an earlier trigger, in about half of the calls.
    fn change(&mut self, now_ms: u64) -> Option<CommandKind> {
        let what = self.rng.below(100);
        let (earlier, generation) = self.recent(|one| match what {
            0..14 => one.stage == Stage::Dead,
            14..22 => one.stage == Stage::Waiting && one.request.children.is_some(),
            22..25 => matches!(one.stage, Stage::Dead | Stage::Ended) || one.retried_attempt.is_some(),
            25..30 => matches!(one.stage, Stage::Ready | Stage::Started),
            _ => matches!(one.stage, Stage::Waiting | Stage::Ready),
        })?;
        let (namespace, id, request) = (NAMESPACE.to_owned(), earlier.id.clone(), Bytes::new());
        // The generation keeps a late duplicate of the request from changing a later version.
        let expected_generation = generation;
        Some(match what {
            0..9 => CommandKind::Requeue(Requeue {
                namespace,
                id,
                expected_generation,
                request_id: request,
                keeps_deadline: false,
            }),
            9..14 => CommandKind::Drop(command::Drop { namespace, id, expected_generation, request_id: request }),
            14..22 => {
                CommandKind::CloseChildren(CloseChildren { namespace, id, expected_generation: 0, request_id: request })
            }
            22..25 => {
                let topic = earlier.topic;
                let restart = Schedule { id, topic, if_exists: IfExists::Restart as i32, ..self.linked(now_ms, None) };
                CommandKind::Schedule(fingerprinted(restart))
            }
            25..28 => CommandKind::Abort(Abort {
                namespace,
                id,
                expected_generation,
                request_id: request,
                undelivered_generation: 0,
            }),
            28..31 => CommandKind::Skip(SkipToDeadLetters { namespace, id, generation }),
            31..35 => CommandKind::Cancel(Cancel { namespace, id, expected_generation, request_id: request }),
            35..40 => {
                let when = Some(self.when(now_ms));
                CommandKind::Reschedule(Reschedule {
                    namespace,
                    id,
                    expected_generation,
                    request_id: request,
                    when,
                    ..Default::default()
                })
            }
            40..44 => CommandKind::RunNow(RunNow { namespace, id, expected_generation, request_id: request }),
            44..47 => CommandKind::Schedule(self.replacement(now_ms, earlier)),
            47..53 => {
                let first = self.linked(now_ms, None);
                let second = self.linked(now_ms, Some(&first));
                let cancel =
                    TransactChange::Cancel(Cancel { namespace, id, expected_generation, request_id: Bytes::new() });
                let changes = [TransactChange::Schedule(first), TransactChange::Schedule(second)];
                let changes = changes.into_iter().chain(self.rng.chance(300_000).then_some(cancel));
                let operations = changes.map(|change| Operation { change: Some(change) }).collect();
                CommandKind::Transact(Transact { operations, request_id: request })
            }
            _ => return None,
        })
    }

    fn when(&mut self, now_ms: u64) -> When {
        When::At(match self.rng.below(100) {
            0..50 => now_ms - self.rng.below(1_000),
            50..65 => now_ms.next_multiple_of(1_000),
            65..97 => now_ms + self.rng.below(3_000),
            _ => now_ms + 3_600_000,
        })
    }

    /// Returns a new trigger without links. An output needs feature level 4.
    fn plain(&mut self, now_ms: u64, may_have_output: bool) -> Schedule {
        self.made += 1;
        let output = if may_have_output && self.rng.coin() { WITH_OUTPUT } else { "" };
        let fate = match self.rng.below(100) {
            0..3 => "-poison",
            3..25 => FRAGILE,
            _ => "",
        };
        fingerprinted(Schedule {
            namespace: NAMESPACE.into(),
            id: format!("{PREFIX}{}{output}{fate}", self.made),
            topic: TOPICS[self.rng.below(TOPICS.len() as u64) as usize].into(),
            when: Some(self.when(now_ms)),
            priority: self.rng.below(3) as u32,
            dead_letter_lateness_ms: if self.rng.chance(50_000) { 1_000 } else { 0 },
            ..Schedule::default()
        })
    }

    /// Returns a new trigger with any combination of links. It may depend on `before`, which is in the same request.
    fn linked(&mut self, now_ms: u64, before: Option<&Schedule>) -> Schedule {
        let is_open = |one: &Linked| one.stage == Stage::Waiting && one.request.children.is_some();
        let parent = match before {
            Some(before) => before.links.as_ref().map(|links| links.parent.clone()),
            None => self.recent(is_open).filter(|_| self.rng.chance(400_000)).map(|(parent, _)| parent.id),
        };
        let parent = parent.unwrap_or_default();
        let mut depends_on = Vec::from_iter(before.map(|before| before.id.clone()));
        for _ in 0..self.rng.below(7).saturating_sub(3) {
            let any = self.rng.chance(100_000);
            let on = self.recent(|one| any || parent.is_empty() || one.request.parent == parent);
            depends_on.extend(on.map(|(on, _)| on.id).filter(|id| !depends_on.contains(id)));
        }
        let key = self.rng.below(6) as u32;
        let limit = if self.rng.chance(150_000) { self.rng.between(1, 3) as u32 } else { key.max(1) };
        let strict = self.rng.chance(300_000);
        let links = command::Links {
            ignore_failed_dependencies: !depends_on.is_empty() && self.rng.chance(400_000),
            depends_on,
            parent,
            options_as_parent: self
                .rng
                .chance(100_000)
                .then(|| ParentOptions { wait_for_dead_letters: self.rng.coin() }),
            concurrency: (key < 3).then(|| Concurrency { key: format!("key-{key}"), limit, strict }),
        };
        let links = (links != command::Links::default()).then(|| Box::new(links));
        fingerprinted(Schedule { links, ..self.plain(now_ms, true) })
    }

    /// Returns a replacement with the same topic and links, but any due time and limit.
    fn replacement(&mut self, now_ms: u64, old: v1::ScheduleRequest) -> Schedule {
        let limit = self.rng.between(1, 3) as u32;
        let links = command::Links {
            depends_on: old.depends_on,
            ignore_failed_dependencies: old.ignore_failed_dependencies,
            parent: old.parent,
            options_as_parent: old
                .children
                .map(|old| ParentOptions { wait_for_dead_letters: old.wait_for_dead_letters }),
            concurrency: old.concurrency.map(|old| Concurrency { key: old.key, limit, strict: old.strict }),
        };
        let links = (links != command::Links::default()).then(|| Box::new(links));
        let if_exists = IfExists::Replace as i32;
        fingerprinted(Schedule { id: old.id, topic: old.topic, links, if_exists, ..self.plain(now_ms, true) })
    }
}

fn fingerprinted(command: Schedule) -> Schedule {
    Schedule { fingerprint: digest::of_schedule(&command), ..command }
}

impl World {
    /// Returns a caller's next call, if it is one of this workload. Below feature level 4, it schedules triggers that
    /// others can depend on later.
    pub fn invent_link(&mut self) -> Option<(Rpc, About)> {
        let now_ms = self.true_ms();
        let links = self.links.as_mut()?;
        if links.rng.coin() {
            return None;
        }
        if self.nodes.iter().all(|node| node.machine.feature_level() < LEVEL_0_4) {
            let command = CommandKind::Schedule(links.plain(now_ms, false));
            return links.rng.chance(300_000).then_some((Rpc::Decide(command), About::Nothing));
        }
        let command = links.command(now_ms);
        // Callers seldom share an entry, so the leader sometimes adds several commands at once, as for a bulk change.
        let leader =
            self.nodes.iter().position(|node| node.office.is_some() && node.machine.feature_level() >= LEVEL_0_4);
        if let Some(leader) = leader.filter(|_| links.rng.chance(100_000)) {
            let together: Vec<CommandKind> = (0..6).map(|_| links.command(now_ms)).collect();
            for kind in together.into_iter().filter(|kind| !matches!(kind, CommandKind::Abort(_))) {
                self.propose_unawaited(leader, kind);
            }
        }
        Some((Rpc::Decide(command), About::Nothing))
    }

    /// Describes a trigger of this workload that is due and has no obstacle, but has not fired.
    #[must_use]
    pub fn overdue_link(&self) -> Option<String> {
        let id = self.links.as_ref()?.model.overdue(self.true_ms() as i64)?;
        Some(format!("{id} is due and has no obstacle, but has not fired"))
    }
}
