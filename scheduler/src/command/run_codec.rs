//! Packs many successes of one lane into one delta-coded CompleteRun command.
//!
//! The dispatcher encodes it, and apply decodes it. It has the position, executor, token and delivery time of each
//! success. The attempt is always 1.

use std::sync::Arc;

use bytes::Bytes;

use crate::lane::{Class, LaneId, Position};
use crate::time::Timestamp;

use super::{CompleteRun, FencingToken, delivery_times};

/// One success, before encoding.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Success {
    pub position: Position,
    pub executor: Arc<str>,
    /// The counter of the delivery's fencing token.
    pub token_counter: u64,
    pub delivered_at: Option<Timestamp>,
}

/// One success, after decoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DecodedSuccess<'a> {
    pub position: Position,
    pub executor: &'a str,
    /// Index of `executor` in [`CompleteRun::executors`].
    pub executor_index: usize,
    pub token: FencingToken,
    pub delivered_at: Option<Timestamp>,
}

/// The reason why a run is invalid. It indicates a bug in the leader, and the whole run is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MalformedRun {
    /// The number is not that of a first-attempt lane.
    #[error("lane: {0} is not a first-attempt lane")]
    Lane(u32),
    /// The length of a list does not match the number of positions.
    #[error("{field}: {found} given, {expected} expected")]
    Length { field: &'static str, found: u64, expected: u64 },
    /// The run has positions but no token.
    #[error("token: missing")]
    Token,
    /// The ids cannot be read, or there is not one for each position.
    #[error("ids: not one for each position")]
    Ids,
    /// The position at this index is not after the previous one.
    #[error("due_deltas, generation_deltas: position {0} is not after the one before")]
    OutOfOrder(usize),
}

/// Encodes successes of one lane whose deliveries were made in one term.
///
/// Panics unless the positions are strictly ascending.
pub fn encode<'a>(
    lane: LaneId,
    epoch: u64,
    term: u64,
    successes: impl ExactSizeIterator<Item = &'a Success>,
) -> CompleteRun {
    let count = successes.len();
    let mut run = CompleteRun {
        lane: lane.number(),
        due_deltas: Vec::with_capacity(count),
        generation_deltas: Vec::with_capacity(count),
        executors: Vec::new(),
        executor_counts: Vec::new(),
        first_fencing_token: None,
        token_counter_deltas: Vec::with_capacity(count.saturating_sub(1)),
        ids: Bytes::new(),
        business_commands: Vec::new(),
        delivery_times: Vec::new(),
    };
    let mut previous: Option<&Success> = None;
    for (index, success) in successes.enumerate() {
        delivery_times::append(&mut run.delivery_times, index, success.position.due, success.delivered_at);
        let last = previous.map_or(Position::MIN, |previous| previous.position);
        assert!(previous.is_none() || last < success.position, "{:?} after {last:?} in a run", success.position);
        run.due_deltas.push(success.position.due.saturating_since(last.due).as_millis());
        let delta = success.position.generation.number().wrapping_sub(last.generation.number());
        run.generation_deltas.push(delta as i64);
        match previous {
            Some(previous) => {
                run.token_counter_deltas.push(success.token_counter.wrapping_sub(previous.token_counter) as i64)
            }
            None => run.first_fencing_token = Some(FencingToken { epoch, term, counter: success.token_counter }),
        }
        // Each of `executor_counts` is the number of consecutive successes of the executor at the same index.
        match run.executor_counts.last_mut() {
            Some(count) if previous.is_some_and(|previous| previous.executor == success.executor) => *count += 1,
            _ => {
                run.executors.push(success.executor.to_string());
                run.executor_counts.push(1);
            }
        }
        previous = Some(success);
    }
    run
}

/// Encodes the ids of a run's positions.
///
/// Panics if an id has more than 255 bytes, which no row can hold.
pub fn encode_ids<'a>(ids: impl Iterator<Item = &'a str>) -> Bytes {
    let mut encoded = Vec::new();
    for id in ids {
        encoded.push(u8::try_from(id.len()).unwrap_or_else(|_| panic!("id of {} bytes", id.len())));
        encoded.extend_from_slice(id.as_bytes());
    }
    encoded.into()
}

/// Returns the trigger id of each position of a run. The list is empty below feature level 3, where runs have no ids.
pub fn decode_ids(run: &CompleteRun) -> Result<Vec<&str>, MalformedRun> {
    let mut ids = Vec::with_capacity(run.due_deltas.len());
    let mut rest = &run.ids[..];
    while let Some((&length, tail)) = rest.split_first() {
        let (id, tail) = tail.split_at_checked(length.into()).ok_or(MalformedRun::Ids)?;
        ids.push(std::str::from_utf8(id).map_err(|_| MalformedRun::Ids)?);
        rest = tail;
    }
    if ids.is_empty() || ids.len() == run.due_deltas.len() { Ok(ids) } else { Err(MalformedRun::Ids) }
}

/// Validates a whole run, and returns its items in order of position.
pub fn decode(run: &CompleteRun) -> Result<DecodedSuccesses<'_>, MalformedRun> {
    let lane = lane_of(run)?;
    let count = run.due_deltas.len();
    let lengths = [
        ("generation_deltas", run.generation_deltas.len() as u64, count as u64),
        ("counter_deltas", run.token_counter_deltas.len() as u64, count.saturating_sub(1) as u64),
        ("executor_counts", run.executor_counts.len() as u64, run.executors.len() as u64),
        ("executors", run.executor_counts.iter().map(|&n| u64::from(n)).sum(), count as u64),
    ];
    for (field, found, expected) in lengths {
        if found != expected {
            return Err(MalformedRun::Length { field, found, expected });
        }
    }
    let token = match run.first_fencing_token {
        Some(token) => token,
        None if count == 0 => FencingToken::default(),
        None => return Err(MalformedRun::Token),
    };
    let mut last = Position::MIN;
    for index in 0..count {
        let position = position_at(run, index, last)
            .filter(|&position| index == 0 || position > last)
            .ok_or(MalformedRun::OutOfOrder(index))?;
        last = position;
    }
    Ok(DecodedSuccesses {
        run,
        lane,
        index: 0,
        last: Position::MIN,
        token,
        next_executor_index: 0,
        executor_items_left: 0,
    })
}

fn lane_of(run: &CompleteRun) -> Result<LaneId, MalformedRun> {
    LaneId::from_number(run.lane)
        .filter(|lane| matches!(lane.class(), Class::High | Class::Normal | Class::Low))
        .ok_or(MalformedRun::Lane(run.lane))
}

/// Returns the position at `index` from the previous one, or `None` if the due time overflows.
fn position_at(run: &CompleteRun, index: usize, last: Position) -> Option<Position> {
    let due = last.due.as_millis().checked_add(run.due_deltas[index])?;
    let generation = last.generation.number().wrapping_add(run.generation_deltas[index] as u64);
    Some(Position::from_due_ms_and_generation(due, generation))
}

/// The items of a validated run, in order of position.
#[derive(Clone, Debug)]
pub struct DecodedSuccesses<'a> {
    run: &'a CompleteRun,
    lane: LaneId,
    index: usize,
    last: Position,
    token: FencingToken,
    /// The index of the previous item's executor, plus one.
    next_executor_index: usize,
    /// Number of remaining items of that executor.
    executor_items_left: u32,
}

impl DecodedSuccesses<'_> {
    pub fn lane(&self) -> LaneId {
        self.lane
    }
}

impl<'a> Iterator for DecodedSuccesses<'a> {
    type Item = DecodedSuccess<'a>;

    fn next(&mut self) -> Option<DecodedSuccess<'a>> {
        if self.index == self.run.due_deltas.len() {
            return None;
        }
        let position = position_at(self.run, self.index, self.last)?;
        if self.index > 0 {
            let delta = self.run.token_counter_deltas[self.index - 1];
            self.token.counter = self.token.counter.wrapping_add(delta as u64);
        }
        while self.executor_items_left == 0 {
            self.executor_items_left = *self.run.executor_counts.get(self.next_executor_index)?;
            self.next_executor_index += 1;
        }
        let delivered_at = delivery_times::get(&self.run.delivery_times, self.index, position.due);
        self.executor_items_left -= 1;
        self.index += 1;
        self.last = position;
        let executor_index = self.next_executor_index - 1;
        Some(DecodedSuccess {
            delivered_at,
            position,
            executor: &self.run.executors[executor_index],
            executor_index,
            token: self.token,
        })
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        let remaining = self.run.due_deltas.len() - self.index;
        (remaining, Some(remaining))
    }
}

impl ExactSizeIterator for DecodedSuccesses<'_> {}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::lane::{Generation, TopicId};

    fn lane() -> LaneId {
        LaneId::new(TopicId(3), Class::Normal)
    }

    fn success(due: u64, generation: u64, executor: &str, counter: u64) -> Success {
        let position = Position { due: Timestamp::from_millis(due), generation: Generation::from_number(generation) };
        let delivered_at =
            (!counter.is_multiple_of(3)).then(|| Timestamp::from_millis(due.saturating_add(counter % 100)));
        Success { position, executor: executor.into(), token_counter: counter, delivered_at }
    }

    proptest! {
        /// Fails if `encode` takes the due delta from zero instead of from the previous position.
        #[test]
        fn a_run_survives_a_round_trip(
            mut raw in prop::collection::vec((0..u64::MAX, 0..u64::MAX, 0..3u8, 0..u64::MAX), 0..50),
        ) {
            raw.sort_by_key(|r| (r.0, r.1));
            raw.dedup_by_key(|r| (r.0, r.1));
            let successes: Vec<_> = raw.iter().map(|r| success(r.0, r.1, ["a", "b", "c"][r.2 as usize], r.3)).collect();
            let run = encode(lane(), 7, 9, successes.iter());
            let items = decode(&run).unwrap();
            prop_assert_eq!(items.lane(), lane());
            prop_assert_eq!(items.len(), successes.len());
            let mut count = 0;
            for (item, success) in items.zip(&successes) {
                prop_assert_eq!(item.position, success.position);
                prop_assert_eq!(item.executor, &*success.executor);
                prop_assert_eq!(item.token, FencingToken { epoch: 7, term: 9, counter: success.token_counter });
                prop_assert_eq!(item.delivered_at, success.delivered_at);
                count += 1;
            }
            prop_assert_eq!(count, successes.len());
        }

        /// Fails if the sum of `executor_counts` is not checked. Iteration would end early.
        #[test]
        fn any_run_is_decoded_or_rejected(
            lane in any::<u32>(),
            due_deltas in prop::collection::vec(any::<u64>(), 0..4),
            generation_deltas in prop::collection::vec(any::<i64>(), 0..4),
            executor_counts in prop::collection::vec(any::<u32>().prop_map(|n| n % 4), 0..3),
            counter_deltas in prop::collection::vec(any::<i64>(), 0..4),
            token in any::<bool>(),
        ) {
            let executors = executor_counts.iter().map(u32::to_string).collect();
            let token = token.then(FencingToken::default);
            let run = CompleteRun {
                lane: lane % 8, due_deltas, generation_deltas, executors, executor_counts, first_fencing_token: token, token_counter_deltas: counter_deltas,
                ..CompleteRun::default()
            };
            if let Ok(items) = decode(&run) {
                let items: Vec<_> = items.collect();
                prop_assert_eq!(items.len(), run.due_deltas.len());
                prop_assert!(items.is_sorted_by(|a, b| a.position < b.position));
            }
        }
    }

    #[test]
    fn neighbours_scheduled_together_cost_few_bytes() {
        let successes: Vec<_> =
            (0..4_096).map(|n| success(1_771_000_000_000, (50_000 << 12) + n, "e-1", n + 1)).collect();
        let bytes = prost::Message::encoded_len(&encode(lane(), 1, 4, successes.iter()));
        assert!(bytes < 4_096 * 5, "{bytes} bytes for 4,096 successes");
    }

    #[test]
    fn a_run_has_no_ids_or_one_for_each_position() {
        let run = encode(lane(), 1, 1, [success(5, 5, "a", 1), success(5, 6, "a", 2)].iter());
        let with = |ids: Bytes| CompleteRun { ids, ..run.clone() };
        assert_eq!(decode_ids(&run), Ok(Vec::new()));
        assert_eq!(decode_ids(&with(encode_ids(["x", "yz"].into_iter()))), Ok(vec!["x", "yz"]));
        for broken in [&b"\x01x"[..], b"\x01x\x03yz", b"\x01x\x01\xff", b"\x01x\x01y\x01z"] {
            assert_eq!(decode_ids(&with(Bytes::from_static(broken))), Err(MalformedRun::Ids), "{broken:?}");
        }
    }

    #[test]
    fn a_lane_of_retries_is_rejected() {
        let mut run = encode(lane(), 1, 1, [success(5, 5, "a", 1)].iter());
        run.lane = LaneId::new(TopicId(3), Class::Retry).number();
        assert_eq!(decode(&run).unwrap_err(), MalformedRun::Lane(run.lane));
    }
}
