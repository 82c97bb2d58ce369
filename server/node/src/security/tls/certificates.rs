//! Builds the TLS configurations of a node's ports and outgoing connections from its certificates.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use rustls::ServerConfig;
use rustls::pki_types::UnixTime;
use rustls::server::{ClientHello, NoServerSessionStorage, ResolvesServerCert, WebPkiClientVerifier};
use rustls::sign::CertifiedKey;
use tls::certificate::{NODE_NAME_SUFFIX, is_valid_for_host};
use tls::{Connector, Error, Pem, crypto_provider};
use tokio_rustls::TlsAcceptor;

use super::watched::ReloadableFromFiles;
use crate::config::{CertificateFiles, TlsConfig};

const CA_OPTION: &str = "tls.ca_file";
const CERTIFICATE_OPTION: &str = "tls.certificate_file";
const PUBLIC_CERTIFICATE_OPTION: &str = "tls.public_certificate_file";

/// The node's own certificate, and the optional one for a public host name on the client port. An invalid file for one
/// does not block the renewal of the other.
pub(super) struct Certificates {
    own: ReloadableFromFiles<NodeTlsConfigs>,
    public: Option<Arc<ReloadableFromFiles<PublicCertificate>>>,
}

/// The configurations that are built from the CAs and the node's own certificate.
pub(super) struct NodeTlsConfigs {
    pub peer_acceptor: TlsAcceptor,
    pub client_acceptor: TlsAcceptor,
    pub connector: Connector,
    /// The name of the CA file in error messages.
    pub ca_name_for_errors: String,
    /// Each configuration option, with the earliest Unix time at which a certificate in its file expires.
    expiry_by_option: [(&'static str, i64); 2],
}

struct PublicCertificate {
    certified_key: Arc<CertifiedKey>,
    expires_at_seconds: i64,
}

impl Certificates {
    pub fn open(node: u64, config: &TlsConfig) -> Result<Certificates, Error> {
        let public =
            config.public_certificate.as_ref().map(PublicCertificate::open_reloadable).transpose()?.map(Arc::new);
        let CertificateFiles { certificate, private_key } = &config.node_certificate;
        let shared_public = public.clone();
        let verifies_clients = config.requires_client_certificates;
        let own = ReloadableFromFiles::open(
            &[(CERTIFICATE_OPTION, certificate), ("tls.private_key_file", private_key), (CA_OPTION, &config.ca_file)],
            move |files| {
                NodeTlsConfigs::new(node, [&files[0], &files[1], &files[2]], shared_public.clone(), verifies_clients)
            },
        )?;
        Ok(Certificates { own, public })
    }

    pub fn configs(&self) -> Arc<NodeTlsConfigs> {
        self.own.get()
    }

    /// Reloads the certificates whose files have changed.
    pub fn poll_files(&self) {
        self.own.poll_files();
        self.public.iter().for_each(|public| public.poll_files());
    }

    /// Returns the errors of changed files that were rejected.
    pub fn reload_errors(&self) -> impl Iterator<Item = Error> {
        self.own.reload_error().into_iter().chain(self.public.as_ref().and_then(|public| public.reload_error()))
    }

    /// Returns, for each option, the seconds until the first of its certificates expires.
    pub fn seconds_until_expiry(&self) -> impl Iterator<Item = (&'static str, i64)> {
        let public = self.public.as_ref().map(|public| (PUBLIC_CERTIFICATE_OPTION, public.get().expires_at_seconds));
        self.configs()
            .expiry_by_option
            .into_iter()
            .chain(public)
            .map(|(file, expires)| (file, expires - now().as_secs() as i64))
    }
}

impl NodeTlsConfigs {
    fn new(
        node: u64,
        [certificate, key, ca]: [&Pem; 3],
        public: Option<Arc<ReloadableFromFiles<PublicCertificate>>>,
        verifies_clients: bool,
    ) -> Result<NodeTlsConfigs, Error> {
        let own = certificate.pair_with_private_key(key)?;
        certificate.verify_node_certificate(node, ca, UnixTime::since_unix_epoch(now()))?;
        let verifier = WebPkiClientVerifier::builder_with_provider(ca.root_store()?, crypto_provider());
        let peer_verifier = verifier.clone().build().map_err(|error| ca.error_with_origin(error))?;
        let client_verifier = match verifies_clients {
            // Pages and public calls need no certificate, so a missing one is rejected per call and not in the
            // handshake.
            true => verifier.allow_unauthenticated().build().map_err(|error| ca.error_with_origin(error))?,
            false => WebPkiClientVerifier::no_client_auth(),
        };
        let acceptor = |verifier, public| {
            let mut config = ServerConfig::builder_with_provider(crypto_provider())
                .with_safe_default_protocol_versions()
                .map_err(|error| certificate.error_with_origin(error))?
                .with_client_cert_verifier(verifier)
                .with_cert_resolver(Arc::new(CertificateResolver { own: own.clone(), public }));
            config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
            // A resumed session would continue with certificates that were replaced or have expired.
            config.session_storage = Arc::new(NoServerSessionStorage {});
            config.send_tls13_tickets = 0;
            Ok::<_, Error>(TlsAcceptor::from(Arc::new(config)))
        };
        Ok(NodeTlsConfigs {
            // The peer port never presents the public certificate.
            peer_acceptor: acceptor(peer_verifier, None)?,
            client_acceptor: acceptor(client_verifier, public)?,
            connector: Connector::new(Some(ca), Some(own))?,
            ca_name_for_errors: ca.origin.clone(),
            expiry_by_option: [
                (CERTIFICATE_OPTION, certificate.earliest_expiry_unix_seconds()?),
                (CA_OPTION, ca.earliest_expiry_unix_seconds()?),
            ],
        })
    }
}

impl PublicCertificate {
    fn open_reloadable(files: &CertificateFiles) -> Result<ReloadableFromFiles<PublicCertificate>, Error> {
        ReloadableFromFiles::open(
            &[(PUBLIC_CERTIFICATE_OPTION, &files.certificate), ("tls.public_private_key_file", &files.private_key)],
            |files| {
                Ok(PublicCertificate {
                    certified_key: files[0].pair_with_private_key(&files[1])?,
                    expires_at_seconds: files[0].earliest_expiry_unix_seconds()?,
                })
            },
        )
    }
}

/// Chooses a certificate by the host name that the caller requests (SNI).
struct CertificateResolver {
    own: Arc<CertifiedKey>,
    public: Option<Arc<ReloadableFromFiles<PublicCertificate>>>,
}

impl ResolvesServerCert for CertificateResolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        // A request for a node's internal name always gets the node's own certificate.
        let name = hello.server_name().filter(|name| !name.ends_with(NODE_NAME_SUFFIX));
        match (self.public.as_ref().map(|public| public.get()), name) {
            (Some(public), Some(name)) if is_valid_for_host(&public.certified_key.cert[0], name) => {
                Some(public.certified_key.clone())
            }
            _ => Some(self.own.clone()),
        }
    }
}

impl std::fmt::Debug for CertificateResolver {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Resolver")
    }
}

fn now() -> Duration {
    crate::time::clock::system_time().duration_since(UNIX_EPOCH).unwrap_or_default()
}
