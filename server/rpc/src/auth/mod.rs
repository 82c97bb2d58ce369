//! Callers, and what each may do. `authenticate` applies these rules to every request.
//!
//! - `caller` and `session_token` identify the caller, and `commerce_lookups` declares the lookups that the commerce
//!   handlers provide.
//! - `http_routes` maps an HTTP request to the gRPC method whose permissions apply.
//! - `host` checks the `Host` header of a development server, against DNS rebinding.
//! - `staff` restricts the calls of the roles `marketer` and `support` by their content. `sale_topics` limits the
//!   topics that a marketer sets in a sale, and `marketer_restarts` lets a marketer restart cancelled triggers.
//! - `personal_data` masks personal data in responses, and `reader_role` hides job errors from the role `reader`.
//! - `user_rates` limits the call rate of signed-in users.

pub mod caller;
pub mod commerce_lookups;
pub mod host;
pub mod http_routes;
pub(crate) mod marketer_restarts;
#[path = "../../../../commerce/server/src/hooks/personal_data.rs"]
pub mod personal_data;
pub(crate) mod reader_role;
#[path = "../../../../commerce/server/src/hooks/sale_topics.rs"]
pub(crate) mod sale_topics;
pub mod session_token;
pub(crate) mod staff;
#[cfg(test)]
#[path = "../../../../commerce/server/src/hooks/staff_tests.rs"]
mod staff_tests;
#[path = "../../../../commerce/server/src/hooks/user_rates.rs"]
pub(crate) mod user_rates;
