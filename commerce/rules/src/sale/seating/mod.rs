//! Seats, and *shows*: performances whose price classes are items of a sale that share the seats.
//!
//! - `seat_map`: the blocks and rows of an item's seats, and their names.
//! - `seats`: which seats are held or sold.
//! - `show`: the rules for the items of one show.
//! - `storage_names`: the name in an item's storage keys, which it keeps when it joins a show.

pub(crate) mod seat_map;
pub(crate) mod seats;
pub(crate) mod show;
pub(crate) mod storage_names;
