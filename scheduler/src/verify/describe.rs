//! Texts for the report of `verify`: descriptions of stored keys, and the consequences of problems.

use std::fmt::Write;

use crate::keys;
use crate::lane::{Class, LaneId, Position};
use crate::record::Topic;

pub const IMPACT_REPLICA_HALTS: &str = "a replica halts when it reads this row";
pub const IMPACT_ROW_UNREACHABLE: &str =
    "nothing refers to this row: it wastes space, and shows that rows were lost or come from another version";
pub const IMPACT_REPLICA_DIVERGES: &str = "this replica may reply or decide differently from the others";
pub const IMPACT_TRIGGER_LOST: &str = "a trigger is lost on this replica: as leader, the replica would not deliver it";
pub const IMPACT_TRIGGER_ORPHANED: &str =
    "as leader, this replica would deliver a trigger that cannot be found by its id";
pub const IMPACT_COUNTS_WRONG: &str =
    "the topic's forecast and counts are wrong; the only effect on delivery is a recount";
pub const IMPACT_CAMPAIGN_WRONG: &str =
    "a campaign's progress is wrong, or is not deleted on time; delivery is not affected";
pub const IMPACT_STAYS_BLOCKED: &str = "a trigger may stay blocked forever on this replica";
pub const IMPACT_FIRES_EARLY: &str = "a trigger may fire on this replica before its links allow it";
pub const IMPACT_OUTLIVES_PARENT: &str = "a trigger may run on this replica although its parent was stopped";
pub const IMPACT_LISTS_WRONG: &str = "an ended trigger may be missing from lists, be listed twice, or never be deleted";

/// Describes the row that has this key. `topics` is indexed by topic number, with `None` for an unreadable topic.
///
/// The first byte of a key is the tag of its table. The lengths below are those of well-formed keys, with the tag.
pub fn row(key: &[u8], topics: &[Option<Topic>]) -> String {
    let lane_and_position = || match (keys::lane_of(key), keys::position_of(key)) {
        (Some(lane), Some(position)) => format!(" of {}, {}", self::lane(lane, topics), self::position(position)),
        _ => " with a malformed key".to_owned(),
    };
    let lane = || match keys::lane_of(key).filter(|_| key.len() == 5) {
        Some(lane) => format!(" of {}", self::lane(lane, topics)),
        None => " with a malformed key".to_owned(),
    };
    match key.first() {
        Some(&keys::META) => "the record about the partition".to_owned(),
        Some(&keys::TOPIC_ID_BY_NAME) => {
            let text = String::from_utf8_lossy(&key[1..]).replace('\0', "/");
            format!("number of the topic {text:?}")
        }
        Some(&keys::TOPIC) => match parse_topic_number(key) {
            Some(number) => format!("settings of {}", topic(number, topics)),
            None => "settings of a topic with a malformed key".to_owned(),
        },
        Some(&keys::LANE_MARKS) => format!("marks{}", lane()),
        Some(&keys::TRIGGER) => format!("trigger{}", lane_and_position()),
        Some(&keys::ID) => format!("id with the hash {}", hex(&key[1..])),
        Some(&keys::RUN) => match (keys::lane_of(key), keys::decode_run_key(key)) {
            (Some(lane), Some((due, scheduling, completing))) => {
                let lane = self::lane(lane, topics);
                format!("run of {lane}, due {due}, scheduled by entry {scheduling}, completed by entry {completing}")
            }
            _ => "run with a malformed key".to_owned(),
        },
        Some(&keys::FIRE_RECORD) => match keys::fire_record_time(key).filter(|_| key.len() == 9) {
            Some(time) => format!("fire record for {time}"),
            None => "fire record with a malformed key".to_owned(),
        },
        // The range of triggers that one entry allowed to fire in a paused or rate-limited lane.
        Some(&keys::RELEASED_RANGE) => format!("release{}", lane_and_position()),
        Some(&keys::DUE_PER_MINUTE_COUNT) => match keys::minute_counter_fields(key).filter(|_| key.len() == 13) {
            Some((minute, lane)) => format!("count of {} in the minute from {minute}", self::lane(lane, topics)),
            None => "count of a minute with a malformed key".to_owned(),
        },
        Some(&keys::UNFINISHED_COUNT) => format!("counter of waiting triggers{}", lane()),
        Some(&keys::NAMESPACE_SETTINGS) => format!("settings of namespace {:?}", String::from_utf8_lossy(&key[1..])),
        Some(&keys::DELETED_TOPIC_VERSION) => "highest version of a deleted topic".to_owned(),
        Some(&keys::ERASURE) => "time of an erasure".to_owned(),
        Some(&keys::COMPLETION_COUNT) => format!("counter of completions{}", lane()),
        Some(&keys::EXPIRED_COUNT) => format!("counter of triggers past their deadlines{}", lane()),
        Some(&keys::ENDED_TRIGGER_EXPIRY) => match keys::decode_expiry_key(key).filter(|_| key.len() == 25) {
            Some((until, hash)) => format!("expiry of the id with the hash {}, visible until {until}", hex(&hash.0)),
            None => "expiry of an id with a malformed key".to_owned(),
        },
        // An index of the triggers that ended outside a run, for lists.
        Some(&keys::INDIVIDUALLY_ENDED_INDEX) => format!("history{}", lane_and_position()),
        Some(&keys::HISTORY_BLOCK) => format!("history block{}", lane_and_position()),
        Some(&keys::HISTORY_BLOCK_EXPIRY) => format!("expiry {} of a history block", hex(&key[1..])),
        Some(&keys::LINKED_COUNT) => match parse_topic_number(key) {
            Some(number) => format!("counter of triggers with links of {}", topic(number, topics)),
            None => "counter of triggers with links with a malformed key".to_owned(),
        },
        Some(&keys::PARENT_ROW) => format!("counts of the parent with the hash {}", hex(&key[1..])),
        Some(&keys::PENDING_CHILD) => format!("place {} among the children of a parent", hex(&key[1..])),
        Some(&keys::CONCURRENCY_KEY) => format!("concurrency key with the hash {}", hex(&key[1..])),
        Some(&keys::CONCURRENCY_QUEUE) => format!("place {} in the queue of a concurrency key", hex(&key[1..])),
        Some(&keys::FOLLOW_UP) => format!("follow-up 0x{}", hex(&key[1..])),
        Some(&keys::CAMPAIGN) => format!("counts of {}", campaign(key)),
        // The campaign's own key follows the tag and a timestamp of 8 bytes.
        Some(&keys::CAMPAIGN_EXPIRY) => format!("expiry of {}", campaign(key.get(9..).unwrap_or_default())),
        Some(&keys::UNFINISHED_CAMPAIGN_TRIGGERS_COUNT) => match parse_topic_number(key) {
            Some(number) => format!("counter of triggers in campaigns of {}", topic(number, topics)),
            None => "counter of triggers in campaigns with a malformed key".to_owned(),
        },
        Some(tag) => format!("row with the tag {tag:#04x}"),
        None => "row with an empty key".to_owned(),
    }
}

/// Returns the number in a topic's key. A valid number has at most 28 bits, so that it fits into a lane's id.
pub fn parse_topic_number(key: &[u8]) -> Option<u32> {
    let number = u32::from_be_bytes(key.get(1..)?.try_into().ok()?);
    (number < 1 << 28).then_some(number)
}

/// Describes a lane.
pub fn lane(lane: LaneId, topics: &[Option<Topic>]) -> String {
    let class = match lane.class() {
        Class::High => "high",
        Class::Normal => "normal",
        Class::Low => "low",
        Class::Retry => "retries",
        Class::HighRetry => "retries of high priority",
        Class::LowRetry => "retries of low priority",
        Class::Dead => "dead letters",
        Class::Blocked => "blocked",
    };
    format!("{}, {class}", topic(lane.topic().0, topics))
}

fn topic(number: u32, topics: &[Option<Topic>]) -> String {
    match topics.get(number as usize) {
        Some(Some(topic)) => format!("{}/{}", topic.namespace, topic.name),
        _ => format!("topic number {number}"),
    }
}

fn campaign(key: &[u8]) -> String {
    match keys::campaign_fields(key) {
        Some([namespace, topic, name]) => format!("the campaign {name:?} of {namespace}/{topic}"),
        None => "a campaign with a malformed key".to_owned(),
    }
}

/// Describes a position.
pub fn position(position: Position) -> String {
    let Position { due, generation } = position;
    let index = generation.log_index();
    let command_index = generation.place_in_entry();
    format!("due {due}, generation {} (entry {index}, place {command_index})", generation.number())
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        // Writing to a String cannot fail.
        let _ = write!(text, "{byte:02x}");
        text
    })
}
