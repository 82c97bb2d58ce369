//! Everything that is the same for all calls, from the socket to the handler. The handlers are in the crates above.
//!
//! A request passes [`listener`], [`authenticate`], then [`grpc`] or [`http`], then the [`gateway`], and reaches a
//! handler through [`calls`]. If another node leads the partition, `calls` forwards the request there.
//!
//! # Invariants
//!
//! - The node that receives a call authenticates and audits it. The node to which it is forwarded trusts that check.
//! - A call is forwarded at most once.
//! - gRPC and HTTP/JSON share one handler, and one list of error reasons.
//!
//! # Modules, in reading order
//!
//! - [`calls`]: the traits that handlers implement, and [`handler!`].
//! - [`pagination`], [`response_size`], [`rate_limit`], [`address`] (the client's IP address), [`gzip`]: tools for
//!   handlers.
//! - [`routes`]: the HTTP routes that no .proto file declares.
//! - [`auth`]: callers and their rights.
//! - [`audit`]: the audit log.
//! - [`gateway`]: the checks of a declared call, whose route and roles are in its .proto file. Further businesses add
//!   theirs through [`gateway::CallHooks`].
//! - [`grpc`], [`http`]: the two transports.
//! - [`forwarded`]: the stream of calls from another node.
//! - [`authenticate`]: the middleware that identifies the caller.
//! - [`listener`]: the accept loop.

pub mod address;
pub mod audit;
pub mod auth;
pub mod authenticate;
pub mod calls;
pub mod forwarded;
pub mod gateway;
pub mod grpc;
pub mod gzip;
pub mod http;
pub mod listener;
pub mod pagination;
pub mod rate_limit;
pub mod response_size;
pub mod routes;

pub use audit::{AuditedStreamTotals, RequestAudit, copy_pending_between_data_dirs as copy_pending_audit};
