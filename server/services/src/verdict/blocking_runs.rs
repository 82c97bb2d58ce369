//! Finds the runs that keep later occurrences of their series from running, or that follow many replaced ones.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use business::series::{self, Series};
use scheduler::store::{Read, StoreError};

use super::evidence::{NamespacedTopic, TopicEvidence};

/// The most runs of a partition that are read.
const RUNS_READ_MAX: usize = 1_000;

#[derive(Clone, prost::Message)]
pub(super) struct BlockingRun {
    #[prost(string, tag = "1")]
    pub trigger_id: String,
    /// The occurrences that were skipped because of it, that wait for it, or that were replaced before it.
    #[prost(uint32, tag = "2")]
    pub held_occurrences: u32,
    /// See [`Series::stuck_after_ms`].
    #[prost(uint64, optional, tag = "3")]
    pub stuck_after_ms: Option<u64>,
    #[prost(uint64, tag = "4")]
    pub lasted_ms: u64,
    /// Whether `held_occurrences` counts the runs that were replaced before it.
    #[prost(bool, tag = "5")]
    pub follows_replacements: bool,
}

/// The runs that have held up an occurrence. They may have ended since.
#[derive(Default)]
pub(super) struct Candidates(Vec<(NamespacedTopic, BlockingRun)>);

impl Candidates {
    pub fn consider(&mut self, namespace: &str, series: &Series) {
        let (held_occurrences, stuck_after_ms) = if series.keeps_replacing() {
            // Each of its runs is young, but those before it have not succeeded either.
            (series.replaced_in_a_row, Some(0))
        } else if series.skipped_in_a_row > 0 || series.overlap_wait_started_at > 0 {
            (series.held_up_date_count().max(1), series.stuck_after_ms())
        } else {
            return;
        };
        let trigger_id = series.latest_work_trigger_id.clone();
        let follows_replacements = series.keeps_replacing();
        let run = BlockingRun { trigger_id, held_occurrences, stuck_after_ms, lasted_ms: 0, follows_replacements };
        self.0.push(((namespace.to_owned(), series.settings.template.topic.clone()), run));
    }

    /// Adds those that have not ended to the evidence of their topics.
    pub fn add_unfinished(
        mut self,
        rows: &dyn Read,
        evidence: &mut BTreeMap<NamespacedTopic, TopicEvidence>,
        now: u64,
    ) -> Result<(), StoreError> {
        self.0.sort_by_key(|(_, run)| Reverse(run.held_occurrences));
        for (name, run) in self.0.into_iter().take(RUNS_READ_MAX) {
            let Some(start) = series::unfinished_run_start(rows, &name.0, &run.trigger_id)? else { continue };
            let lasted_ms = now.saturating_sub(start);
            let topic = evidence.entry(name).or_default();
            // A run that may still wait for its dispatch is judged as waiting work.
            if lasted_ms > topic.longest_undispatched_ms {
                topic.blocking_runs.push(BlockingRun { lasted_ms, ..run });
            }
        }
        Ok(())
    }
}
