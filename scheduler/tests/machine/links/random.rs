//! Applies seeded random logs to the machine and to the model, and compares every trigger after every entry.

use std::collections::BTreeSet;

use proptest::prelude::ProptestConfig;
use scheduler::injected_bugs::{self, Bug};
use scheduler::lane::{Class, Generation, LaneId, Position, TopicId};
use scheduler::read::ListQuery;
use scheduler::time::Timestamp;
use scheduler::upgrade::{FEATURE_LEVEL, LEVEL_0_4};

use super::model::{ATTEMPTS_MAX, Job, Model, RETENTION_MS, State};
use super::*;
use crate::machine::{campaigns, split};

const TOPICS: [&str; 2] = ["mail", "push"];
const TAGS: [&str; 2] = ["{a}", "{b}"];
const IDS_PER_TAG: usize = 12;
const ENTRIES: usize = 120;

/// A behaviour of release 0.4.0 that the comparison must reject.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Defect {
    /// Level 4 keeps the old links of a replaced trigger.
    StaleLinks,
    /// A due range is compared with the time at which a trigger was unblocked.
    FilterByDue,
}

#[derive(Default)]
struct World {
    defect: Option<Defect>,
    seed: u64,
    random: u64,
    model: Model,
    partition: Partition,
    /// A replica that often restarts, so that its caches differ.
    twin: Partition,
    /// The next place in the entry.
    place: usize,
    /// The source of fingerprints, tokens and versions.
    counter: u64,
    /// The changes of state that the log has shown.
    seen: BTreeSet<String>,
}

fn lane(topic: usize, priority: u32) -> u32 {
    LaneId::new(TopicId(topic as u32), Class::ALL[priority as usize]).number()
}

impl World {
    /// Returns a random number below `end`, by SplitMix64.
    fn below(&mut self, end: usize) -> usize {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.random ^ self.random >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        ((mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb) >> 33) as usize % end
    }

    fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == 0
    }

    fn next(&mut self) -> u64 {
        self.counter += 1;
        self.counter
    }

    fn generation(&self) -> Generation {
        Generation::new(self.partition.machine.applied_index() + 1, self.place)
    }

    fn due(&mut self) -> u64 {
        self.model.now - 5 + [0, 5, 5, 5, 6, 8, 50, 70_000][self.below(8)]
    }

    fn any_id(&mut self, tag: &str) -> String {
        format!("{tag}{}", self.below(IDS_PER_TAG))
    }

    fn pick(&mut self, is_wanted: impl Fn(&Job) -> bool) -> Option<(usize, Job)> {
        let jobs = self.model.jobs.iter().enumerate();
        let found: Vec<_> =
            jobs.filter(|(at, job)| is_wanted(job) && self.model.find(&job.id) == Some(*at)).map(|it| it.0).collect();
        let at = *found.get(self.below(found.len().max(1)))?;
        Some((at, self.model.jobs[at].clone()))
    }

    fn links(&mut self, tag: &str) -> Links {
        let mut links = Links::default();
        if self.one_in(2) {
            links = keyed(&format!("{tag}k{}", self.below(4) / 3), [1, 1, 2, 3][self.below(4)], self.one_in(3));
        }
        if self.one_in(5) {
            links.options_as_parent = parent(self.one_in(2)).options_as_parent;
        }
        if self.one_in(3) {
            let parent = self.pick(|job| job.id.starts_with(tag) && job.links.options_as_parent.is_some());
            links.parent = parent.map_or_else(|| self.any_id(tag), |(_, job)| job.id);
        }
        for _ in 0..[0, 0, 0, 1, 1, 2][self.below(6)] {
            let is_sibling = |job: &Job| links.parent.is_empty() || job.links.parent == links.parent;
            let other = self.pick(|job| job.id.starts_with(tag) && !job.has_ended() && is_sibling(job));
            let id = other.filter(|_| !self.one_in(4)).map_or_else(|| self.any_id(tag), |(_, job)| job.id);
            links.depends_on.push(id);
            links.ignore_failed_dependencies = self.one_in(2);
        }
        links
    }

    /// Returns a command that may be an operation of a Transact, with its id and whether the model has accepted it.
    fn operation(&mut self, tag: &str) -> (String, CommandKind, bool) {
        let (id, due, generation) = (self.any_id(tag), self.due(), self.generation());
        let found = self.model.find(&id);
        let unfired = found.filter(|at| self.model.jobs[*at].is_unfired());
        let (kind, accepted) = match self.below(8) {
            0 if found.is_some() => (cancel(&id), unfired.map(|at| self.model.end(at, TriggerStatus::Cancelled))),
            1 if found.is_some() => {
                (run_now(&id), unfired.map(|at| self.model.move_to(at, self.model.now, generation)))
            }
            2 if found.is_some() && due.is_multiple_of(2) => {
                (shift(&id, due), unfired.map(|at| self.model.shift_to(at, due, generation)))
            }
            2 if found.is_some() => (reschedule(&id, due), unfired.map(|at| self.model.move_to(at, due, generation))),
            _ => {
                let mut links = self.links(tag);
                if let Some(old) = unfired.filter(|_| !self.one_in(4)) {
                    links = self.model.jobs[old].links.clone();
                    links.concurrency.iter_mut().for_each(|key| key.limit = 1 + self.below(3) as u32);
                }
                let if_exists =
                    [IfExists::Same, IfExists::Replace, IfExists::Restart, IfExists::Restart][self.below(4)];
                let any_topic = self.below(2);
                let priority = self.below(2) as u32;
                let fingerprint = self.next();
                // Most replacements keep the topic, because the others are rejected.
                let topic = found.filter(|_| !self.one_in(4)).map_or(any_topic, |old| self.model.jobs[old].topic);
                let base = linked(&id, due, links);
                let command = Schedule {
                    topic: TOPICS[topic].into(),
                    priority,
                    fingerprint,
                    labels: campaigns::labels(["", "a", "b"][(fingerprint % 3) as usize]),
                    if_exists: if_exists.into(),
                    ..base
                };
                let accepted = self.model.schedule(&command, topic, generation);
                (CommandKind::Schedule(command), accepted)
            }
        };
        self.model.fire(None);
        (id, kind, accepted.is_some())
    }

    /// Returns one operation, or a Transact of several, and whether the model has accepted it.
    fn change(&mut self) -> (CommandKind, bool) {
        let (tag, before, place) = (TAGS[self.below(4) / 3], self.model.clone(), self.place);
        let (mut ids, mut kinds, mut accepted) = (BTreeSet::new(), Vec::new(), true);
        for number in 0..[1, 1, 1, 2, 3][self.below(5)] {
            self.place = place + number;
            let (id, kind, is_accepted) = self.operation(tag);
            kinds.push(kind);
            if !is_accepted || !ids.insert(id) {
                (self.model, self.place, accepted) = (before, place, false);
                break;
            }
        }
        (if kinds.len() == 1 { kinds.remove(0) } else { CommandKind::Transact(transact(kinds)) }, accepted)
    }

    /// Sends a waiting job and those that it names again, in one batch with RESTART.
    fn resubmit(&mut self) {
        let has_links = |job: &Job| !job.dependencies.is_empty() || job.parent.is_some();
        let Some((last, job)) = self.pick(|job| job.is_unfired() && has_links(job)) else { return };
        let batch: Vec<_> =
            job.parent.into_iter().chain(job.dependencies.iter().map(|it| it.0)).chain([last]).collect();
        self.entry(1, batch.len(), |world, number| {
            let Job { id, links, .. } = world.model.jobs[batch[number]].clone();
            let command = Schedule { if_exists: IfExists::Restart.into(), ..linked(&id, world.due(), links) };
            let mut changed = world.model.clone();
            let is_accepted = changed.schedule(&command, 0, world.generation()).is_some();
            if is_accepted {
                world.model = changed;
            }
            Some((CommandKind::Schedule(command), is_accepted))
        });
    }

    /// Selects the pending jobs of a due range with a list, as a bulk change does, and aborts or shifts them together.
    fn bulk_change(&mut self) {
        let is_pending = |job: &Job| !job.has_ended() && job.state != State::Dead;
        let Some((_, sample)) = self.pick(is_pending) else { return };
        let range = sample.requested_due..sample.requested_due + 1 + self.below(3) as u64;
        let mut query =
            ListQuery { states: vec![TriggerStatus::Scheduled, TriggerStatus::Fired], ..ListQuery::default() };
        if self.defect != Some(Defect::FilterByDue) {
            query.due_from = Some(Timestamp::from_millis(range.start));
            query.due_to = Some(Timestamp::from_millis(range.end));
        }
        let mut listed = list(&self.partition, query);
        if self.defect == Some(Defect::FilterByDue) {
            listed.retain(|id| range.contains(&self.partition.get(id).unwrap().due.as_millis()));
        }
        assert_eq!(listed, self.ids_of(|job| is_pending(job) && range.contains(&job.requested_due)), "{}", self.seed);
        let aborts = self.one_in(3);
        let due = self.due();
        self.entry(0, listed.len(), |world, number| {
            let id = &listed[number];
            let at = world.model.find(id)?;
            let is_unfired = world.model.jobs[at].is_unfired();
            if aborts {
                world.model.end(at, if is_unfired { TriggerStatus::Cancelled } else { TriggerStatus::Aborted });
                return Some((abort(id), true));
            } else if is_unfired {
                world.model.shift_to(at, due, world.generation());
            }
            Some((shift(id, due), is_unfired))
        });
    }

    fn ids_of(&self, is_wanted: impl Fn(&Job) -> bool) -> Vec<String> {
        let wanted = ids().filter(|id| self.model.find(id).is_some_and(|at| is_wanted(&self.model.jobs[at])));
        Vec::from_iter(BTreeSet::from_iter(wanted))
    }

    fn report(&mut self, job: &Job) -> Option<DeliveryRef> {
        report(&job.id, job.generation, job.failed + 1)
            .map(|report| DeliveryRef { fencing_token: token(self.next()), ..report })
    }

    fn complete(&mut self) -> Option<CommandKind> {
        let (at, job) =
            self.pick(|job| matches!(job.state, State::Fired | State::Retrying(_) | State::BlockedRetry))?;
        let output = Bytes::from(self.next().to_string());
        self.model.jobs[at].output = output.clone();
        self.model.end(at, TriggerStatus::Completed);
        Some(CommandKind::Complete(Complete { delivery: self.report(&job), output, ..Complete::default() }))
    }

    /// Returns a run that also has positions that must not count, because they have ended or have not fired.
    fn complete_run(&mut self) -> Option<CommandKind> {
        let (first, Job { topic, priority, .. }) = self.pick(|job| job.state == State::Fired)?;
        let mut items = Vec::new();
        for (number, job) in self.model.jobs.clone().iter().enumerate() {
            if (job.topic, job.priority) == (topic, priority) && (number == first || self.one_in(2)) {
                items.push((at(job.due, job.generation), number));
            }
        }
        items.sort();
        for (_, number) in &items {
            if self.model.jobs[*number].state == State::Fired {
                self.model.end(*number, TriggerStatus::Completed);
            }
        }
        Some(run(lane(topic, priority), &items.iter().map(|item| item.0).collect::<Vec<_>>()))
    }

    fn fail(&mut self) -> Option<CommandKind> {
        let (at, job) = self.pick(|job| matches!(job.state, State::Fired | State::Retrying(None)))?;
        let (report, is_permanent, snooze) = (self.report(&job), self.one_in(2), self.one_in(3));
        let retry_after_ms = [2, 2, 60][self.below(3)];
        self.model.jobs[at].failed += u32::from(!snooze);
        if is_permanent || self.model.jobs[at].failed == ATTEMPTS_MAX {
            self.model.give_up(at);
        } else {
            self.model.retry(at, self.model.now + retry_after_ms);
        }
        Some(match is_permanent {
            true => CommandKind::Fail(Fail { delivery: report, error: "no".into() }),
            false => CommandKind::Retry(Retry { delivery: report, snooze, retry_after_ms, ..Retry::default() }),
        })
    }

    fn resolve_dead_letter(&mut self, requeues: bool) -> Option<CommandKind> {
        let (at, job) = self.pick(|job| job.state == State::Dead)?;
        if requeues {
            self.model.requeue(at, self.generation());
            return Some(requeue(&job.id));
        }
        self.model.end(at, TriggerStatus::DeadLettered);
        Some(drop_dead(&job.id))
    }

    fn set_topic(&mut self, topic: usize, paused: bool, limited: bool) -> CommandKind {
        self.model.topics[topic] = model::Topic { paused, limited };
        let mut settings = TopicSettings { paused, retention_ms: RETENTION_MS, ..default_topic_settings() };
        settings.rate_milli_per_second = if limited { 1_000 } else { 0 };
        settings.retry.as_mut().unwrap().max_attempts = ATTEMPTS_MAX;
        set_topic(TOPICS[topic], self.next(), settings)
    }

    /// Returns a command of the leader for one lane: a release if it is rate-limited, or else the highest floor.
    fn lead(&mut self) -> Option<CommandKind> {
        let (topic, priority, now) = (self.below(2), self.below(2) as u32, self.model.now);
        let (lane, held) = (lane(topic, priority), Some(self.model.topics[topic]).filter(|it| !it.paused)?);
        if held.limited {
            self.model.fire(Some((topic, priority)));
            return Some(CommandKind::Release(Release { lane, due: now, generation: u64::MAX }));
        }
        let fired = self
            .model
            .jobs
            .iter()
            .filter(|job| (job.topic, job.priority, job.state) == (topic, priority, State::Fired));
        let floor = fired.map(|job| at(job.due, job.generation)).fold(at(now, Position::MIN.generation), Position::min);
        Some(CommandKind::RaiseFloor(RaiseFloor {
            lane,
            due: floor.due.as_millis(),
            generation: floor.generation.number(),
        }))
    }

    /// Applies a random command to the model. Returns it, and whether it must be accepted.
    fn command(&mut self) -> Option<(CommandKind, bool)> {
        let kind = match self.below(35) {
            0..=13 => return Some(self.change()),
            14..=15 => self.complete()?,
            16..=17 => self.complete_run()?,
            18..=21 | 32..=33 => self.fail()?,
            choice @ 22..=24 => self.resolve_dead_letter(choice < 24)?,
            25 => {
                let (at, job) = self.pick(|job| !job.has_ended() && job.state != State::Dead)?;
                self.model.end(at, if job.is_unfired() { TriggerStatus::Cancelled } else { TriggerStatus::Aborted });
                abort(&job.id)
            }
            26..=27 => {
                let takes_any = self.one_in(4);
                let (at, job) =
                    self.pick(|job| takes_any || (job.links.options_as_parent.is_some() && !job.has_ended()))?;
                return Some((close(&job.id), self.model.close(at)));
            }
            28 => {
                let topics = self.model.topics;
                let (at, job) = self.pick(|job| job.is_unfired() && topics[job.topic].paused)?;
                let is_skipped = job.state == State::Scheduled && job.due <= self.model.now;
                if is_skipped {
                    self.model.give_up(at);
                }
                return Some((skip(&job.id), is_skipped));
            }
            29 => {
                let (topic, paused, limited) = (self.below(2), self.one_in(3), self.one_in(4));
                self.set_topic(topic, paused, limited)
            }
            34 => {
                let is_free = self.model.topics.map(|topic| !topic.paused && !topic.limited);
                let (at, job) = self.pick(|job| job.waits_for_retry() && is_free[job.topic])?;
                self.model.retry_now(at);
                retry_now(&job.id)
            }
            _ => self.lead()?,
        };
        Some((kind, true))
    }

    /// Applies an entry `ms` later. Each call of `command` may add one command.
    fn entry(&mut self, ms: u64, calls: usize, command: impl Fn(&mut World, usize) -> Option<(CommandKind, bool)>) {
        (self.model.now, self.place) = (self.model.now + ms, 0);
        self.model.fire(None);
        let (mut kinds, mut expected) = (Vec::new(), Vec::new());
        for call in 0..calls {
            let Some((kind, accepted)) = command(self, call) else { continue };
            self.model.fire(None);
            self.place += 1;
            kinds.push(kind);
            expected.push(accepted);
        }
        let before = self.model.clone();
        self.model.settle();
        let level = if self.defect == Some(Defect::StaleLinks) { LEVEL_0_4 } else { FEATURE_LEVEL };
        let entry = entry_at_level(level, self.model.now, kinds.clone());
        let index = self.partition.machine.applied_index() + 1;
        let replies = self.partition.apply_bytes(index, entry.clone()).unwrap().replies;
        let context = format!("seed {}, entry {}", self.seed, self.partition.machine.applied_index());
        let accepted = replies.iter().map(|reply| !matches!(reply, Reply::Refused(_) | Reply::Superseded));
        assert_eq!(accepted.collect::<Vec<_>>(), expected, "{context}: {kinds:#?}: {replies:#?}");
        verify::check_rows(&self.partition.store, &mut |problem| panic!("{context}: {kinds:#?}: {problem:#?}"))
            .unwrap();
        for id in ids() {
            self.compare(&id, &before, &context);
        }
        let blocked = list(&self.partition, ListQuery { only_blocked: true, ..ListQuery::default() });
        assert_eq!(blocked, self.ids_of(Job::is_blocked), "{context}");
        if self.one_in(3) {
            self.twin = Partition::of(self.twin.store.clone());
        }
        assert_eq!(self.twin.apply_bytes(index, entry).unwrap().replies, replies, "{context}");
        assert!(self.twin.store == self.partition.store, "{context}: the replicas differ");
    }

    fn compare(&mut self, id: &str, before: &Model, context: &str) {
        let (view, found) = (self.partition.get(id), self.model.find(id));
        assert_eq!(view.is_some(), found.is_some(), "{context}: {id}");
        let (Some(view), Some(at)) = (view, found) else { return };
        let (now, job) = (self.model.now, &mut self.model.jobs[at]);
        // Limits that change twice among the moves of an entry may take a slot and give it back, in either order.
        let may_have_yielded = before.jobs[at].state == State::Scheduled && job.links.concurrency.is_some();
        if may_have_yielded
            && job.state == State::Scheduled
            && [before.jobs[at].due, job.own_due.max(now + 1)].contains(&view.due.as_millis())
        {
            job.due = view.due.as_millis();
        }
        // A child may get or lose a slot among the moves of an entry, before a dependency cancels its parent.
        let is_stopped_by_parent = !before.jobs[at].has_ended() && job.cancelled_by.as_ref() == Some(&job.links.parent);
        if is_stopped_by_parent
            && before.jobs[at].is_unfired()
            && [job.own_due, job.own_due.max(now + 1)].contains(&view.due.as_millis())
        {
            job.due = view.due.as_millis();
        }
        if let (State::Retrying(Some(earlier)), State::Retrying(Some(_)), Some(due)) =
            (before.jobs[at].state, job.state, job.retry_due)
            && let Some(shown) = view.retry_at.map(Timestamp::as_millis)
            && [earlier, due.max(now + 1)].contains(&shown)
        {
            job.state = State::Retrying(Some(shown));
        }
        let job = &self.model.jobs[at];
        let retry_at = view.retry_at.map(Timestamp::as_millis);
        match job.state {
            State::Retrying(Some(due)) => assert_eq!(retry_at, Some(due), "{context}: {job:#?}"),
            State::BlockedRetry => assert_eq!(retry_at, job.retry_due, "{context}: {job:#?}"),
            _ => {}
        }
        let state = match job.state {
            State::Blocked | State::Scheduled => TriggerStatus::Scheduled,
            State::Fired => TriggerStatus::Fired,
            State::Retrying(_) | State::BlockedRetry => TriggerStatus::Retrying,
            State::Dead => TriggerStatus::DeadLettered,
            State::Ended(outcome, _) => outcome,
        };
        assert_eq!(
            (
                view.state,
                view.generation,
                view.due.as_millis(),
                view.first_attempt_class as u32,
                &view.topic[..],
                &view.output
            ),
            (state, job.generation, job.due, job.priority, TOPICS[job.topic], &job.output),
            "{context}: {job:#?}"
        );
        assert_eq!(
            (view.blocked_by, view.child_counts),
            (self.model.obstacles(at), self.model.counts(at)),
            "{context}: {job:#?}"
        );
        if job.has_ended() {
            assert_eq!(view.last_error.split(' ').nth(2), job.cancelled_by.as_deref(), "{context}: {job:#?}");
        } else {
            let results = view.content.unwrap().links.map(|links| links.dependencies).unwrap_or_default();
            assert!(results.iter().eq(job.dependencies.iter().map(|it| &it.1)), "{context}: {job:#?}: {results:#?}");
        }
        let name = |state: State| format!("{state:?}").split('(').next().unwrap().to_owned();
        if name(before.jobs[at].state) != name(job.state) {
            self.seen.insert(format!("{} to {}", name(before.jobs[at].state), name(job.state)));
        }
    }

    fn check_split(&self) {
        for (number, child) in split::divide(&self.partition.store).map(Partition::of).iter().enumerate() {
            assert_verified(&child.store);
            for id in ids().filter(|id| split::child_of(id) == number) {
                assert_eq!(child.get(&id), self.partition.get(&id), "seed {}", self.seed);
            }
        }
    }

    /// Closes every parent, drops every dead letter and completes every job. Nothing may stay blocked.
    fn drain(&mut self) {
        self.entry(1, 2, |world, topic| Some((world.set_topic(topic, false, false), true)));
        self.entry(70_000, TAGS.len() * IDS_PER_TAG, |world, number| {
            let id = ids().nth(number)?;
            Some((close(&id), world.model.close(world.model.find(&id)?)))
        });
        for _ in 0..=TAGS.len() * IDS_PER_TAG {
            self.entry(1, 4, |world, _| {
                world.resolve_dead_letter(false).or_else(|| world.complete()).map(|it| (it, true))
            });
        }
        assert!(self.model.jobs.iter().all(Job::has_ended), "seed {}", self.seed);
        assert_no_links(&self.partition.store);
    }
}

fn ids() -> impl Iterator<Item = String> {
    TAGS.into_iter().flat_map(|tag| (0..IDS_PER_TAG).map(move |number| format!("{tag}{number}")))
}

/// Runs one log, and returns the moves that it has shown.
fn run_seed(seed: u64) -> BTreeSet<String> {
    let mut world = World { seed, random: seed << 32, ..World::default() };
    world.entry(1_000, 2, |world, topic| Some((world.set_topic(topic, false, false), true)));
    for number in 1..=ENTRIES {
        let ms = if world.one_in(40) { 61_000 } else { [0, 0, 1, 1, 1, 3, 40, 1_000][world.below(8)] };
        let calls = [1, 2, 4, 10][world.below(4)];
        match world.below(10) {
            0 => world.resubmit(),
            1 => world.bulk_change(),
            _ => world.entry(ms, calls, |world, _| world.command()),
        }
        if number % 20 == 0 {
            world.check_split();
        }
    }
    world.drain();
    world.seen
}

/// `PROPTEST_CASES` scales the number of seeds.
#[test]
fn the_machine_links_like_the_model() {
    let seen: BTreeSet<_> = (0..u64::from(ProptestConfig::default().cases / 8).max(32)).flat_map(run_seed).collect();
    let mut moves = Vec::from_iter(seen);
    // These moves are too rare for a short run. The examples in `retries` have the first.
    moves.retain(|seen| seen != "Retrying to BlockedRetry" && seen != "BlockedRetry to Ended");
    let expected = [
        "Blocked to Ended",
        "Blocked to Scheduled",
        "BlockedRetry to Retrying",
        "Fired to Ended",
        "Retrying to Ended",
        "Scheduled to Blocked",
        "Scheduled to Ended",
    ];
    assert_eq!(moves, expected);
}

/// Only a build of the whole workspace can inject bugs.
#[test]
fn the_comparison_finds_the_injected_bugs() {
    use Bug::*;
    let bugs = [WaitsForOneDependency, FinishesParentEarly, FreesSlotOnRetry, KeepsLaterHolder, ForgetsSuccessor];
    for bug in bugs.into_iter().filter(|_| injected_bugs::ARE_COMPILED_IN) {
        injected_bugs::set_enabled(Some(bug));
        let is_found = (0..64).any(|seed| std::panic::catch_unwind(|| run_seed(seed)).is_err());
        injected_bugs::set_enabled(None);
        assert!(is_found, "{bug:?}");
    }
}

/// Repairs a workflow of two steps whose first has died, and then changes the second in bulk.
fn repair(defect: Option<Defect>) {
    let mut world = World { defect, ..World::default() };
    world.entry(1_000, 2, |world, topic| Some((world.set_topic(topic, false, false), true)));
    let steps = [schedule("{a}0", 1_000), linked("{a}1", 1_000, after("{a}0"))];
    world.entry(0, 2, |world, step| {
        world.model.schedule(&steps[step], 0, world.generation())?;
        Some((CommandKind::Schedule(steps[step].clone()), true))
    });
    while world.model.jobs[0].state != State::Dead {
        world.entry(5, 1, |world, _| Some((world.fail()?, true)));
    }
    world.resubmit();
    world.entry(80_000, 1, |world, _| Some((world.complete()?, true)));
    world.bulk_change();
}

#[test]
fn the_comparison_finds_the_defects_of_release_0_4() {
    repair(None);
    for (defect, finding) in [(Defect::StaleLinks, "left: (Cancelled"), (Defect::FilterByDue, "left: []")] {
        let message = std::panic::catch_unwind(|| repair(Some(defect))).unwrap_err().downcast::<String>().unwrap();
        assert!(message.contains(finding), "{defect:?}: {message}");
    }
}
