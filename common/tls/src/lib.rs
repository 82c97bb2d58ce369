//! Certificates, access files and TLS connections, for nodes, clients and `bosingak setup`. See docs/operations/tls.md.
//!
//! # Invariants
//!
//! - A client always verifies the server's certificate.
//! - A node's certificate names exactly one node. A client certificate names no host, so it cannot impersonate a node.
//! - Errors and `Debug` output contain no secrets. Files are written atomically, and only their owner can read them.
//!
//! # Modules, in reading order
//!
//! - [`certificate`]: reads and verifies PEM certificates and keys.
//! - `connector`: the client side of a handshake.
//! - `access`: access files, which hold a cluster's addresses and a client's credentials.
//! - `authority`: the certificate authority, which generates certificates. `api_key` generates API keys.
//! - [`folder`]: the files that `bosingak setup` writes.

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
pub use authority::{Authority, CertificateAndKey};
pub use certificate::{Pem, explain_certificate_rejection};
pub use connector::{Connector, HandshakeError, client_config};

/// An error in a file. The message names the file and the expected content.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{file}: {reason}")]
pub struct Error {
    /// The file, and the option or field that names it.
    pub file: String,
    pub reason: String,
}

impl Error {
    pub fn new(file: impl Display, reason: impl Display) -> Error {
        Error { file: file.to_string(), reason: reason.to_string() }
    }
}

/// Returns the crypto provider that all connections use.
#[expect(deprecated, reason = "ring lacks post-quantum algorithms, but builds without cmake")]
pub fn crypto_provider() -> Arc<rustls::crypto::CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}
