//! Two sales in every sixteenth seed, in the place of gifts and with their providers and executors.
//!
//! At the concert, users line up for a few seats and mugs, pay by card or from a wallet, walk away and cancel, while
//! the business raises prices and stock. The shop sells what needs feature level 3. The checkers run after every write
//! that changes a sale.

mod cards;
mod judge;
mod shop;
mod users;
mod view;

use checkers::Violation;
use checkers::sales::Seen;

use crate::gifts::executors::{Happened, Next};
use crate::rng::Rng;
use crate::swarm::Swarm;
use shop::Shop;

/// The topic whose executors approve orders.
pub const APPROVAL_TOPIC: &str = "order.check";
/// A panic is a finding of the run.
const READ: &str = "the rows of the sale can be read";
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
    shop: Shop,
    /// The newest entry after which the checkers looked.
    checked: u64,
    /// What they found, once for each promise.
    broken: Vec<Violation>,
}

/// The part of a call that its answer does not show.
#[derive(Clone, Copy, Debug)]
pub enum Asked {
    /// A use, a return or an operator's refund of a gift card.
    Card(cards::Sent),
    /// A cancellation of gift cards that ignores their terms.
    FullRefundOfCard,
    /// An order of a seat that seems to be taken in the other price class.
    SeatOfOtherClass,
    /// Any other command.
    Other,
}

impl Sales {
    /// Of a seed; `None` in most.
    #[must_use]
    pub fn of(seed: u64) -> Option<Box<Sales>> {
        let mut rng = Rng::new(seed ^ 0x0073_616c_6573);
        has_sale(seed).then(|| {
            let shop = Shop::new(rng.fork());
            Box::new(Sales { rng, orders: 0, seen: Seen::default(), shop, checked: 0, broken: Vec::new() })
        })
    }

    /// Returns the next step of an executor that decides about an order of this age.
    pub fn approve(&mut self, order: &str, age_ms: u64, what: &Happened) -> Next {
        self.shop.approve(order, age_ms, what)
    }
}

/// Doubles the rate of calls in a run with sales, because two sales share them.
pub fn adapt(seed: u64, swarm: &mut Swarm) {
    if has_sale(seed) {
        swarm.pause /= 2;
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
