//! The alarms of commerce. Their data travels in the health reports of the nodes.

mod link_base;
pub mod manual_review;
pub(crate) mod provider_errors;
