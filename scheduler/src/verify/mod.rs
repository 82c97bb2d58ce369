//! Checks the rows of a partition for consistency: every row is readable, derived data matches its source, and every
//! reference points to an existing row.
//!
//! A trigger has a **trigger row** in its lane, and an **id row** that points there. When it ends, it becomes an
//! **item** of a **run**, which is one row for many successes. Or it ends **individually**, with a **history row** and
//! an **expiry row**. The **sweep** deletes these after the retention.
//!
//! The check only reads a consistent store. Memory does not grow with the triggers: it holds the topics, a few sums per
//! lane, waiting parent and unfinished campaign, the stored follow-ups, and the runs of one (lane, due, scheduling
//! index) at a time.
//!
//! Each table is scanned once, in key order. Each trigger, expiry or history row and each run item costs one get of the
//! row that it refers to, usually an id row. So *n* triggers cost *n* random gets and a full scan. References in the
//! other direction, from id rows, are only counted. If the counts differ, the ids are scanned again with one get each,
//! to find the wrong ones. Each link costs a few more gets.
//!
//! Data that is removed lazily is not a problem: expired ids and runs that no sweep or compaction has reached,
//! completed rows above the floor, and counters that are zero.

mod campaigns;
mod child_index;
mod concurrency;
mod counters;
mod describe;
mod ended;
mod firing;
mod history_blocks;
mod ids;
mod links;
mod runs;
#[cfg(test)]
mod tests;
mod topics;
mod triggers;

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use crate::keys;
use crate::lane::{Class, LaneId};
use crate::read;
use crate::record::{LaneMarks, Meta, Topic, decode_erasure_time};
use crate::store::{Read, StoreError, scan_table};
use crate::time::Timestamp;
use crate::upgrade::{ApplyRule, max_supported_level};

/// An inconsistency in a row, or between rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    pub key: Vec<u8>,
    /// A description of the row, such as `trigger of shop/mail, normal, due 5 ms, generation 8192 (entry 2, place 0)`.
    pub row_description: String,
    /// The inconsistency, with the values involved.
    pub message: String,
    /// The consequence if the problem is not repaired.
    pub consequence: &'static str,
}

/// The state of the partition, and the number of rows checked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// The index of the latest applied entry.
    pub applied_index: u64,
    pub watermark: Timestamp,
    pub topics: u64,
    /// Trigger rows, including completed ones above the floor.
    pub triggers: u64,
    pub id_records: u64,
    pub completed_in_runs: u64,
    /// Triggers that ended individually and are still retained.
    pub ended_individually: u64,
    /// Rows that count the triggers of a lane that are due in one minute.
    pub minute_counters: u64,
    /// Rows of the business domains, which are counted but not checked.
    pub domain_rows: u64,
    /// All rows.
    pub rows: u64,
    pub problem_count: u64,
}

/// Checks the rows of a partition, and calls `on_problem` for each inconsistency, in no particular order.
///
/// Fails if the store cannot be read, or needs a higher feature level than this build supports. The problems reported
/// until then are valid, but the remaining rows are unchecked.
pub fn check_rows(store: &dyn Read, on_problem: &mut dyn FnMut(Problem)) -> Result<Summary, StoreError> {
    let mut verifier = Verifier {
        store,
        on_problem,
        summary: Summary::default(),
        meta: Meta::initial(),
        topics_by_number: Vec::new(),
        tallies: BTreeMap::new(),
        rows_with_matching_id_row: ReferenceCounts::default(),
        link_facts: links::LinkFacts::default(),
        unfinished_by_campaign: BTreeMap::new(),
    };
    verifier.check_meta()?;
    let level = verifier.meta.feature_level;
    let supported_level = max_supported_level();
    if level > supported_level {
        // This build cannot interpret such rows, so any result would be a guess.
        return Err(StoreError(format!(
            "the rows need feature level {level}, this build has {supported_level}: use a newer build"
        )));
    }
    verifier.check_topics()?;
    verifier.check_deleted_topics()?;
    verifier.check_namespaces()?;
    verifier.check_lanes()?;
    verifier.check_fire_records()?;
    // A released range has the positions that one entry fired in a paused or rate-limited lane.
    verifier.check_released_ranges()?;
    verifier.check_follow_ups()?;
    verifier.check_triggers()?;
    verifier.check_parents()?;
    verifier.check_child_index()?;
    verifier.check_concurrency_keys()?;
    verifier.check_link_counters()?;
    verifier.check_campaigns()?;
    verifier.check_runs()?;
    verifier.check_ended_triggers()?;
    verifier.check_history_blocks()?;
    verifier.check_ids()?;
    verifier.check_counters()?;
    verifier.check_erasures()?;
    verifier.check_unknown_rows()?;
    Ok(verifier.summary)
}

/// Sums of one lane.
#[derive(Clone, Copy, Debug, Default)]
struct LaneTally {
    trigger_rows: u64,
    /// The part of `trigger_rows` that was completed in a run.
    rows_completed_in_runs: u64,
    /// The part of `trigger_rows` that has links and has not ended.
    unfinished_linked_triggers: u64,
    /// The part of `trigger_rows` that a campaign counts and that has not ended.
    unfinished_campaign_triggers: u64,
    completions_in_stored_runs: u64,
    /// Ids that were completed individually.
    completed_individually: u64,
}

/// Counts of references from id rows. They are counted once from the referenced rows and once from the id rows, and
/// then compared.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct ReferenceCounts {
    trigger_rows: u64,
    /// Run items before the floor.
    run_items: u64,
    expiry_rows: u64,
}

/// The state of a verification. The order of its checks matters, because later ones use what earlier ones collected.
struct Verifier<'a> {
    store: &'a dyn Read,
    on_problem: &'a mut dyn FnMut(Problem),
    summary: Summary,
    meta: Meta,
    /// Indexed by topic number. `None` for a topic that cannot be read.
    topics_by_number: Vec<Option<Topic>>,
    tallies: BTreeMap<LaneId, LaneTally>,
    rows_with_matching_id_row: ReferenceCounts,
    /// The data about links that one scan collects for a later one.
    link_facts: links::LinkFacts,
    unfinished_by_campaign: campaigns::UnfinishedByCampaign,
}

impl Verifier<'_> {
    fn report(&mut self, key: &[u8], message: impl Into<String>, consequence: &'static str) {
        self.summary.problem_count += 1;
        let row = describe::row(key, &self.topics_by_number);
        (self.on_problem)(Problem { key: key.to_vec(), row_description: row, message: message.into(), consequence });
    }

    /// Reports a row that cannot be decoded.
    fn report_unreadable(&mut self, key: &[u8], reason: impl std::fmt::Display) {
        self.report(key, format!("cannot be read: {reason}"), describe::IMPACT_REPLICA_HALTS);
    }

    /// Returns a decoded value, or reports its row as unreadable.
    fn ok_or_report<T>(&mut self, key: &[u8], decoded: Result<T, StoreError>) -> Option<T> {
        decoded.map_err(|error| self.report_unreadable(key, error)).ok()
    }

    /// Reports a key that cannot be decoded. It returns `Ok`, so that a visitor can go on to the next row.
    fn report_malformed_key_and_continue(&mut self, key: &[u8]) -> Result<(), StoreError> {
        self.report(key, "has a malformed key", describe::IMPACT_REPLICA_HALTS);
        Ok(())
    }

    /// Visits the rows of a table. The visitor may read other rows.
    fn for_each_row(
        &mut self,
        tag: u8,
        mut visit: impl FnMut(&mut Self, &[u8], &[u8]) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        scan_table(self.store, tag, |key, value| {
            self.summary.rows += 1;
            visit(self, key, value)
        })
    }

    fn topic_of_lane(&self, lane: LaneId) -> Option<&Topic> {
        self.topics_by_number.get(lane.topic().0 as usize)?.as_ref()
    }

    fn lane_marks(&self, lane: LaneId) -> LaneMarks {
        self.topic_of_lane(lane).map_or_else(LaneMarks::default, |topic| topic.lane_marks[lane.class() as usize])
    }

    /// Returns whether completed rows above a floor may have been removed.
    fn may_lack_completed_rows(&self) -> bool {
        ApplyRule::ClearCompleted.applies_at(self.meta.feature_level)
    }

    fn watermark(&self) -> Timestamp {
        self.meta.watermark()
    }

    fn lane_tally_mut(&mut self, lane: LaneId) -> &mut LaneTally {
        self.tallies.entry(lane).or_default()
    }

    /// Returns the lane in a key. Reports a problem and returns `None` if its topic does not exist.
    fn known_lane_or_report(&mut self, key: &[u8]) -> Option<LaneId> {
        let lane = keys::lane_of(key);
        let known_lane = lane.filter(|lane| self.topic_of_lane(*lane).is_some());
        if known_lane.is_none() {
            self.report(key, "belongs to an unknown topic or lane", describe::IMPACT_ROW_UNREACHABLE);
        }
        known_lane
    }

    fn check_meta(&mut self) -> Result<(), StoreError> {
        let value = self.store.get(&keys::meta())?;
        let decoded = value.as_ref().map(|value| Meta::from_value(value));
        match decoded {
            Some(Ok(meta)) => self.meta = meta,
            Some(Err(error)) => self.report_unreadable(&keys::meta(), error),
            None => {
                if read::has_key_between(self.store, &[keys::META], &[0xff])? {
                    self.report(&keys::meta(), "is missing, although other rows exist", describe::IMPACT_REPLICA_HALTS);
                }
            }
        }
        self.summary.rows += u64::from(value.is_some());
        self.summary.applied_index = self.meta.applied_index;
        self.summary.watermark = self.meta.watermark();
        // A generation has 52 bits for the log index.
        if self.meta.applied_index >= 1 << 52 || self.meta.epoch == 0 {
            let message = format!(
                "has an impossible applied index or epoch: index {}, epoch {}",
                self.meta.applied_index, self.meta.epoch
            );
            self.report(&keys::meta(), message, describe::IMPACT_REPLICA_HALTS);
        }
        if let Some(sweep) = self.meta.sweep_in_progress
            && sweep.oldest_due_seen_ms > self.meta.watermark_ms
        {
            let message = format!(
                "has a sweep whose oldest due time, {} ms, is after the watermark of {} ms",
                sweep.oldest_due_seen_ms, self.meta.watermark_ms
            );
            self.report(&keys::meta(), message, describe::IMPACT_REPLICA_DIVERGES);
        }
        Ok(())
    }

    /// Checks the rows that record when an entry erased personal data.
    fn check_erasures(&mut self) -> Result<(), StoreError> {
        self.for_each_row(keys::ERASURE, |verifier, key, value| {
            if let Err(error) = decode_erasure_time(value) {
                verifier.report_unreadable(key, error);
            }
            Ok(())
        })
    }

    /// Reports rows that belong to no known table, and counts the domain rows.
    fn check_unknown_rows(&mut self) -> Result<(), StoreError> {
        let store = self.store;
        // `PENDING_CHILD` is the highest tag of the scheduler's tables.
        let first_unused_tag = keys::PENDING_CHILD + 1;
        // The first byte of a key is the tag of its table. These are the gaps between the tags in use.
        for (from, to) in
            [(0, keys::META), (keys::LANE_MARKS + 1, keys::TRIGGER), (first_unused_tag, keys::FIRST_DOMAIN_TABLE_TAG)]
        {
            store.scan(&[from], &[to], &mut |key, _| {
                self.summary.rows += 1;
                self.report(
                    key,
                    format!("has the unknown tag {:#04x}", key.first().unwrap_or(&0)),
                    describe::IMPACT_ROW_UNREACHABLE,
                );
                ControlFlow::Continue(())
            })?;
        }
        let mut long_meta_keys = 0;
        store.scan(&[keys::META], &[keys::META + 1], &mut |key, _| {
            if key.len() > 1 {
                long_meta_keys += 1;
                self.report(key, "has a key longer than one byte", describe::IMPACT_ROW_UNREACHABLE);
            }
            ControlFlow::Continue(())
        })?;
        store.scan(&[keys::FIRST_DOMAIN_TABLE_TAG], &[0xff; 64], &mut |_, _| {
            self.summary.domain_rows += 1;
            ControlFlow::Continue(())
        })?;
        self.summary.rows += long_meta_keys + self.summary.domain_rows;
        Ok(())
    }
}

/// Returns whether this lane has rows that count its triggers by the minute in which they are due.
fn has_minute_counters(lane: LaneId) -> bool {
    lane.class() != Class::Dead
}
