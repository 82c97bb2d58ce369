//! Certificates, access files and TLS connections, for nodes and their callers. See docs/operations/tls.md.

mod access;
mod api_key;
mod authority;
pub mod certificate;
mod connector;
pub mod folder;

use std::fmt::Display;
use std::sync::Arc;

pub use access::Access;
pub use api_key::{ApiKey, new_secret};
pub use authority::{Authority, Pair};
pub use certificate::Pem;
pub use connector::{Connector, HandshakeError, explain};

/// A file that cannot be used. The message names it and says what was expected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{file}: {reason}")]
pub struct Error {
    /// The file, and the option or field that names it.
    pub file: String,
    /// What is wrong.
    pub reason: String,
}

impl Error {
    /// An error about this file.
    pub fn new(file: impl Display, reason: impl Display) -> Error {
        Error { file: file.to_string(), reason: reason.to_string() }
    }
}

/// The ciphers of all our connections.
pub fn provider() -> Arc<rustls::crypto::CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}
