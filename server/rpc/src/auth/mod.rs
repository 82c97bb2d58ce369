//! Callers, and what each may do. `authenticate` applies these rules to every request.

pub mod caller;
pub mod commerce_lookups;
pub mod host;
pub mod http_routes;
pub(crate) mod marketer_restarts;
pub mod personal_data;
pub(crate) mod reader_role;
pub(crate) mod sale_topics;
pub mod session_token;
pub(crate) mod staff;
#[cfg(test)]
mod staff_tests;
pub(crate) mod user_rates;
