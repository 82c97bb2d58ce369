//! The fast path for common Schedule commands, which applies them directly from their encoded bytes.
//!
//! A simple, valid Schedule with a new id cannot be rejected, so it needs no savepoint, and its row is copied from the
//! command. Every other command takes the general path in `schedule.rs`. Both paths write the same rows and return the
//! same reply.

use prost::Message;
use prost::encoding::{WireType, decode_varint, encoded_len_varint};

use crate::command::{RetryPolicy, When};
use crate::keys::IdHash;
use crate::lane::{Class, LaneId, Position};
use crate::planted::{self, Bug};
use crate::record::{Trigger, begin_trigger, campaign};
use crate::reply::Reply;
use crate::state::trigger_state::scheduled_receipt;
use crate::upgrade::{LEVEL_0_2, LEVEL_0_4};

use crate::machine::campaigns::Count;
use crate::machine::{ApplyContext, check};

/// The difference between the encoded field keys: shard key, payload and labels are fields 4 to 6 of a command, and
/// fields 1 to 3 of a row.
const COMMAND_TO_ROW: u8 = 3 << 3;

/// A valid Schedule without a local time, late policy, condition or link, encoded exactly as prost encodes it.
pub(crate) struct Plain<'a> {
    pub hash: IdHash,
    namespace: &'a str,
    id: &'a str,
    topic: &'a str,
    /// The encoded shard key, payload and labels.
    content: &'a [u8],
    /// The value of the label `campaign`, or empty.
    campaign: &'a str,
    class: Class,
    retry: Option<RetryPolicy>,
    fingerprint: u64,
    traceparent: &'a str,
    when: When,
}

impl<'a> Plain<'a> {
    /// Parses an encoded [`Command`](crate::command::Command). Returns `None` if it needs the general path.
    pub fn parse(command: &'a [u8]) -> Option<Plain<'a>> {
        let mut outer = Fields(command);
        let mut fields = Fields(outer.bytes(1)?);
        let (namespace, id, topic) = (fields.text(1)?, fields.text(2)?, fields.text(3)?);
        let before = fields.0;
        let shard_key = fields.text(4).unwrap_or_default();
        let payload = fields.bytes(5).unwrap_or_default();
        let (mut labels, mut last_key, mut campaign) = (0, "", "");
        while let Some(label) = fields.bytes(6) {
            let mut label = Fields(label);
            let (key, value) = (label.text(1)?, label.text(2).unwrap_or_default());
            (label.0.is_empty() && key > last_key && check::is_label(key, value)).then_some(())?;
            (labels, last_key) = (labels + 1, key);
            if key == campaign::LABEL {
                campaign = value;
            }
        }
        let content = &before[..before.len() - fields.0.len()];
        let class = Class::first_attempt(fields.number(7).unwrap_or(0).try_into().ok()?)?;
        let retry = fields.bytes(8).map(RetryPolicy::decode).transpose().ok()?;
        let fingerprint = fields.fixed(10).unwrap_or(0);
        let traceparent = fields.text(14).unwrap_or_default();
        let when = fields.number(20).map(When::At).or_else(|| fields.number(21).map(When::After))?;
        let is_plain = outer.0.is_empty() && fields.0.is_empty() && !planted::is(Bug::UnstableOrder);
        let is_valid = check::names(namespace, id, topic).is_ok()
            && check::sizes(shard_key, payload.len(), labels).is_ok()
            && check::traceparent(traceparent).is_ok()
            && retry.is_none_or(|policy| check::retry(&policy, true).is_ok());
        (is_plain && is_valid).then(|| {
            let hash = IdHash::of(namespace, id);
            Plain { hash, namespace, id, topic, content, campaign, class, retry, fingerprint, traceparent, when }
        })
    }

    /// Returns the value of the trigger's row. `rest` has the fields that follow the labels.
    fn row(&self, rest: &Trigger) -> Vec<u8> {
        let mut row = begin_trigger(self.id, self.content.len() + rest.encoded_len());
        let mut at = row.len();
        row.extend_from_slice(self.content);
        while let Some(mut field) = row.get(at + 1..) {
            let length = decode_varint(&mut field).expect("it was parsed");
            row[at] -= COMMAND_TO_ROW;
            at += 1 + encoded_len_varint(length) + length as usize;
        }
        rest.encode_raw(&mut row);
        row
    }
}

impl ApplyContext<'_, '_> {
    /// Creates the trigger. Returns `None` and writes nothing if the id may be taken, the topic is new, or the due time
    /// is beyond the horizon.
    pub(crate) fn schedule_plain(&mut self, plain: &Plain<'_>) -> Option<Reply> {
        if !self.cache.ids.is_new(plain.hash) {
            return None;
        }
        let topic = self.topics.find(plain.namespace, plain.topic).filter(|topic| !topic.deleted)?;
        let lane = LaneId::new(topic.id, plain.class);
        let due = self.resolve(plain.when).ok()?;
        let position = Position { due: due.due, generation: self.generation() };
        let rest = Trigger {
            retry: plain.retry,
            requested_due_plus_one: due.requested_plus_one,
            created: self.now.as_millis(),
            traceparent: if self.level >= LEVEL_0_2 { plain.traceparent.to_owned() } else { String::new() },
            in_campaign: self.level >= LEVEL_0_4 && !plain.campaign.is_empty(),
            ..Trigger::default()
        };
        if rest.in_campaign {
            self.recount_in(lane.topic(), plain.campaign, None, Some(Count::Waiting));
        }
        self.insert_encoded(lane, position, plain.row(&rest));
        let record = self.new_id(lane, position, plain.fingerprint, None);
        self.put_id(plain.hash, &record);
        self.changed(plain.namespace, plain.id);
        Some(Reply::Scheduled { receipt: scheduled_receipt(position, &rest), replayed: false, local: None })
    }
}

/// The unparsed rest of a message. Each method consumes the next field only if it has the given number and is encoded
/// as prost encodes it.
struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    /// Returns the bytes after the field key, if the key matches.
    fn behind(&self, number: u8, wire_type: WireType) -> Option<&'a [u8]> {
        let key = number << 3 | wire_type as u8;
        if number < 16 { self.0.strip_prefix(&[key]) } else { self.0.strip_prefix(&[key, 1]) }
    }

    fn number(&mut self, number: u8) -> Option<u64> {
        let mut rest = self.behind(number, WireType::Varint)?;
        let value = decode_varint(&mut rest).ok()?;
        self.0 = rest;
        Some(value)
    }

    fn fixed(&mut self, number: u8) -> Option<u64> {
        let (value, rest) = self.behind(number, WireType::SixtyFourBit)?.split_first_chunk()?;
        self.0 = rest;
        Some(u64::from_le_bytes(*value))
    }

    /// Accepts only a non-empty field, because prost omits empty ones and a row must too.
    fn bytes(&mut self, number: u8) -> Option<&'a [u8]> {
        let field = self.behind(number, WireType::LengthDelimited)?;
        let mut rest = field;
        let length = decode_varint(&mut rest).ok()?;
        (length > 0 && field.len() - rest.len() == encoded_len_varint(length)).then_some(())?;
        let value;
        (value, self.0) = rest.split_at_checked(usize::try_from(length).ok()?)?;
        Some(value)
    }

    fn text(&mut self, number: u8) -> Option<&'a str> {
        let mut ahead = Fields(self.0);
        let text = std::str::from_utf8(ahead.bytes(number)?).ok()?;
        self.0 = ahead.0;
        Some(text)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::command::{Command, Kind, Label, Schedule};
    use crate::machine::domain::NoDomain;
    use crate::machine::{Applied, Framed, Halt, Machine};
    use crate::memory::MemoryStore;
    use crate::overlay::Overlay;
    use crate::store::Write;
    use crate::upgrade::{FEATURE_LEVEL, LEVEL_0_1};

    const NOW: u64 = 1_800_000_000_000;

    fn encoded(schedule: Schedule) -> Vec<u8> {
        Command { kind: Some(Kind::Schedule(schedule)) }.encode_to_vec()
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
            assert!(Plain::parse(&encoded(schedule.clone())).is_some(), "{schedule:?}");
        }
    }

    /// Generates mostly valid commands, with few ids and topics, and with each field on both sides of its limit.
    fn schedule() -> impl Strategy<Value = Schedule> {
        let change = (0..26u8, any::<u8>());
        (0..40u8, vec(change, 0..3)).prop_map(|(id, changes)| {
            let mut it = Schedule { id: format!("id-{id}"), ..full() };
            for (which, random) in changes {
                let over = usize::from(random % 2);
                match which {
                    0 => it.namespace = ["other", "Other"][over].into(),
                    1 => it.id = "i".repeat(128 + over),
                    2 => it.topic = ["push", "no push"][over].into(),
                    3 => it.shard_key = "k".repeat(128 + over),
                    4 => it.shard_key.clear(),
                    5 => it.payload = vec![random; (64 << 10) + over].into(),
                    6 => it.payload = vec![random; random.into()].into(),
                    7 => it.labels.clear(),
                    8 => it.labels.reverse(),
                    9 => it.labels = (0..16 + over).map(|key| label(&format!("{key:02}"), "v")).collect(),
                    10 => it.labels = vec![label(&"키".repeat(63 + over), &"v".repeat(255))],
                    11 => it.labels.push(label(["b", ""][over], "again")),
                    12 => it.priority = u32::from(random % 5),
                    13 => it.retry = [None, Some(RetryPolicy::default())][over],
                    14 => it.retry = Some(RetryPolicy { max_attempts: random.into(), ..RetryPolicy::default() }),
                    15 => it.skip_when_later_ms = 1_000,
                    16 => it.fingerprint = random.into(),
                    17 => it.if_exists = (random % 3).into(),
                    18 => it.traceparent = "t".repeat(55 + over),
                    19 => it.when = [None, Some(When::At(u64::MAX))][over],
                    20 => it.when = Some(When::At(NOW - 100 + u64::from(random))),
                    21 | 22 => it.labels.push(label("campaign", ["spring", "봄", ""][usize::from(random % 3)])),
                    _ => it.when = Some(When::After(u64::from(random) * 1_000)),
                }
            }
            it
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
    fn applied(entries: &[Vec<Vec<u8>>], level: u32, prefix: &[u8]) -> Vec<Result<(Applied, Vec<Write>), u64>> {
        let (mut machine, mut store, mut all) = (Machine::new(NoDomain), MemoryStore::default(), Vec::new());
        for (index, commands) in (1..).zip(entries) {
            let commands = commands.iter().map(|command| Bytes::from([prefix, command].concat())).collect();
            let entry = Framed { time: NOW + index, commands, level }.encode_to_vec();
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
