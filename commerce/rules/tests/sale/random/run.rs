//! The state of one random sequence, and the ways in which its steps apply commands.

use std::collections::BTreeSet;

use bytes::Bytes;
use commerce_rules::payment::{self, Payment};
use commerce_rules::sale::{self, Order, Sale};
use commerce_rules::{CommandKind as Asked, keys, subject};
use scheduler::time::Timestamp;

use super::commands;
use super::model::{Bought, Model};
use super::provider::Provider;
use super::restore::Backup;
use crate::world::*;

pub const SALE: &str = "spring";
pub const HOUR: u64 = 3_600_000;

pub struct Run {
    seed: u64,
    is_printed: bool,
    serial: u64,
    pub rng: Rng,
    pub world: World,
    pub model: Model,
    pub provider: Provider,
    pub backup: Option<Backup>,
    /// The users who were erased, also in a past that a restore has undone.
    pub erased: BTreeSet<&'static str>,
    /// The events that the current step must schedule, each with its order. That is empty for an event of the sale.
    pub announced: Vec<(String, &'static str)>,
    /// The triggers that were due after the last step, without events.
    pub due: Vec<Work>,
    /// The names from [`commands::all`] that have taken effect.
    pub reached: BTreeSet<&'static str>,
}

impl Run {
    pub fn new(seed: u64, is_printed: bool) -> Run {
        Run {
            seed,
            is_printed,
            serial: 0,
            rng: Rng(seed),
            world: World::default(),
            model: Model::default(),
            provider: Provider::default(),
            backup: None,
            erased: BTreeSet::new(),
            announced: Vec::new(),
            due: Vec::new(),
            reached: BTreeSet::new(),
        }
    }

    pub fn print(&self, what: impl FnOnce() -> String) {
        if self.is_printed {
            println!("{} {}", self.now(), what());
        }
    }

    /// Applies a command, and returns whether it took effect: it was neither rejected nor a duplicate.
    pub fn send(&mut self, command: Asked) -> bool {
        let replayed = self.world.command(command.clone()).map(|reply| reply.replayed);
        self.print(|| format!("{}\n    replayed: {replayed:?}", commands::describe(&command)));
        if replayed == Ok(false) {
            self.reached.extend(commands::names(&command));
        }
        replayed == Ok(false)
    }

    /// Like [`Run::send`], for a command that may be retried at any later time.
    pub fn send_once(&mut self, command: Asked) -> bool {
        let has_effect = self.send(command.clone());
        self.model.sent.extend(has_effect.then_some(command));
        has_effect
    }

    /// Completes a trigger with its result.
    pub fn report(&mut self, work: &Work, result: Asked) {
        self.print(|| format!("{} reports {}", work.id, commands::describe(&result)));
        self.reached.extend(commands::names(&result));
        self.world.done(work, Some(result));
    }

    /// Repeats an earlier command, which must change no row of a business.
    pub fn retry(&mut self) {
        let Some(command) = self.rng.pick(self.model.sent.iter()).cloned() else { return };
        let before = self.world.store.clone();
        assert!(!self.send(command), "a retry took effect");
        let [before, after] = [&before, &self.world.store].map(|store| store.rows().range(vec![keys::PRODUCT]..));
        assert!(before.eq(after), "a retry changed a row");
    }

    pub fn pass_time(&mut self) {
        let most = self.rng.of(&[30_000, 30_000, 30_000, HOUR / 2, 3 * DAY]);
        self.world.now += self.rng.below(most);
    }

    /// Returns a number that no earlier call has returned.
    pub fn serial(&mut self) -> u64 {
        self.serial += 1;
        self.serial
    }

    pub fn request(&mut self) -> Bytes {
        Bytes::copy_from_slice(&u128::from(self.serial()).to_be_bytes())
    }

    /// Picks an order: usually one that fits, and sometimes any.
    pub fn pick_order(&mut self, fits: impl Fn(&Bought) -> bool) -> Option<Bought> {
        let is_any = self.rng.chance(10);
        self.rng.pick(self.model.orders.values().filter(|bought| is_any || fits(bought))).cloned()
    }

    pub fn bought(&mut self, id: &str) -> &mut Bought {
        self.model.orders.get_mut(id).expect("an order of the model")
    }

    pub fn now(&self) -> Timestamp {
        Timestamp::from_millis(self.world.now)
    }

    pub fn sale(&self) -> Sale {
        sale::get_with_items(&self.world.store, SHOP, SALE).expect("read").and_then(|found| found.sale).expect("there")
    }

    pub fn orders(&self) -> Vec<Order> {
        sale::list_orders(&self.world.store, SHOP, SALE, "", usize::MAX).expect("read")
    }

    pub fn payment(&self, order: &str) -> Option<Payment> {
        payment::get(&self.world.store, SHOP, &subject::id_of_order(SALE, order)).expect("read")
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("SEED={} repeats this failure and prints its commands", self.seed);
        }
    }
}

/// A seeded generator (SplitMix64).
pub struct Rng(u64);

impl Rng {
    pub fn below(&mut self, end: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % end
    }

    pub fn chance(&mut self, percent: u64) -> bool {
        self.below(100) < percent
    }

    pub fn of<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len() as u64) as usize]
    }

    pub fn pick<T>(&mut self, choices: impl Iterator<Item = T>) -> Option<T> {
        let mut choices: Vec<T> = choices.collect();
        let count = choices.len() as u64;
        (count > 0).then(|| choices.swap_remove(self.below(count) as usize))
    }
}
