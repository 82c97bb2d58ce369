//! Topics and the marks of their lanes.

use crate::command::{HistoryLevel, RetryPolicy, Share, TopicSettings};
use crate::injected_bugs;
use crate::lane::{Class, LaneId, Position, TopicId};
use crate::store::StoreError;
use crate::time::Timestamp;
use crate::upgrade::{ApplyRule, FEATURE_LEVEL};

use super::former_leases::{FormerLeaseDuration, LeaseDurationHistory};
use super::history::HistoryGap;
use super::{ALERT_TOPIC, FORMAT_VERSION, FieldReader, corrupt_row_error, decode_message, encode_message, encode_u64};

/// A topic of this partition.
#[derive(Clone, Debug, PartialEq)]
pub struct Topic {
    /// Its number in this partition.
    pub id: TopicId,
    pub namespace: String,
    pub name: String,
    /// Every field is set, including the retry policy.
    pub settings: TopicSettings,
    /// The version of the settings. 0 while they are the defaults.
    pub settings_version: u64,
    /// Whether the last sweep found it empty, so that its number may be reused.
    pub empty_at_last_sweep: bool,
    /// Whether it is deleted. It then has only ended triggers, and counts against no limit. The row stays until its
    /// number is reused, because those triggers refer to it. Since feature level 4.
    pub deleted: bool,
    /// Whether its namespace, or all namespaces, are paused.
    pub namespace_paused: bool,
    /// This partition's share of the rate and concurrency limits. Absent unless the topic has had a limit at feature
    /// level 3 or later.
    pub share: Option<Box<Share>>,
    /// Earlier, longer lease durations, which deliveries in flight may still have.
    pub former_lease_durations: LeaseDurationHistory,
    /// Since feature level 6.
    pub history_gap: Option<HistoryGap>,
    /// When the triggers expire that ended before the last change of its settings. They keep the retention that they
    /// ended with, which may be longer than the present one. Since feature level 8.
    pub former_retention_end_ms: u64,
    /// The label keys of the triggers that businesses schedule here, which keep no history. Since feature level 6.
    pub business_label_keys: Vec<String>,
    /// Indexed by class.
    pub lane_marks: [LaneMarks; Class::COUNT],
}

/// The marks of a lane. [`crate::lane`] has a picture.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LaneMarks {
    /// Every trigger before this position has ended, and its row is deleted.
    pub floor: Position,
    /// Every trigger before this position is past its retention. Never after the floor.
    pub retention_floor: Position,
    /// The last position that may fire. `None` means that everything due has fired.
    pub released: Option<Position>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct TopicRow {
    #[prost(string, tag = "1")]
    namespace: String,
    #[prost(string, tag = "2")]
    name: String,
    #[prost(message, optional, tag = "3")]
    settings: Option<TopicSettings>,
    #[prost(uint64, tag = "4")]
    settings_version: u64,
    #[prost(bool, tag = "5")]
    empty_at_last_sweep: bool,
    #[prost(bool, tag = "6")]
    namespace_paused: bool,
    #[prost(message, optional, boxed, tag = "7")]
    share: Option<Box<Share>>,
    #[prost(bool, tag = "8")]
    deleted: bool,
    #[prost(message, repeated, tag = "9")]
    former_lease_durations: Vec<FormerLeaseDuration>,
    #[prost(message, optional, tag = "10")]
    history_gap: Option<HistoryGap>,
    #[prost(string, repeated, tag = "11")]
    business_label_keys: Vec<String>,
    #[prost(uint64, tag = "12")]
    former_retention_end_ms: u64,
}

/// The topics outside `bosingak.*` that the server schedules into.
const BUILT_IN_TOPICS: [&str; 12] = [
    ALERT_TOPIC,
    "gift.find",
    "gift.send",
    "notify.email",
    "notify.kakao",
    "notify.operator",
    "notify.push",
    "notify.sms",
    "payment.confirm",
    "payment.query",
    "payment.refund",
    "payment.refund-part",
];

/// Returns whether the server needs this topic itself. The limits on topics do not apply to it.
pub fn is_built_in_topic(topic: &str) -> bool {
    topic.starts_with("bosingak.") || BUILT_IN_TOPICS.contains(&topic)
}

/// Returns the settings of a topic that has not been configured.
pub fn default_topic_settings() -> TopicSettings {
    default_topic_settings_at(FEATURE_LEVEL)
}

/// Returns the retry policy of a topic that has not been configured.
pub fn default_retry_policy(feature_level: u32) -> RetryPolicy {
    let for_a_day = RetryPolicy {
        max_attempts: 36,
        initial_backoff_ms: 1_000,
        max_backoff_ms: 3_600_000,
        multiplier_percent: 200,
        // 20 % jitter.
        jitter_percent_plus_one: 21,
    };
    if ApplyRule::RetryForADay.applies_at(feature_level) {
        for_a_day
    } else {
        RetryPolicy { max_attempts: 5, max_backoff_ms: 60_000, ..for_a_day }
    }
}

/// Like [`default_topic_settings`], for apply, which must not depend on the build.
pub(crate) fn default_topic_settings_at(feature_level: u32) -> TopicSettings {
    TopicSettings {
        paused: false,
        lease_ms: 30_000,
        retry: Some(default_retry_policy(feature_level)),
        // The zeros mean that there is no limit on the rate or the concurrency.
        rate_milli_per_second: 0,
        concurrency_per_partition: 0,
        retention_ms: 7 * 86_400_000,
        rate_per_second_total: 0,
        concurrency_total: 0,
        pause: None,
        // 0 selects the server's default target, and an unlimited run time.
        lateness_target_ms: 0,
        max_run_ms: 0,
        pause_stamp: 0,
        history: HistoryLevel::Labels.into(),
        deadline_ms: 0,
        retry_origin: None,
    }
}

impl Topic {
    /// Returns whether it was ever configured, paused or resumed, and is not deleted. It is then kept even if it is
    /// empty.
    pub fn has_explicit_settings(&self) -> bool {
        !self.deleted && (self.settings_version > 0 || self.settings.pause_stamp > 0)
    }

    /// Returns whether the topic or its namespace is paused.
    pub fn is_paused(&self) -> bool {
        self.settings.paused || self.namespace_paused
    }

    /// If this is true, its triggers fire only up to the released marks of their lanes.
    pub fn is_paused_or_rate_limited(&self) -> bool {
        self.is_paused() || self.settings.rate_milli_per_second > 0
    }

    /// Returns its settings for the dispatcher, with `paused` set for any kind of pause.
    pub fn settings_with_effective_pause(&self) -> TopicSettings {
        TopicSettings { paused: self.is_paused(), ..self.settings.clone() }
    }

    /// Encodes the topic without its lanes, which have their own rows.
    pub fn encode(&self) -> Vec<u8> {
        let row = TopicRow {
            namespace: self.namespace.clone(),
            name: self.name.clone(),
            settings: Some(self.settings.clone()),
            settings_version: self.settings_version,
            empty_at_last_sweep: self.empty_at_last_sweep,
            deleted: self.deleted,
            namespace_paused: self.namespace_paused,
            share: self.share.clone(),
            former_lease_durations: self.former_lease_durations.0.clone(),
            history_gap: self.history_gap,
            former_retention_end_ms: self.former_retention_end_ms,
            business_label_keys: self.business_label_keys.clone(),
        };
        encode_message(&row)
    }

    /// Decodes a topic. Its lanes get the initial marks.
    pub fn decode(id: TopicId, value: &[u8]) -> Result<Self, StoreError> {
        let row: TopicRow = decode_message("topic", value)?;
        Ok(Topic {
            id,
            namespace: row.namespace,
            name: row.name,
            settings: row.settings.ok_or_else(|| corrupt_row_error("topic"))?,
            settings_version: row.settings_version,
            empty_at_last_sweep: row.empty_at_last_sweep,
            deleted: row.deleted,
            namespace_paused: row.namespace_paused,
            share: row.share,
            former_lease_durations: LeaseDurationHistory(row.former_lease_durations),
            history_gap: row.history_gap,
            former_retention_end_ms: row.former_retention_end_ms,
            business_label_keys: row.business_label_keys,
            lane_marks: Default::default(),
        })
    }

    pub fn lane(&self, class: Class) -> LaneId {
        LaneId::new(self.id, class)
    }
}

impl LaneMarks {
    /// Returns whether a row at this position has fired at this watermark.
    pub fn has_fired(&self, position: Position, watermark: Timestamp) -> bool {
        position.due <= injected_bugs::watermark_unless_bug_enabled(watermark)
            && self.released.is_none_or(|released| position <= released)
    }

    /// Returns the last position that can have fired at this watermark.
    pub fn fired_up_to(&self, watermark: Timestamp) -> Position {
        let due = Position::last_possible_at(injected_bugs::watermark_unless_bug_enabled(watermark));
        self.released.map_or(due, |released| released.min(due))
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut value = vec![FORMAT_VERSION];
        for position in [Some(self.floor), Some(self.retention_floor), self.released].into_iter().flatten() {
            value.extend_from_slice(&position.due.as_millis().to_be_bytes());
            value.extend_from_slice(&position.generation.number().to_be_bytes());
        }
        value
    }

    pub fn decode(value: &[u8]) -> Result<Self, StoreError> {
        let mut fields = FieldReader::new("lane", value)?;
        let floor = fields.position()?;
        let retention_floor = fields.position()?;
        let released = if fields.rest.is_empty() { None } else { Some(fields.position()?) };
        Ok(LaneMarks { floor, retention_floor, released })
    }
}

/// Encodes the value that is stored under a topic's name.
pub(crate) fn encode_topic_id(topic: TopicId) -> Vec<u8> {
    let mut value = vec![FORMAT_VERSION];
    value.extend_from_slice(&topic.0.to_be_bytes());
    value
}

/// Encodes the highest settings version of any deleted topic.
pub(crate) fn encode_highest_deleted_topic_version(version: u64) -> Vec<u8> {
    encode_u64(version)
}

pub(crate) fn decode_highest_deleted_topic_version(value: &[u8]) -> Result<u64, StoreError> {
    FieldReader::new("deleted version", value)?.u64()
}

pub(crate) fn decode_topic_id(value: &[u8]) -> Result<TopicId, StoreError> {
    let number = FieldReader::new("topic name", value)?.u32()?;
    // A topic's number has at most 28 bits.
    if number >= 1 << 28 {
        return Err(corrupt_row_error("topic name"));
    }
    Ok(TopicId(number))
}
