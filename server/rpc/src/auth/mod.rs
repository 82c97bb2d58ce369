//! Callers, and what each may do. `authenticate` applies these rules to every request.
//!
//! - `caller` and `session_token` identify the caller.
//! - `http_routes` maps an HTTP request to the gRPC method whose permissions apply.
//! - `host` checks the `Host` header on a loopback node that needs no key, against DNS rebinding.
//! - `staff` restricts the calls of the roles `marketer` and `support` by their content. `marketer_restarts` lets a
//!   marketer restart cancelled triggers.
//! - `reader_role` hides job errors from the role `reader`, and `inspector_role` the content of jobs from an
//!   `inspector`.

pub mod caller;
pub mod host;
pub mod http_routes;
pub mod inspector_role;
pub(crate) mod marketer_restarts;
pub(crate) mod reader_role;
pub mod session_token;
pub mod staff;
