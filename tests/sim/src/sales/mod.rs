//! A sale in every sixteenth seed, in the place of gifts and with their providers and executors. Users line up for a few seats and mugs, pay
//! by card or from a wallet, walk away and cancel, while the business raises prices and stock. The checkers look after every write.

mod judge;
mod users;

use checkers::Violation;
use checkers::sales::Seen;

use crate::rng::Rng;

const SALE: &str = "concert";
const USERS: u64 = 14;
/// What each wallet is charged with, once.
const CHARGE_WON: u64 = 5_000;

/// What there is of a sale in a run.
#[derive(Debug)]
pub struct Sales {
    rng: Rng,
    /// Orders that were asked for.
    orders: u64,
    seen: Seen,
    /// The newest entry after which the checkers looked.
    checked: u64,
    /// What they found, once for each promise.
    broken: Vec<Violation>,
}

impl Sales {
    /// Of a seed; `None` in most.
    #[must_use]
    pub fn of(seed: u64) -> Option<Box<Sales>> {
        let rng = Rng::new(seed ^ 0x0073_616c_6573);
        has_sale(seed)
            .then(|| Box::new(Sales { rng, orders: 0, seen: Seen::default(), checked: 0, broken: Vec::new() }))
    }
}

/// Whether a seed is one with a sale.
#[must_use]
pub fn has_sale(seed: u64) -> bool {
    seed % 16 == 15
}

fn user(number: u64) -> String {
    format!("user-{number}")
}
