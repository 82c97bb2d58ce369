//! Applies the commands about topics and namespaces, and limits how many of them there can be.

pub(crate) mod delete;
pub(crate) mod limits;
pub(crate) mod numbers;
pub(crate) mod settings;
pub(crate) mod share;
