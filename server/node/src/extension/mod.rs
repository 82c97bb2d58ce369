//! The interface to the businesses that a program adds to the scheduler. A node gets one [`Extension`] at startup.

mod topics;

use std::collections::BTreeMap;
use std::ops::Range;

use business::{BusinessCommand, SchedulingBusinesses, stored};
use prost_types::Any;
use scheduler::command::LocalTime;
use scheduler::dispatcher::{Withdrawal, WorkResult};
use scheduler::domain::Domain;
use scheduler::record::Topic;
use scheduler::store::{Read, StoreError};
use scheduler::time::Timestamp;

use crate::config::Config;
pub use topics::{BuiltInTopic, BuiltInTopics, BusinessBits};

/// Further businesses, and the meaning of their topics and triggers. The defaults describe a node without any.
#[expect(unused_variables, reason = "the defaults need no parameter")]
pub trait Extension: Sync {
    /// Returns the rules that apply runs. They must include those of [`SchedulingBusinesses`].
    fn domain(&self) -> &'static dyn Domain {
        &SchedulingBusinesses
    }

    fn topics(&self) -> BuiltInTopics {
        BuiltInTopics(&[])
    }

    /// Returns the businesses that have records of this namespace in a partition.
    fn businesses_with_records(&self, rows: &dyn Read, namespace: &str) -> Result<BusinessBits, StoreError> {
        Ok(0)
    }

    /// Returns the rules of a trigger that belongs to one of its records, or `None` for any other trigger.
    fn owned_trigger(&self, trigger_id: &str) -> Option<&dyn OwnedTriggerRules> {
        None
    }

    /// Converts the message that an executor has attached to a success. The error states what was expected.
    fn decode_result(&self, trigger_id: &str, result: &Any) -> Result<WorkResult, String> {
        Err("expected no result".into())
    }

    /// Returns a trigger that must end before this internal trigger is completed, if no executor has ever received it.
    fn withdrawal_before(
        &self,
        rows: &dyn Read,
        namespace: &str,
        trigger_id: &str,
    ) -> Result<Option<Withdrawal>, StoreError> {
        Ok(None)
    }

    /// Returns the last error of each job of a topic that its business has scheduled again, instead of retrying it.
    fn errors_of_postponed_jobs(
        &self,
        rows: &dyn Read,
        topic: &Topic,
        now: Timestamp,
    ) -> Result<Vec<String>, StoreError> {
        Ok(Vec::new())
    }

    /// Returns the topics whose work needs an option that this node lacks, each with the name of that option.
    fn missing_option_by_topic(&self, config: &Config) -> BTreeMap<String, String> {
        BTreeMap::new()
    }

    /// Estimates how many triggers each job of a topic creates in other topics, from the first jobs of a span of time.
    fn follow_on_per_trigger(
        &self,
        rows: &dyn Read,
        topic: &Topic,
        due_ms: Range<u64>,
    ) -> Result<BTreeMap<String, f64>, StoreError> {
        Ok(BTreeMap::new())
    }

    /// Returns the work that callers are expected to cause from `now_ms` up to and including `until_ms`.
    fn expected_rushes(
        &self,
        rows: &dyn Read,
        is_wanted_namespace: &dyn Fn(&str) -> bool,
        now_ms: u64,
        until_ms: u64,
    ) -> Result<Vec<Rush>, StoreError> {
        Ok(Vec::new())
    }

    /// Scans `rows_max` records from the key `from`, and returns the commands that move their local times to the
    /// results of `resolve_again`. The answer to each command is whether its record has moved. The previous release
    /// must know these commands.
    fn local_time_moves(
        &self,
        rows: &dyn Read,
        from: Option<&[u8]>,
        rows_max: usize,
        resolve_again: ResolveAgain<'_>,
    ) -> Result<stored::Page<BusinessCommand>, StoreError> {
        Ok((Vec::new(), None))
    }
}

/// The scheduler alone.
pub struct NoExtension;

impl Extension for NoExtension {}

/// The rules of triggers that belong to records. They go by a trigger's id, because one topic can have several
/// purposes.
pub trait OwnedTriggerRules {
    /// Checks that a success needs no result. The error is the reason why it needs one.
    fn check_success_without_result(&self, trigger_id: &str) -> Result<(), &'static str>;

    /// Returns the outcome to commit for the one that an executor has reported.
    fn convert_outcome(&self, trigger_id: &str, reported: WorkResult) -> WorkResult;

    /// Checks that its dead letter may be requeued. The error is advice for the operator.
    fn check_requeue(&self, trigger_id: &str) -> Result<(), &'static str>;

    /// Checks that its dead letter may be dropped. The error is advice for the operator.
    fn check_drop(&self, trigger_id: &str) -> Result<(), &'static str>;
}

/// Work that is not scheduled yet, but needs executors from a known time on.
pub struct Rush {
    pub namespace: String,
    pub topic: String,
    pub starts_at_ms: u64,
    /// The most triggers in its first minute.
    pub triggers_max: u64,
}

/// Takes a record's namespace, id, timestamp and local time. Returns the last two if new zone data changes them.
pub type ResolveAgain<'a> = &'a mut dyn FnMut(&str, &str, u64, LocalTime) -> Option<(u64, LocalTime)>;
