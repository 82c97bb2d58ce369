//! A set of triggers to schedule: their numbers, ids and payloads, and the oracle that tracks them.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use harness::record;
use parking_lot::Mutex;
use proto::v1;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use crate::executors::SharedOracle;
use crate::oracle::Oracle;

/// The size of the pool from which payloads are cut. It is random, so that payloads do not compress.
const POOL_BYTES: usize = 1 << 20;

/// A set of triggers with its own topic and ids.
#[derive(Debug)]
pub struct Load {
    pub oracle: SharedOracle,
    /// The topic, which is also the prefix of the ids.
    pub topic: String,
    pub is_labelled: bool,
    partitions: u32,
    payload_bytes: usize,
    pool: Bytes,
    dealer: Mutex<Dealer>,
}

#[derive(Debug, Default)]
struct Dealer {
    next: u64,
    waiting: Vec<VecDeque<u64>>,
}

impl Load {
    /// Creates a set whose topic starts with `topic`. The seed determines the payloads.
    #[must_use]
    pub fn new(topic: &str, seed: u64, partitions: u32, payload_bytes: usize) -> Self {
        let mut pool = vec![0; POOL_BYTES + payload_bytes];
        StdRng::seed_from_u64(seed).fill_bytes(&mut pool);
        // The time keeps the ids of different runs against one cluster distinct.
        let topic = format!("{topic}-{seed}-{:x}", harness::clock::now_ms());
        Self {
            oracle: Arc::new(Mutex::new(Oracle::new(&topic))),
            topic,
            is_labelled: false,
            partitions,
            payload_bytes,
            pool: pool.into(),
            dealer: Mutex::new(Dealer { next: 0, waiting: vec![VecDeque::new(); partitions as usize] }),
        }
    }

    /// Returns the next number, for any partition.
    pub fn any(&self) -> u64 {
        let mut dealer = self.dealer.lock();
        dealer.next += 1;
        dealer.next - 1
    }

    /// Returns the next `count` numbers whose ids belong to `partition`.
    pub fn of(&self, partition: u32, count: usize) -> Vec<u64> {
        let mut dealer = self.dealer.lock();
        let at = partition as usize % dealer.waiting.len();
        while dealer.waiting[at].len() < count {
            let number = dealer.next;
            dealer.next += 1;
            let place = harness::route::partition("default", &self.id(number), self.partitions) as usize;
            dealer.waiting[place].push_back(number);
        }
        dealer.waiting[at].drain(..count).collect()
    }

    /// Returns the lowest number that has not been handed out.
    pub fn first_unused(&self) -> u64 {
        let dealer = self.dealer.lock();
        dealer.waiting.iter().filter_map(|numbers| numbers.front().copied()).min().unwrap_or(dealer.next)
    }

    /// Returns the id of a trigger.
    #[must_use]
    pub fn id(&self, number: u64) -> String {
        format!("{}-{number}", self.topic)
    }

    /// Builds the request that schedules a trigger.
    #[must_use]
    pub fn request(&self, number: u64, due_ms: i64) -> v1::ScheduleRequest {
        let at = usize::try_from(number.wrapping_mul(7_919)).unwrap_or(0) % POOL_BYTES;
        v1::ScheduleRequest {
            payload: self.pool.slice(at..at + self.payload_bytes),
            labels: self.is_labelled.then(|| labels(number)).into_iter().flatten().collect(),
            ..record::request(self.id(number), &self.topic, due_ms)
        }
    }

    /// Registers triggers with the oracle before they are scheduled.
    pub fn ask(&self, numbers: &[u64], due_ms: impl Fn(u64) -> i64, burst: bool) {
        let mut oracle = self.oracle.lock();
        for number in numbers {
            oracle.ask(*number, due_ms(*number), burst);
        }
    }
}

fn labels(number: u64) -> [(String, String); 3] {
    let scattered = number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 24;
    [
        ("customer".into(), (number % 200_000).to_string()),
        ("order".into(), format!("{scattered:010x}")),
        ("kind".into(), "receipt".into()),
    ]
}

/// Returns a due time between one and two hours after `from_ms`. The number determines the offset.
#[must_use]
pub fn far(from_ms: i64, number: u64) -> i64 {
    let spread = number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
    from_ms + 3_600_000 + i64::try_from(spread % 3_600_000).unwrap_or(0)
}

/// Returns a due time in the year after `from_ms`. The number determines the offset.
#[must_use]
pub fn within_a_year(from_ms: i64, number: u64) -> i64 {
    let spread = number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 8;
    from_ms + i64::try_from(spread % (365 * 86_400_000)).unwrap_or(0)
}
