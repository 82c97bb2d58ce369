//! Generates the callers' requests: new triggers, changes to triggers, and topic settings.

use bytes::Bytes;
use checkers::history::{Key, Request};
use scheduler::command::{
    Cancel, CommandKind, Label, Reschedule, RetryPolicy, RunNow, Schedule, SetTopic, TopicSettings, When,
};

use super::{Caller, NAMESPACE};
use crate::digest;
use crate::rng::Rng;
use crate::world::workloads::worker;
use crate::world::{Rpc, World, wire};

/// A topic with a short retention. Its triggers are left out of the history.
const FORGOTTEN: &str = "brief";
/// The retention of the other topics. It outlasts a run, so that the final checks can read their triggers.
const RETENTION_MS: u64 = 86_400_000;
/// The number of topics that the first caller configures before its other calls.
const SETTINGS: u64 = 5;

impl World {
    /// Returns a caller's next request, and its form in the history if it is recorded.
    pub(super) fn invent(&mut self, number: usize) -> (Rpc, Option<(Key, Request)>) {
        let true_ms = self.true_ms();
        let changes = self.swarm.topics_change;
        let caller = &mut self.callers[number];
        if number == 0 && caller.topics_set < SETTINGS || changes && number == 0 && caller.rng.chance(40_000) {
            return (Rpc::Decide(caller.settings()), None);
        }
        if let Some(id) = caller.racing.take() {
            return self.cancel(number, id, 0);
        }
        if let Some(call) = self.invent_control(number) {
            return call;
        }
        let known = {
            let callers = self.swarm.callers as u64;
            let whose = self.callers[number].rng.below(callers) as usize;
            let ids = &self.callers[whose].ids;
            // Recent triggers are more likely to be still pending.
            let recent = ids.len().saturating_sub(5);
            let ids = ids[recent..].to_vec();
            self.callers[number].rng.pick(&ids).cloned()
        };
        let what = self.callers[number].rng.below(100);
        let Some((id, generation)) = known.filter(|_| what >= 46) else { return self.schedule(number) };
        let expected = if self.callers[number].rng.chance(250_000) { generation } else { 0 };
        let caller = &mut self.callers[number];
        let key = Key::new(NAMESPACE, id.clone());
        match what {
            46..60 => self.cancel(number, id, expected),
            60..74 => {
                let due = true_ms + caller.rng.below(8_000);
                let request = caller.request_id(true_ms);
                let command = Reschedule {
                    namespace: NAMESPACE.into(),
                    id,
                    expected_generation: expected,
                    request_id: request,
                    when: Some(When::At(due)),
                    ..Reschedule::default()
                };
                let asked = Request::Reschedule { due_ms: Some(due as i64), expected_generation: expected };
                (Rpc::Decide(CommandKind::Reschedule(command)), Some((key, asked)))
            }
            74..77 => {
                let request = caller.request_id(true_ms);
                let command =
                    RunNow { namespace: NAMESPACE.into(), id, expected_generation: expected, request_id: request };
                let asked = Request::RunNow { expected_generation: expected };
                (Rpc::Decide(CommandKind::RunNow(command)), Some((key, asked)))
            }
            _ => (Rpc::Get(NAMESPACE.into(), id), Some((key, Request::Get))),
        }
    }

    fn cancel(&mut self, number: usize, id: String, expected: u64) -> (Rpc, Option<(Key, Request)>) {
        let request = {
            let true_ms = self.true_ms();
            self.callers[number].request_id(true_ms)
        };
        let key = Key::new(NAMESPACE, id.clone());
        let command = Cancel { namespace: NAMESPACE.into(), id, expected_generation: expected, request_id: request };
        (Rpc::Decide(CommandKind::Cancel(command)), Some((key, Request::Cancel { expected_generation: expected })))
    }

    fn schedule(&mut self, number: usize) -> (Rpc, Option<(Key, Request)>) {
        let true_ms = self.true_ms();
        let caller = &mut self.callers[number];
        let again = caller.rng.below(100);
        let command = match caller.last.clone() {
            // Repeat the last request, or send different content with the same id.
            Some(last) if again < 5 => last,
            Some(last) if again < 7 => Schedule { payload: Bytes::from_static(b"other"), ..last },
            _ => caller.trigger(true_ms, self.swarm.herd_ppm),
        };
        let command = Schedule { fingerprint: digest::of_schedule(&command), ..command };
        caller.last = Some(command.clone());
        let due_ms = match command.when {
            Some(When::At(ms)) => Some(ms as i64),
            _ => None,
        };
        let content = Some(wire::content(&command.payload, &command.labels));
        let recorded = (command.topic != FORGOTTEN)
            .then(|| (Key::new(NAMESPACE, command.id.clone()), Request::Schedule { due_ms, content }));
        (Rpc::Decide(CommandKind::Schedule(command)), recorded)
    }
}

impl Caller {
    /// Generates a trigger with a new id.
    fn trigger(&mut self, true_ms: u64, herd_ppm: u32) -> Schedule {
        let poison = if self.rng.chance(12_000) { "-poison" } else { "" };
        let id = format!("c{}-{}{poison}", self.number, self.calls);
        let topic = match self.rng.below(100) {
            0..45 => "mail",
            45..70 => "push",
            70..82 => "bulk",
            82..92 => "limited",
            _ => FORGOTTEN,
        };
        let when = match self.rng.below(100) {
            0..10 => When::At(true_ms.saturating_sub(self.rng.below(1_000))),
            10..70 => When::At(true_ms + self.rng.below(5_000)),
            70..88 => When::At(true_ms + self.rng.below(20_000)),
            88..95 => When::After(self.rng.below(5_000)),
            _ => When::At(true_ms + self.rng.between(60_000, 3 * 3_600_000)),
        };
        let when = match when {
            When::At(ms) if ms > true_ms && self.rng.chance(herd_ppm) => When::At(ms.next_multiple_of(1_000)),
            when => when,
        };
        let label = |key: &str, rng: &mut Rng| Label { key: key.into(), value: rng.below(10).to_string() };
        Schedule {
            namespace: NAMESPACE.into(),
            id: id.clone(),
            topic: topic.into(),
            when: Some(when),
            shard_key: if self.rng.coin() { format!("k{}", self.rng.below(6)) } else { String::new() },
            // Derive the payload from the id, so that swapped payloads are detected.
            payload: id.bytes().cycle().take(self.rng.below(60) as usize).collect(),
            labels: vec![label("a", &mut self.rng), label("b", &mut self.rng), label("c", &mut self.rng)],
            priority: self.rng.below(3) as u32,
            retry: None,
            dead_letter_lateness_ms: if self.rng.chance(30_000) { self.rng.between(1_000, 3_000) } else { 0 },
            ..Schedule::default()
        }
    }

    /// Returns the next topic change. The first ones configure every topic; later ones pause, resume or limit a topic.
    fn settings(&mut self) -> CommandKind {
        let (place, version) = (self.topics_set, self.topics_set + 1);
        self.topics_set += 1;
        let topic = match place {
            0..SETTINGS => worker::TOPICS[place as usize],
            _ if self.rng.coin() => "push",
            _ => "limited",
        };
        let retention_ms = if topic == FORGOTTEN { 2_000 } else { RETENTION_MS };
        let settings = TopicSettings {
            paused: place >= SETTINGS && topic == "push" && self.rng.coin(),
            lease_ms: 1_000 + 500 * self.rng.below(3),
            retry: Some(RetryPolicy {
                max_attempts: 4,
                initial_backoff_ms: 100,
                max_backoff_ms: 1_000,
                multiplier_percent: 200,
                jitter_percent_plus_one: 21,
            }),
            rate_milli_per_second: if topic == "limited" { 5_000 + self.rng.below(20_000) } else { 0 },
            concurrency_per_partition: if topic == "bulk" { 3 } else { 0 },
            retention_ms,
            rate_per_second_total: 0,
            max_run_ms: if self.rng.chance(400_000) { self.rng.between(1_000, 3_000) } else { 0 },
            concurrency_total: 0,
            pause: None,
            lateness_target_ms: 0,
            history: 0,
            deadline_ms: 0,
            retry_origin: None,
            pause_stamp: 0,
        };
        let (namespace, topic) = (NAMESPACE.to_owned(), topic.to_owned());
        CommandKind::SetTopic(SetTopic { namespace, topic, version, settings: Some(settings) })
    }

    /// Returns a request that resumes the topic that this caller may have paused.
    pub fn resume(&mut self) -> Rpc {
        self.topics_set += 1;
        loop {
            if let CommandKind::SetTopic(SetTopic { namespace, version, settings: Some(settings), .. }) =
                self.settings()
            {
                // A caller that was slow is still among its first settings, which may be those of `FORGOTTEN`.
                let retention_ms = RETENTION_MS;
                let settings =
                    Some(TopicSettings { paused: false, rate_milli_per_second: 0, retention_ms, ..settings });
                return Rpc::Decide(CommandKind::SetTopic(SetTopic {
                    namespace,
                    topic: "push".into(),
                    version,
                    settings,
                }));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_resume_never_shortens_the_retention_of_a_checked_topic() {
        for topics_set in 0..=SETTINGS {
            let mut caller = Caller { topics_set, ..Caller::new(0, &mut Rng::new(1)) };
            let Rpc::Decide(CommandKind::SetTopic(command)) = caller.resume() else { panic!("expected settings") };
            assert_eq!(command.settings.map(|it| it.retention_ms), Some(RETENTION_MS), "after {topics_set} topics");
        }
    }
}
