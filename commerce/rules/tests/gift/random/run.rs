//! One random run: its partition, its model, and how it applies commands.

use std::collections::{BTreeMap, BTreeSet};

use business::{Business, BusinessCommand, Refusal};
use bytes::Bytes;
use commerce_rules::gift::{self, Gift};
use commerce_rules::ledger::Report;
use commerce_rules::{CommandKind, Reply};
use scheduler::memory::MemoryStore;
use scheduler::reply::Reply as Answer;

use super::catalog;
use super::model::{Case, People};
use crate::world::*;

pub struct Run {
    pub world: World,
    /// The model of each gift, by its id.
    pub cases: BTreeMap<String, Case>,
    pub people: People,
    /// The dead letters that an operator has not looked at yet.
    pub dead: Vec<Work>,
    /// Earlier reports of the ledger, with their times.
    pub reports: Vec<(u64, Report)>,
    /// The rows that were last searched for personal data, and the markers that they did not contain.
    pub searched: (MemoryStore, BTreeSet<String>),
    /// The commands that succeeded, and the states and situations that occurred.
    pub reached: BTreeSet<&'static str>,
    /// True if no executor crashes and no provider fails any more.
    pub is_healthy: bool,
    seed: u64,
    random: u64,
    trace: Vec<String>,
}

impl Run {
    pub fn new(seed: u64, level: u32) -> Run {
        Run {
            world: World::at_level(level),
            cases: BTreeMap::new(),
            people: People::default(),
            dead: Vec::new(),
            reports: Vec::new(),
            searched: Default::default(),
            reached: BTreeSet::new(),
            is_healthy: false,
            seed,
            random: seed,
            trace: Vec::new(),
        }
    }

    /// Returns a random number below `end`.
    pub fn below(&mut self, end: u64) -> u64 {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.random >> 33) % end
    }

    pub fn one_in(&mut self, times: u64) -> bool {
        self.below(times) == 0
    }

    pub fn pick<T: Clone>(&mut self, items: &[T]) -> Option<T> {
        items.get(self.below(items.len().max(1) as u64) as usize).cloned()
    }

    pub fn gifts(&self) -> Vec<Gift> {
        gift::list(&self.world.store, SHOP, "", usize::MAX).expect("read")
    }

    /// Picks a gift that `suits` the action, and now and then any gift.
    pub fn pick_gift(&mut self, suits: impl Fn(&Gift) -> bool) -> Option<Gift> {
        let (mut gifts, takes_any) = (self.gifts(), self.one_in(6));
        gifts.retain(|gift| takes_any || suits(gift));
        self.pick(&gifts)
    }

    pub fn case(&mut self, id: &str) -> &mut Case {
        self.cases.get_mut(id).expect("a gift of the model")
    }

    /// Returns a new request id.
    pub fn request(&self) -> Bytes {
        Bytes::copy_from_slice(&(self.world.log.len() as u128).to_be_bytes())
    }

    pub fn note(&mut self, what: String) {
        self.trace.push(format!("{:>8} s  {what}", (self.world.now - START) / SECOND));
    }

    /// Applies a command. If it is rejected, it must change nothing and give a reason.
    pub fn ask(&mut self, about: &str, kind: CommandKind) -> Result<Reply, Refusal> {
        let (name, before) = (catalog::name(&kind), self.rows());
        self.note(format!("{name} {about}"));
        let result = self.world.ask(kind);
        match &result {
            Ok(reply) => self.reached.extend((!reply.replayed).then_some(name)),
            Err(refusal) => {
                self.note(format!("  rejected: {refusal}"));
                assert_eq!(self.rows(), before, "rejected, and something is left");
                let has_detail =
                    !refusal.field.is_empty() || !refusal.details.is_empty() || !refusal.reason_name.is_empty();
                assert!(has_detail || refusal.state != 0 || refusal.current_version != 0, "{refusal:?}");
            }
        }
        result
    }

    /// Applies a command with a request id, and sometimes retries it. Returns whether it succeeded.
    pub fn ask_with_retry(&mut self, about: &str, kind: CommandKind) -> bool {
        let is_applied = self.ask(about, kind.clone()).is_ok();
        if is_applied && self.one_in(4) {
            let before = self.rows();
            let _ = self.ask(about, kind);
            assert_eq!(self.rows(), before, "a retry has changed something");
        }
        is_applied
    }

    /// Applies a command of a business that must succeed.
    pub fn own<B: Business>(&mut self, about: &str, command: &B::Command) -> B::Answer {
        self.ask(about, CommandKind::Business(BusinessCommand::wrap::<B>(command)))
            .expect("applied")
            .decode_business_answer::<B>()
            .expect("an answer")
            .answer
    }

    /// Completes a trigger with a result.
    pub fn complete(&mut self, work: &Work, result: Option<CommandKind>) {
        self.note(format!("{} reports {result:?}", work.id));
        self.reached.extend(result.as_ref().map(catalog::name));
        // A report to a later leader is not merged, so both forms occur.
        let is_same_leader = !self.world.log.len().is_multiple_of(4);
        if let Some(result) = result.as_ref().filter(|result| is_same_leader && self.world.may_join_run(work, result)) {
            return self.world.done_in_run(std::slice::from_ref(work), |_| result.clone());
        }
        let answer = self.world.done(work, result);
        assert!(matches!(answer, Answer::OutcomeDecided(_)), "{answer:?}");
    }

    pub fn next_due(&self) -> Option<u64> {
        let due = self.world.live().into_iter().map(|view| view.retry_at.unwrap_or(view.due).as_millis());
        due.filter(|due| *due > self.world.now).min()
    }

    /// Advances the time, mostly to the next trigger. Weeks pass rarely, so that a gift is held for many steps.
    pub fn wait(&mut self) {
        self.reports.push((self.world.now, self.world.report()));
        let next = self.next_due().unwrap_or(self.world.now + 8 * DAY) - self.world.now;
        let pause = if next < DAY || self.one_in(8) { next } else { 1 + self.below(6 * HOUR) };
        self.world.pass(pause);
    }

    /// Returns the rows of the businesses.
    pub fn rows(&self) -> Vec<(Vec<u8>, Bytes)> {
        self.world.store.rows().range(vec![0x80]..).map(|(key, value)| (key.clone(), value.clone())).collect()
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("seed {} failed after:\n{}", self.seed, self.trace.join("\n"));
        }
    }
}
