//! Orders: placing, paying and cancelling them, and their records and counters.
//!
//! ```text
//! placed --> PENDING --paid or approved--> COMPLETED --> CANCELLED --> REFUNDED
//!               |--not in time, declined or rejected--> FAILED
//!               `--cancelled--> CANCELLED
//! ```
//!
//! An order that needs neither payment nor approval is COMPLETED at once. `order` places an order, `holds` reserves its
//! units, `pay` starts its payment, and `payment_hooks` applies the result. `transition` has the functions that they
//! share.
//!
//! `adjust` has an operator's refunds and extensions, and `quote` calculates the refund of a cancellation. `tally`
//! counts the order requests that the leader answered without a log entry. `withdrawal` finds the payment that a leader
//! tries to stop when an order's time to pay ends.
//!
//! `approval` has the orders that the seller's executor approves or rejects. `seller_events` reports an order's changes
//! to the seller, and `rejections` reports the orders that the leader rejected.

pub(crate) mod adjust;
pub(crate) mod approval;
pub(crate) mod cancel;
pub(crate) mod holds;
pub(crate) mod order;
pub(crate) mod order_record;
pub(crate) mod pay;
pub(crate) mod payment_hooks;
pub(crate) mod payment_metrics;
pub(crate) mod quote;
pub(crate) mod rejections;
pub(crate) mod seller_events;
pub(crate) mod tally;
pub(crate) mod transition;
pub(crate) mod withdrawal;
