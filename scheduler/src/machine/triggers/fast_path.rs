//! The fast path for common Schedule commands, which applies them directly from their encoded bytes.
//!
//! A simple, valid Schedule with a new id cannot be rejected, so it needs no savepoint, and its row is copied from the
//! command. Every other command takes the general path in `schedule.rs`. Both paths write the same rows and return the
//! same reply.

use prost::Message;
use prost::encoding::{WireType, decode_varint, encoded_len_varint};

use crate::command::{RetryPolicy, When};
use crate::injected_bugs::{self, Bug};
use crate::keys::IdHash;
use crate::lane::{Class, LaneId, Position};
use crate::machine::campaigns::CampaignCounterKind;
use crate::machine::{ApplyContext, check};
use crate::record::{Trigger, campaign, encode_format_and_id};
use crate::reply::Reply;
use crate::state::trigger_state::scheduled_receipt;
use crate::upgrade::ApplyRule;

use super::schedule::{new_id_record, resolve_due};

/// The difference between the encoded field keys: shard key, payload and labels are fields 4 to 6 of a command, and
/// fields 1 to 3 of a row.
const FIELD_KEY_SHIFT: u8 = 3 << 3;

/// A valid Schedule, encoded exactly as prost encodes it. It has no local time, no lateness limit, no links, and no
/// condition on an existing trigger with its id.
pub(crate) struct SimpleSchedule<'a> {
    pub id_hash: IdHash,
    namespace: &'a str,
    id: &'a str,
    topic: &'a str,
    /// The encoded shard key, payload and labels.
    content: &'a [u8],
    has_labels: bool,
    /// The value of the label `campaign`, or empty.
    campaign: &'a str,
    class: Class,
    retry: Option<RetryPolicy>,
    /// The hash of the request's content, by which a duplicate request is recognized.
    fingerprint: u64,
    traceparent: &'a str,
    when: When,
}

impl<'a> SimpleSchedule<'a> {
    /// Parses an encoded [`Command`](crate::command::Command). Returns `None` if it needs the general path.
    pub fn parse(command: &'a [u8]) -> Option<SimpleSchedule<'a>> {
        // The numbers are the field tags of `Command`, `Schedule` and `Label`.
        let mut outer = FieldParser(command);
        let mut fields = FieldParser(outer.bytes(1)?);
        let namespace = fields.text(1)?;
        let id = fields.text(2)?;
        let topic = fields.text(3)?;
        let content_start = fields.0;
        let shard_key = fields.text(4).unwrap_or_default();
        let payload = fields.bytes(5).unwrap_or_default();
        let mut label_count = 0;
        let mut last_key = "";
        let mut campaign = "";
        while let Some(label) = fields.bytes(6) {
            let mut label = FieldParser(label);
            let key = label.text(1)?;
            let value = label.text(2).unwrap_or_default();
            (label.0.is_empty() && key > last_key && check::is_valid_label(key, value)).then_some(())?;
            label_count += 1;
            last_key = key;
            if key == campaign::LABEL {
                campaign = value;
            }
        }
        let content = &content_start[..content_start.len() - fields.0.len()];
        let class = Class::from_priority(fields.varint(7).unwrap_or(0).try_into().ok()?)?;
        let retry = fields.bytes(8).map(RetryPolicy::decode).transpose().ok()?;
        let fingerprint = fields.fixed64(10).unwrap_or(0);
        let traceparent = fields.text(14).unwrap_or_default();
        let when = fields.varint(20).map(When::At).or_else(|| fields.varint(21).map(When::After))?;
        let is_simple = outer.0.is_empty() && fields.0.is_empty() && !injected_bugs::is_enabled(Bug::UnstableOrder);
        let is_valid = check::namespace_id_and_topic(namespace, id, topic).is_ok()
            && check::sizes(shard_key, payload.len(), label_count).is_ok()
            && check::traceparent(traceparent).is_ok()
            // `true`: a field may be 0, to inherit the topic's value.
            && retry.is_none_or(|policy| check::retry_policy(&policy, true).is_ok());
        (is_simple && is_valid).then(|| {
            let hash = IdHash::of(namespace, id);
            SimpleSchedule {
                id_hash: hash,
                namespace,
                id,
                topic,
                content,
                has_labels: label_count > 0,
                campaign,
                class,
                retry,
                fingerprint,
                traceparent,
                when,
            }
        })
    }

    /// Returns the value of the trigger's row. `other_fields` has the fields that follow the labels.
    fn encode_row(&self, other_fields: &Trigger) -> Vec<u8> {
        let mut row = encode_format_and_id(self.id, self.content.len() + other_fields.encoded_len());
        let mut offset = row.len();
        row.extend_from_slice(self.content);
        // Renumber the copied fields. Each has a key of one byte, a length and its content.
        while let Some(mut field) = row.get(offset + 1..) {
            let length = decode_varint(&mut field).expect("it was parsed");
            row[offset] -= FIELD_KEY_SHIFT;
            offset += 1 + encoded_len_varint(length) + length as usize;
        }
        other_fields.encode_raw(&mut row);
        row
    }
}

impl ApplyContext<'_, '_> {
    /// Creates the trigger. Returns `None` and writes nothing if the id may be taken, the topic is new, or the due time
    /// is too far in the future.
    pub(crate) fn try_schedule_fast(&mut self, schedule: &SimpleSchedule<'_>) -> Option<Reply> {
        if !self.partition.cache.used_id_filter.is_certainly_unused(schedule.id_hash) {
            return None;
        }
        let topic = self.partition.topics.find(schedule.namespace, schedule.topic).filter(|topic| !topic.deleted)?;
        let lane = LaneId::new(topic.id, schedule.class);
        let due = resolve_due(self.partition.now, schedule.when).ok()?;
        let position = Position { due: due.time, generation: self.partition.command_generation() };
        let other_fields = Trigger {
            retry: schedule.retry,
            // This is 0 unless the requested time was in the past.
            requested_due_plus_one: due.requested_due_plus_one,
            created_ms: self.partition.now.as_millis(),
            traceparent: if self.partition.has(ApplyRule::Traceparent) {
                schedule.traceparent.to_owned()
            } else {
                String::new()
            },
            is_counted_in_campaign: self.partition.has(ApplyRule::CountCampaigns) && !schedule.campaign.is_empty(),
            ..Trigger::default()
        };
        if other_fields.is_counted_in_campaign {
            // The trigger is new, so there is no previous count to decrease (`None`).
            self.campaign_changes.move_between_counts_by_name(
                self.partition.cache,
                lane.topic(),
                schedule.campaign,
                None,
                Some(CampaignCounterKind::Waiting),
            );
        }
        self.partition.insert_encoded_trigger_row(lane, position, schedule.encode_row(&other_fields));
        // The record maps the id to the trigger's row. `None`: the trigger has no local time.
        let mut record = new_id_record(self.partition.now, lane, position, schedule.fingerprint, None);
        record.extras.has_no_labels_or_failures = self.partition.has(ApplyRule::KeepHistory) && !schedule.has_labels;
        self.partition.put_id_record(schedule.id_hash, &record);
        self.partition.notify_trigger_watchers(lane, schedule.id);
        Some(Reply::Scheduled {
            receipt: scheduled_receipt(position, &other_fields),
            replayed: false,
            local_time: None,
        })
    }
}

/// The unparsed rest of a message. Each method consumes the next field only if it has the given number and is encoded
/// as prost encodes it.
struct FieldParser<'a>(&'a [u8]);

impl<'a> FieldParser<'a> {
    /// Returns the bytes after the field key, if the key matches.
    fn after_key(&self, tag: u8, wire_type: WireType) -> Option<&'a [u8]> {
        let key = tag << 3 | wire_type as u8;
        // From tag 16 on, the key is a varint of two bytes. The second byte is 1 for all tags below 32.
        if tag < 16 { self.0.strip_prefix(&[key]) } else { self.0.strip_prefix(&[key, 1]) }
    }

    fn varint(&mut self, tag: u8) -> Option<u64> {
        let mut rest = self.after_key(tag, WireType::Varint)?;
        let value = decode_varint(&mut rest).ok()?;
        self.0 = rest;
        Some(value)
    }

    fn fixed64(&mut self, tag: u8) -> Option<u64> {
        let (value, rest) = self.after_key(tag, WireType::SixtyFourBit)?.split_first_chunk()?;
        self.0 = rest;
        Some(u64::from_le_bytes(*value))
    }

    /// Accepts only a non-empty field, because prost omits empty ones and a row must too.
    fn bytes(&mut self, tag: u8) -> Option<&'a [u8]> {
        let field = self.after_key(tag, WireType::LengthDelimited)?;
        let mut rest = field;
        let length = decode_varint(&mut rest).ok()?;
        (length > 0 && field.len() - rest.len() == encoded_len_varint(length)).then_some(())?;
        let value;
        (value, self.0) = rest.split_at_checked(usize::try_from(length).ok()?)?;
        Some(value)
    }

    fn text(&mut self, tag: u8) -> Option<&'a str> {
        let mut lookahead = FieldParser(self.0);
        let text = std::str::from_utf8(lookahead.bytes(tag)?).ok()?;
        self.0 = lookahead.0;
        Some(text)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::command::{Command, CommandKind, Label, Schedule};
    use crate::machine::domain::NoDomain;
    use crate::machine::{ApplyOutput, Halt, Machine, RawEntry};
    use crate::memory::MemoryStore;
    use crate::overlay::Overlay;
    use crate::store::Write;
    use crate::upgrade::{FEATURE_LEVEL, LEVEL_0_1};

    const NOW: u64 = 1_800_000_000_000;

    fn encoded(schedule: Schedule) -> Vec<u8> {
        Command { kind: Some(CommandKind::Schedule(schedule)) }.encode_to_vec()
    }

    fn label(key: &str, value: &str) -> Label {
        Label { key: key.into(), value: value.into() }
    }

    fn full() -> Schedule {
        Schedule {
            namespace: "shop".into(),
            id: "a".into(),
            topic: "mail".into(),
            when: Some(When::After(0)),
            shard_key: "민지".into(),
            payload: vec![7; 200].into(),
            labels: vec![label("a", ""), label("b", "c")],
            priority: 2,
            retry: Some(RetryPolicy { max_attempts: 3, ..RetryPolicy::default() }),
            fingerprint: 9,
            traceparent: "00-ab".into(),
            ..Schedule::default()
        }
    }

    /// Fails if the fast path is never taken. The property test below would then compare the general path with itself.
    #[test]
    fn common_schedules_are_plain() {
        let Schedule { namespace, id, topic, .. } = full();
        let least = Schedule { namespace, id, topic, when: Some(When::At(NOW)), ..Schedule::default() };
        for schedule in [least, full()] {
            assert!(SimpleSchedule::parse(&encoded(schedule.clone())).is_some(), "{schedule:?}");
        }
    }

    /// Generates mostly valid commands, with few ids and topics, and with each field on both sides of its limit.
    fn schedule() -> impl Strategy<Value = Schedule> {
        let change = (0..26u8, any::<u8>());
        (0..40u8, vec(change, 0..3)).prop_map(|(id, changes)| {
            let mut command = Schedule { id: format!("id-{id}"), ..full() };
            for (which, random) in changes {
                let over = usize::from(random % 2);
                match which {
                    0 => command.namespace = ["other", "Other"][over].into(),
                    1 => command.id = "i".repeat(128 + over),
                    2 => command.topic = ["push", "no push"][over].into(),
                    3 => command.shard_key = "k".repeat(128 + over),
                    4 => command.shard_key.clear(),
                    5 => command.payload = vec![random; (64 << 10) + over].into(),
                    6 => command.payload = vec![random; random.into()].into(),
                    7 => command.labels.clear(),
                    8 => command.labels.reverse(),
                    9 => command.labels = (0..16 + over).map(|key| label(&format!("{key:02}"), "v")).collect(),
                    10 => command.labels = vec![label(&"키".repeat(63 + over), &"v".repeat(255))],
                    11 => command.labels.push(label(["b", ""][over], "again")),
                    12 => command.priority = u32::from(random % 5),
                    13 => command.retry = [None, Some(RetryPolicy::default())][over],
                    14 => command.retry = Some(RetryPolicy { max_attempts: random.into(), ..RetryPolicy::default() }),
                    15 => command.dead_letter_lateness_ms = 1_000,
                    16 => command.fingerprint = random.into(),
                    17 => command.if_exists = (random % 3).into(),
                    18 => command.traceparent = "t".repeat(55 + over),
                    19 => command.when = [None, Some(When::At(u64::MAX))][over],
                    20 => command.when = Some(When::At(NOW - 100 + u64::from(random))),
                    21 | 22 => command.labels.push(label("campaign", ["spring", "봄", ""][usize::from(random % 3)])),
                    _ => command.when = Some(When::After(u64::from(random) * 1_000)),
                }
            }
            command
        })
    }

    /// Generates encoded commands. One in sixteen has a corrupted byte.
    fn command() -> impl Strategy<Value = Vec<u8>> {
        (schedule(), 0..16u8, any::<prop::sample::Index>(), any::<u8>()).prop_map(|(schedule, random, at, byte)| {
            let mut bytes = encoded(schedule);
            if random == 0 {
                let at = at.index(bytes.len());
                bytes[at] = byte;
            }
            bytes
        })
    }

    /// Returns the result of each entry, up to the first that halts. `prefix` is prepended to every command.
    fn applied(entries: &[Vec<Vec<u8>>], level: u32, prefix: &[u8]) -> Vec<Result<(ApplyOutput, Vec<Write>), u64>> {
        let mut machine = Machine::new(NoDomain);
        let mut store = MemoryStore::default();
        let mut all = Vec::new();
        for (index, commands) in (1..).zip(entries) {
            let commands = commands.iter().map(|command| Bytes::from([prefix, command].concat())).collect();
            let entry = RawEntry { time: NOW + index, commands, feature_level: level }.encode_to_vec();
            let mut overlay = Overlay::new(&store);
            match machine.apply(index, entry.into(), &mut overlay) {
                Ok(applied) => {
                    let writes = overlay.into_writes();
                    store.write(writes.clone());
                    all.push(Ok((applied, writes)));
                }
                Err(Halt { index, .. }) => {
                    all.push(Err(index));
                    break;
                }
            }
        }
        all
    }

    proptest! {
        #[test]
        fn both_paths_write_the_same_rows_and_give_the_same_replies(
            entries in vec(vec(command(), 1..8), 1..4),
            level in LEVEL_0_1..=FEATURE_LEVEL,
        ) {
            // An unknown field 99 forces the general path, where prost skips it.
            let general = applied(&entries, level, &[0x98, 0x06, 0]);
            prop_assert_eq!(applied(&entries, level, &[]), general);
        }
    }
}
