//! Runs many seeds and combines their results.

use std::thread;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::coverage::{Agreement, Coverage};
use crate::run::{self, Outcome};

/// Returns the interval at which seeds are run twice, to check determinism.
fn again_every(agreement: Agreement) -> u64 {
    match agreement {
        Agreement::Ideal => 100,
        Agreement::Openraft => 20,
    }
}

/// The combined result of many runs.
#[derive(Clone, Debug, Default)]
pub struct Sweep {
    /// The consensus implementation.
    pub agreement: Agreement,
    /// Seeds run.
    pub seeds: u64,
    /// Seeds run twice.
    pub again: u64,
    /// The sum of the runs' coverage.
    pub coverage: Coverage,
    /// The runs with violations.
    pub failed: Vec<Outcome>,
    /// Seeds whose second run differed from the first.
    pub unequal: Vec<u64>,
    pub took: Duration,
}

impl Sweep {
    /// Runs `seeds` seeds from `first` on, one on each core, and passes each outcome to `report` when it is known.
    #[must_use]
    pub fn run(agreement: Agreement, first: u64, seeds: u64, report: impl Fn(&Outcome) + Sync) -> Self {
        let began = Instant::now();
        let waiting = Mutex::new(first..first.saturating_add(seeds));
        let next = || waiting.lock().next();
        let sweep = Mutex::new(Sweep { agreement, ..Sweep::default() });
        let work = || {
            while let Some(seed) = next() {
                let outcome = run::run_as(agreement, seed);
                let second_trace = (seed % again_every(agreement) == 0).then(|| run::run_as(agreement, seed).trace);
                // The lock also keeps the reports of two seeds apart.
                let mut sweep = sweep.lock();
                report(&outcome);
                sweep.add(outcome, second_trace);
            }
        };
        thread::scope(|scope| {
            for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
                scope.spawn(work);
            }
        });
        let mut sweep = sweep.into_inner();
        sweep.failed.sort_by_key(|outcome| outcome.seed);
        sweep.unequal.sort_unstable();
        sweep.took = began.elapsed();
        sweep
    }

    fn add(&mut self, outcome: Outcome, second_trace: Option<u64>) {
        self.seeds += 1;
        self.again += u64::from(second_trace.is_some());
        if second_trace.is_some_and(|trace| trace != outcome.trace) {
            self.unequal.push(outcome.seed);
        }
        self.coverage.add(&outcome.coverage);
        if !outcome.violations.is_empty() {
            self.failed.push(outcome);
        }
    }

    /// Describes the seeds that had violations or were not deterministic.
    #[must_use]
    pub fn failures(&self) -> Vec<String> {
        let mut failures: Vec<String> = self
            .failed
            .iter()
            .map(|outcome| format!("seed {} broke {} promises", outcome.seed, outcome.violations.len()))
            .collect();
        failures.extend(self.unequal.iter().map(|seed| format!("seed {seed} was another run the second time")));
        failures
    }

    /// Returns the reasons why the sweep fails: its [failures](Self::failures), or too little coverage.
    #[must_use]
    pub fn problems(&self) -> Vec<String> {
        let mut problems = self.failures();
        problems.extend(self.coverage.vacuous(self.agreement).into_iter().map(|why| format!("vacuous: {why}")));
        problems
    }
}
