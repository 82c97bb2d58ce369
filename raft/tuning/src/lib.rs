//! How openraft is set up. Nodes and the simulation both use this crate, so it has no runtime, transport or storage.

pub mod commits;
pub mod timing;
