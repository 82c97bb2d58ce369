//! Connections to nodes. `dial` opens them, plain or with TLS, and `connection` adds the API key to every call.

pub(crate) mod connection;
pub(crate) mod dial;
