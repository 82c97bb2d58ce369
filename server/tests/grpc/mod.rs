//! The server in the test's process, over its own gRPC port: one node, three nodes, the whole surface.

mod bulk;
mod canary;
mod clock;
pub mod keys;
mod late;
mod metrics;
mod protocol;
mod reads;
mod single_node;
mod skip;
mod surface;
mod three_nodes;
