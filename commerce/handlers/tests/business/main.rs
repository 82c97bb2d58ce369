//! Tests the handlers of gifts and payments over real sockets, against a fake cluster and against fake providers that
//! can be slow, faulty or down.

mod accounts;
mod capacity;
mod carrier;
mod channels;
mod cluster;
mod crashes;
mod delivery_checks;
mod finds;
mod foreign;
mod gifts;
mod lost_leases;
mod notifications;
mod payments;
mod races;
mod refunds;
mod restored;
mod runtime;
mod searches;
mod slack;
mod waits;
mod world;
