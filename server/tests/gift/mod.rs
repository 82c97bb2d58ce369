//! Gifts from reservation to redemption or refund, mostly over gRPC, with scripted executors.

mod events;
mod link_base;
mod notifications;
mod over_http;
mod payments;
mod prepared;
mod privacy;
mod provider_errors;
mod refusals;
mod requests;
mod shops;
mod story;
mod support;
mod three_nodes;
mod tonight;
