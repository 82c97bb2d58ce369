//! Gifts over the server's own gRPC port, with executors that the tests play: from the reservation to the shop, and back.

mod notifications;
mod over_http;
mod payments;
mod privacy;
mod refusals;
mod requests;
mod shops;
mod story;
mod three_nodes;
mod tonight;
