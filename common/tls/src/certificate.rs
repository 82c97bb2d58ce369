//! Reads certificates and private keys.

use std::path::Path;
use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::sign::CertifiedKey;
use rustls::{CertificateError, RootCertStore};
use webpki::EndEntityCert;

use crate::{Error, crypto_provider};

/// The suffix of the node names in certificates.
pub const NODE_NAME_SUFFIX: &str = ".bosingak.internal";

/// PEM text and its origin. It does not implement `Debug`, because it may hold a private key.
#[derive(Clone, PartialEq, Eq)]
pub struct Pem {
    /// The name of the source, for error messages.
    pub origin: String,
    text: String,
}

impl Pem {
    /// Normalizes pasted PEM text, which may have indented lines.
    pub fn new(origin: impl Into<String>, text: &str) -> Pem {
        // Concatenated files may have joined markers (if a trailing newline is missing) and byte order marks in the
        // middle.
        let text = text.replace('\u{feff}', "").replace("----------", "-----\n-----");
        Pem { origin: origin.into(), text: text.lines().flat_map(|line| [line.trim(), "\n"]).collect() }
    }

    /// Reads a PEM file. Errors refer to it as `origin`.
    pub fn read(origin: String, path: &Path) -> Result<Pem, Error> {
        match input::file::read_text(path) {
            Ok(text) => Ok(Pem::new(origin, &text)),
            Err(error) => Err(Error::new(origin, format!("expected a PEM file: {error}"))),
        }
    }

    pub fn text(&self) -> &str {
        &self.text
    }

    /// Returns the certificates. Fails if there is none.
    pub fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, Error> {
        match CertificateDer::pem_slice_iter(self.text.as_bytes()).collect::<Result<Vec<_>, _>>() {
            Ok(certificates) if !certificates.is_empty() => Ok(certificates),
            _ => Err(self
                .error_with_origin("expected whole certificates in PEM format (BEGIN CERTIFICATE to END CERTIFICATE)")),
        }
    }

    /// Returns the certificates as a store of trusted CAs.
    pub fn root_store(&self) -> Result<Arc<RootCertStore>, Error> {
        let mut roots = RootCertStore::empty();
        for certificate in self.certificates()? {
            roots.add(certificate).map_err(|error| self.error_with_origin(error))?;
        }
        Ok(Arc::new(roots))
    }

    /// Pairs the certificate chain with the private key of its first certificate. Fails if the key does not match.
    pub fn pair_with_private_key(&self, key: &Pem) -> Result<Arc<CertifiedKey>, Error> {
        let chain = self.certificates()?;
        let private_key = PrivateKeyDer::from_pem_slice(key.text.as_bytes()).map_err(|_| {
            key.error_with_origin(
                "expected a private key in PEM format without a password; `openssl pkey -in FILE` removes one",
            )
        })?;
        CertifiedKey::from_der(chain, private_key, &crypto_provider()).map(Arc::new).map_err(|error| match error {
            rustls::Error::InconsistentKeys(_) => self.error_with_origin(format!(
                "the certificate does not match {}; install both files of one pair",
                key.origin
            )),
            rustls::Error::InvalidCertificate(_) => self.error_with_origin(error),
            _ => key.error_with_origin(error),
        })
    }

    /// Returns the earliest expiry among the certificates, in seconds since 1970.
    pub fn earliest_expiry_unix_seconds(&self) -> Result<i64, Error> {
        let earliest_expiry =
            |end: i64, certificate| Ok(end.min(not_after(certificate).map_err(|error| self.error_with_origin(error))?));
        self.certificates()?.iter().try_fold(i64::MAX, earliest_expiry)
    }

    /// Checks that the certificate is valid for `node` under `ca`, both as a server and as a client.
    pub fn verify_node_certificate(&self, node: u64, ca: &Pem, now: UnixTime) -> Result<(), Error> {
        let chain = self.certificates()?;
        let name = node_certificate_name(node);
        let leaf = &chain[0];
        let intermediates = &chain[1..];
        if node_id_of(leaf) != Some(node) {
            return Err(self.error_with_origin(format!(
                "expected a certificate for {name} and no other node, got one for {:?}; \
                 `bosingak setup` writes it to the folder node-{node}",
                dns_names(leaf)
            )));
        }
        let name = ServerName::try_from(name).map_err(|error| self.error_with_origin(error))?;
        let server_verifier = WebPkiServerVerifier::builder_with_provider(ca.root_store()?, crypto_provider()).build();
        let client_verifier = WebPkiClientVerifier::builder_with_provider(ca.root_store()?, crypto_provider()).build();
        let server_verifier = server_verifier.map_err(|error| ca.error_with_origin(error))?;
        let client_verifier = client_verifier.map_err(|error| ca.error_with_origin(error))?;
        let rejected = |error| self.error_with_origin(explain_certificate_rejection(&error, &ca.origin));
        // `&[]`: there is no OCSP response.
        server_verifier.verify_server_cert(leaf, intermediates, &name, &[], now).map_err(rejected)?;
        client_verifier.verify_client_cert(leaf, intermediates, now).map(drop).map_err(rejected)
    }

    /// Returns an error that names this text's origin.
    pub fn error_with_origin(&self, reason: impl std::fmt::Display) -> Error {
        Error::new(&self.origin, reason)
    }
}

/// Returns the name in a node's certificate.
pub fn node_certificate_name(node: u64) -> String {
    format!("node-{node}{NODE_NAME_SUFFIX}")
}

/// Returns the node that a certificate names, or `None` if it has a wildcard or names several nodes.
pub fn node_id_of(certificate: &CertificateDer<'_>) -> Option<u64> {
    let names = dns_names(certificate);
    let mut node_names = names.iter().filter_map(|name| name.strip_suffix(NODE_NAME_SUFFIX));
    let node = node_names.next()?.strip_prefix("node-")?.parse().ok()?;
    node_names.next().is_none().then_some(node)
}

/// Returns whether a certificate is valid for a host, by name or by wildcard.
pub fn is_valid_for_host(certificate: &CertificateDer<'_>, host: &str) -> bool {
    let (Ok(certificate), Ok(host)) = (EndEntityCert::try_from(certificate), ServerName::try_from(host)) else {
        return false;
    };
    certificate.verify_is_valid_for_subject_name(&host).is_ok()
}

/// Returns whether a text is a valid host name or IP address for a certificate.
pub fn is_valid_host(text: &str) -> bool {
    ServerName::try_from(text).is_ok()
}

fn dns_names(certificate: &CertificateDer<'_>) -> Vec<String> {
    let Ok(certificate) = EndEntityCert::try_from(certificate) else { return Vec::new() };
    certificate.valid_dns_names().map(str::to_ascii_lowercase).collect()
}

/// Reads `tbsCertificate.validity.notAfter` (RFC 5280, section 4.1).
fn not_after(certificate: &CertificateDer<'_>) -> yasna::ASN1Result<i64> {
    let field = |sequence: &[u8], index: usize| {
        let fields = yasna::parse_der(sequence, |reader| reader.collect_sequence_of(|field| field.read_der()))?;
        // The version, whose tag is 0xa0, is optional, so it is not counted.
        let mut fields = fields.into_iter().filter(|field| field.first() != Some(&0xa0));
        fields.nth(index).ok_or(yasna::ASN1Error::new(yasna::ASN1ErrorKind::Eof))
    };
    // `tbsCertificate` is field 0 of the certificate, `validity` is its field 3, and `notAfter` is field 1 of that.
    let validity = field(&field(certificate, 0)?, 3)?;
    yasna::parse_der(&field(&validity, 1)?, |time| match time.lookahead_tag()? {
        yasna::tags::TAG_UTCTIME => Ok(time.read_utctime()?.datetime().unix_timestamp()),
        _ => Ok(time.read_generalized_time()?.datetime().unix_timestamp()),
    })
}

/// Explains why a certificate was rejected and how to fix it. `ca_origin` names the CA file.
pub fn explain_certificate_rejection(error: &rustls::Error, ca_origin: &str) -> String {
    let rustls::Error::InvalidCertificate(error) = error else { return error.to_string() };
    match error {
        CertificateError::UnknownIssuer | CertificateError::BadSignature => format!(
            "the certificate was not issued by a CA in {ca_origin}; use the files that `bosingak setup` wrote for this cluster"
        ),
        CertificateError::NotValidForNameContext { .. } => format!(
            "{error}; check the address, or add the name with `bosingak setup FOLDER --renew --node N=HOST,NAME`"
        ),
        CertificateError::ExpiredContext { .. } => format!("{error}; `bosingak setup FOLDER --renew` issues a new one"),
        CertificateError::NotValidYetContext { .. } => format!("{error}; check the clock of this machine"),
        CertificateError::InvalidPurposeContext { .. } => {
            format!("{error}; the certificate of a node must allow server and client authentication")
        }
        _ => format!("the certificate is not valid: {error}"),
    }
}
