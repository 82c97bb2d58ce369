//! The client side of a TLS handshake, with error messages that suggest a fix.

use std::io;
use std::sync::Arc;

use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls_platform_verifier::BuilderVerifierExt;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::certificate::explain_certificate_rejection;
use crate::{Error, Pem, crypto_provider};

/// A TLS connector for HTTP/2 that always verifies the server. It is cheap to clone.
#[derive(Clone)]
pub struct Connector {
    inner: TlsConnector,
    /// The source of the trusted CAs, such as a file name, for error messages.
    ca_name_for_errors: Arc<str>,
}

/// The error of a TLS handshake.
#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    /// The server closed the connection, or did not respond with TLS.
    #[error("TLS: no handshake ({0}); does that node have tls.certificate_file?")]
    NoTls(String),
    /// The server uses TLS, and one side rejected the other.
    #[error("TLS with {name}: {reason}")]
    Refused {
        /// The expected server name.
        name: String,
        /// The problem and how to fix it.
        reason: String,
    },
}

impl From<HandshakeError> for io::Error {
    fn from(error: HandshakeError) -> io::Error {
        io::Error::new(io::ErrorKind::InvalidData, error)
    }
}

impl Connector {
    /// Creates a connector that trusts only the CAs in `ca`, or the system's CAs if that is `None`. It presents
    /// `identity` to servers that request a client certificate.
    pub fn new(ca: Option<&Pem>, identity: Option<Arc<CertifiedKey>>) -> Result<Connector, Error> {
        let mut config = client_config(ca, identity)?;
        config.alpn_protocols = vec![b"h2".to_vec()];
        Ok(Connector { inner: Arc::new(config).into(), ca_name_for_errors: ca_origin(ca).into() })
    }

    /// Performs the handshake. The server must have a certificate for `name`, a host name or an IP address.
    pub async fn connect<S>(&self, name: &str, stream: S) -> Result<TlsStream<S>, HandshakeError>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let refused = |reason| HandshakeError::Refused { name: name.to_owned(), reason };
        let server_name = ServerName::try_from(name.to_owned()).map_err(|error| refused(error.to_string()))?;
        self.inner.connect(server_name, stream).await.map_err(|error| {
            match error.get_ref().and_then(|cause| cause.downcast_ref()) {
                None => HandshakeError::NoTls(error.to_string()),
                Some(rustls::Error::InvalidMessage(_)) => HandshakeError::NoTls("the answer is plain text".into()),
                Some(error) => refused(explain_certificate_rejection(error, &self.ca_name_for_errors)),
            }
        })
    }
}

/// Returns the configuration of [`Connector::new`], for a client of any protocol.
pub fn client_config(ca: Option<&Pem>, identity: Option<Arc<CertifiedKey>>) -> Result<ClientConfig, Error> {
    let config_error = |error| Error::new(ca_origin(ca), error);
    let builder = ClientConfig::builder_with_provider(crypto_provider())
        .with_safe_default_protocol_versions()
        .map_err(config_error)?;
    let builder = match ca {
        Some(ca) => builder.with_root_certificates(ca.root_store()?),
        None => builder.with_platform_verifier().map_err(config_error)?,
    };
    Ok(match identity {
        Some(identity) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity))),
        None => builder.with_no_client_auth(),
    })
}

fn ca_origin(ca: Option<&Pem>) -> &str {
    ca.map_or("the system's trust store", |ca| &ca.origin)
}
