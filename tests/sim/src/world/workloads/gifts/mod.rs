//! The gift workload, which runs beside the triggers in every eighth seed. [`callers`] reserve, change, cancel, accept,
//! transfer, resend, refund and redeem gifts, executors run the gift jobs, and [`checks`] checks the result.
//!
//! - Real: the business domains, composed with the state machine as in the server.
//! - Reimplemented in a smaller form: the server's generation of links and codes, the node's session for internal
//!   triggers, and the rules of `commerce/handlers/src` ([`executors`], [`sending`], [`paying`]).
//! - Simulated: the payment provider and three classes of message provider ([`provider`]). A request may be lost before
//!   or after it takes effect, or may arrive after the executor has timed out. Each seed selects the
//!   providers that the [`shop`] has.
//!
//! Most gifts are due at a simulated midnight. Twice in a run, all machines are suspended until just before one. At the
//! end, they are suspended repeatedly until the next gift trigger is due.

pub mod callers;
pub mod checks;
pub mod domain;
pub mod executors;
pub mod paying;
pub mod provider;
pub mod sending;
pub mod shop;
pub mod stranded;
pub mod upkeep;

use std::collections::BTreeMap;

use bytes::Bytes;
use checkers::gifts::history;
use checkers::history::Key;
use commerce_rules::gift::{GiftSecrets, HashedAndEncryptedSecret, Reserve};
use commerce_rules::{Command, triggers};
use prost::Message as _;
use scheduler::read::{self, ListQuery};
use scheduler::reply::TriggerStatus as Standing;

use self::provider::Provider;
use crate::events::{MS, Micros, SECOND};
use crate::rng::Rng;
use crate::swarm::{FaultKind, NODES, Swarm};
use crate::world::nemesis::Relief;
use crate::world::workloads::sales;
use crate::world::{Event, World, steps};

/// The namespace of all gifts and sales.
pub const NAMESPACE: &str = "default";
/// The topic for the events of gifts.
pub const EVENT_TOPIC: &str = "gift-events";
/// The topics of gifts and sales that executors serve.
pub const TOPICS: [&str; 14] = [
    "payment.confirm",
    "payment.query",
    "payment.refund",
    "gift.send",
    "gift.find",
    "notify.kakao",
    "notify.sms",
    "notify.email",
    "notify.push",
    "notify.operator",
    "payment.refund-part",
    sales::APPROVAL_TOPIC,
    EVENT_TOPIC,
    // A leader runs these steps itself. With one partition, an executor runs them instead, over the faulty network.
    "bosingak.remote",
];
/// The time from the start of a run to the first midnight, and from the first to the second, in milliseconds.
pub const MIDNIGHT_MS: u64 = 2 * 3_600_000;

/// The state of the gift workload.
#[derive(Debug)]
pub struct Gifts {
    /// A separate random number generator.
    pub rng: Rng,
    /// The true time at the start of the run, in milliseconds.
    pub began_ms: u64,
    /// The ids that callers tried to reserve, in order.
    pub known: Vec<String>,
    /// The reservation of each id, for retries.
    pub reservations: BTreeMap<String, Reserve>,
    /// The ids of gifts that were cancelled while their payment was pending.
    pub cancelled_unpaid: Vec<String>,
    /// The codes that holders were shown, as (gift id, code).
    pub codes: Vec<(String, Bytes)>,
    /// The payment and message providers.
    pub provider: Provider,
    /// The recorded calls.
    pub calls: Vec<history::Call>,
    /// The names of the events that executors handled, by gift and version.
    pub events: BTreeMap<(String, u64), String>,
    /// The gifts that a leader has tried to prepare, as it read them. They may have changed since.
    pub prepared: BTreeMap<String, commerce_rules::gift::Gift>,
}

impl Gifts {
    /// Returns the gift workload of a seed, or `None` if it has none.
    #[must_use]
    pub fn of(seed: u64, began_ms: u64) -> Option<Box<Gifts>> {
        // Use a separate generator, so that this workload does not change the runs of other seeds.
        has_gifts(seed).then(|| {
            let mut rng = Rng::new(seed ^ 0x0067_6966_7473);
            let provider = Provider::new(&mut rng, shop::Shop::of(seed));
            Box::new(Gifts {
                rng,
                began_ms,
                known: Vec::new(),
                reservations: BTreeMap::new(),
                cancelled_unpaid: Vec::new(),
                codes: Vec::new(),
                provider,
                calls: Vec::new(),
                events: BTreeMap::new(),
                prepared: BTreeMap::new(),
            })
        })
    }

    /// Generates a new link and a new code.
    pub fn draw(&mut self) -> GiftSecrets {
        let mut secret = || HashedAndEncryptedSecret {
            hash: Bytes::copy_from_slice(&self.rng.draw().to_be_bytes()),
            ciphertext: Bytes::from_static(b"sealed"),
        };
        GiftSecrets { link: Some(secret()), code: Some(secret()) }
    }
}

/// Returns whether a seed has providers and their executors, either for gifts or for sales.
#[must_use]
pub fn has_gifts(seed: u64) -> bool {
    seed.is_multiple_of(8) || sales::has_sale(seed)
}

/// Returns the topics of gifts and sales that the executors of a seed serve.
#[must_use]
pub fn topics(seed: u64) -> &'static [&'static str] {
    match (has_gifts(seed), steps::has_several(seed)) {
        (false, _) => &[],
        (true, false) => &TOPICS,
        (true, true) => &TOPICS[..TOPICS.len() - 1],
    }
}

/// Disables the `Sleep` fault in a run with gifts, where machines are suspended only until the midnights.
pub fn adapt(seed: u64, swarm: &mut Swarm) {
    if has_gifts(seed) && swarm.callers > 0 {
        swarm.faults.retain(|(kind, _)| *kind != FaultKind::Sleep);
        if swarm.faults.is_empty() {
            swarm.fault_every = None;
        }
    }
}

/// Returns the digest by which the history identifies a link or a code.
#[must_use]
pub fn digest(hash: &[u8]) -> u64 {
    hash.first_chunk::<8>().map_or(0, |bytes| u64::from_be_bytes(*bytes))
}

/// Returns the key of a gift in the history.
#[must_use]
pub fn key(id: &str) -> Key {
    Key::new(NAMESPACE, id)
}

/// Encodes a domain command.
#[must_use]
pub fn encoded(kind: commerce_rules::CommandKind) -> Bytes {
    Command { kind: Some(kind) }.encode_to_vec().into()
}

impl World {
    /// Schedules the two midnights and, in half of the runs, a provider outage.
    pub fn plan_gifts(&mut self) {
        let Some(gifts) = &mut self.gifts else { return };
        let (first, second) = (gifts.rng.between(10, 14) * SECOND, gifts.rng.between(19, 23) * SECOND);
        let (out, back) = (gifts.rng.between(2, 20) * SECOND, gifts.rng.between(1, 6) * SECOND);
        if gifts.rng.coin() {
            gifts.provider.down = Some((out, out + back));
        }
        let begin = gifts.began_ms;
        self.queue.at(SECOND, Event::Relief(Relief::TendGifts));
        for (at, count) in [(first, 1), (second, 2)] {
            self.queue.at(at, Event::Relief(Relief::SleepUntil(begin + count * MIDNIGHT_MS - 300)));
        }
    }

    /// Suspends all machines until `moment_ms`. Provider requests that are in flight arrive first.
    pub fn sleep_until(&mut self, moment_ms: u64) {
        let now = self.true_ms();
        if moment_ms <= now {
            return;
        }
        self.arrive_all();
        self.epoch += (moment_ms - now) * MS;
        self.coverage.midnights += 1;
    }

    /// Suspends all machines until the next gift trigger is nearly due. Returns false if there is none.
    pub fn sleep_until_next_gift(&mut self) -> bool {
        let next = self.next_of_gifts();
        if let Some(due) = next.filter(|due| *due > self.true_ms() + 1_000) {
            self.sleep_until(due - 200);
        }
        next.is_some()
    }

    /// Returns the due time of the next gift trigger in the leader's rows, in milliseconds, or `None` if there is none.
    /// A trigger that has already fired counts as 0, and so does a gift that waits to be settled.
    fn next_of_gifts(&self) -> Option<u64> {
        let Some(leader) = (0..NODES).find(|&node| self.nodes[node].office.is_some()) else {
            return Some(0);
        };
        if commerce_rules::gift::prepared::list_unsettled(&self.nodes[leader].store, 0, 1) != Ok(Vec::new()) {
            return Some(0);
        }
        let query = ListQuery {
            namespace: NAMESPACE.to_owned(),
            topic: None,
            states: vec![Standing::Scheduled, Standing::Fired, Standing::Retrying],
            due_from: None,
            due_to: None,
            labels: Vec::new(),
            limit: 500,
            page_bytes_max: 1 << 24,
            ..ListQuery::default()
        };
        let (mut next, mut after) = (None::<u64>, None);
        loop {
            let Ok(page) = read::list(&self.nodes[leader].store, &query, after) else { return Some(0) };
            // Ignore the housekeeping trigger of a sale, which never ends.
            let ends =
                |id: &str| triggers::parse_id(id).is_some_and(|named| named.purpose != triggers::Purpose::Housekeeping);
            for view in page.items.iter().filter(|view| ends(&view.id)) {
                let due = match view.state {
                    Standing::Fired => 0,
                    _ => view.retry_at.unwrap_or(view.due).as_millis(),
                };
                next = Some(next.map_or(due, |next| next.min(due)));
            }
            after = page.next_cursor;
            if after.is_none() {
                return next;
            }
        }
    }

    /// Returns a random duration from 1 to `most`.
    pub fn within(&mut self, most: Micros) -> Micros {
        1 + self.gifts.as_mut().map_or(0, |gifts| gifts.rng.below(most))
    }
}

#[cfg(test)]
mod tests {
    use commerce_rules::gift;
    use executor::providers::address::Address;
    use proptest::prelude::*;

    proptest! {
        /// Fails if commerce accepts a recipient's address that the executor's channels reject. Neither crate depends
        /// on the other, so the test is here.
        #[test]
        fn the_channels_reach_every_kind_of_recipient(
            email in "[a-z.:(@_]{1,6}@[a-z-]{1,4}[a-z._:@-]{0,4}\\.[a-z_]{1,3}",
            phone in "\\+?(82|1|0)?[0-9]{6,14}",
            token in "[a-z :가-]{0,6}",
        ) {
            prop_assert!(!gift::is_email(&email) || Address::email(&email).is_ok(), "{}", email);
            prop_assert!(!gift::is_e164_phone(&phone) || Address::phone(&phone).is_ok(), "{}", phone);
            prop_assert!(!gift::is_push_token(&token) || Address::device(&token).is_ok(), "{}", token);
        }
    }
}
