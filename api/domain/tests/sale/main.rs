//! The sale domain in a real partition: the scheduler's machine over rows in memory.

mod debounce;
mod docs;
mod golden;
mod line;
mod orders;
mod paid;
mod random;
mod refunds;
mod seats;
mod sweep;
mod vouchers;
mod wallet;
mod world;
