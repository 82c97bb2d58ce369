//! Tests the adapters over real sockets, against fake providers.

mod messages;
mod payments;
