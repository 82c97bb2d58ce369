//! Seats, and *shows*: performances whose price classes are items that share the seats.

pub(crate) mod seat_map;
pub(crate) mod seats;
pub(crate) mod show;
pub(crate) mod storage_names;
