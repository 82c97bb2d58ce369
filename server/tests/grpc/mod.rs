//! The gRPC API of a server that runs in the test's process, on one node and on three.

mod activity;
mod bulk;
mod canary;
mod clock;
mod delivery;
mod failing;
mod forwarding;
pub mod keys;
mod late;
mod limits;
mod lists;
mod metrics;
mod old_due_times;
mod polls;
mod protocol;
mod reads;
mod single_node;
mod skip;
mod successors;
mod surface;
mod three_nodes;
