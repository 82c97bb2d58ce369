//! Applies the commands about topics and namespaces, and limits how many of them there can be. `numbers` assigns and
//! reuses the numbers that identify topics, and `share` stores this partition's part of a topic's limits.

pub(crate) mod delete;
pub(crate) mod limits;
pub(crate) mod numbers;
pub(crate) mod settings;
pub(crate) mod share;
