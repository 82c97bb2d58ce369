//! Sales and wallets on the scheduler's state machine, over rows in memory.

#[path = "../common/mod.rs"]
mod common;

mod adjustments;
mod approval;
mod cards;
mod dates;
mod departures;
mod docs;
mod events;
mod golden;
mod line;
mod orders;
mod overdue;
mod paid;
mod random;
mod refunds;
mod reissue;
mod rejoin;
mod seats;
mod shop_keys;
mod shows;
mod sold_out;
mod sweep;
mod vouchers;
mod wallet;
mod wallet_history;
mod whole_refunds;
mod world;
