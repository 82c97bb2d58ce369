//! Runs many seeds and combines their results.

use std::time::{Duration, Instant};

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
    /// Runs `seeds` seeds from `first` on, and passes each outcome to `told`.
    #[must_use]
    pub fn run(agreement: Agreement, first: u64, seeds: u64, mut told: impl FnMut(&Outcome)) -> Self {
        let began = Instant::now();
        let mut sweep = Sweep { agreement, ..Sweep::default() };
        for seed in first..first.saturating_add(seeds) {
            let outcome = run::run_as(agreement, seed);
            if seed % again_every(agreement) == 0 {
                sweep.again += 1;
                if run::run_as(agreement, seed).trace != outcome.trace {
                    sweep.unequal.push(seed);
                }
            }
            told(&outcome);
            sweep.seeds += 1;
            sweep.coverage.add(&outcome.coverage);
            if !outcome.violations.is_empty() {
                sweep.failed.push(outcome);
            }
        }
        sweep.took = began.elapsed();
        sweep
    }

    /// Returns the reasons why the sweep fails: violations, nondeterminism or too little coverage.
    #[must_use]
    pub fn problems(&self) -> Vec<String> {
        let mut problems: Vec<String> = self
            .failed
            .iter()
            .map(|outcome| format!("seed {} broke {} promises", outcome.seed, outcome.violations.len()))
            .collect();
        problems.extend(self.unequal.iter().map(|seed| format!("seed {seed} was another run the second time")));
        problems.extend(self.coverage.vacuous(self.agreement).into_iter().map(|why| format!("vacuous: {why}")));
        problems
    }
}
