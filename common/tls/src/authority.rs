//! The certificate authority of a cluster.

use std::time::{Duration, SystemTime};

use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
};

use crate::api_key::sha256_hex;
use crate::certificate::node_certificate_name;
use crate::{Error, Pem};

const YEAR: Duration = Duration::from_secs(31_557_600);
const CERTIFICATE_YEARS: u32 = 10;
/// The CA outlives the certificates that it issues, so that a renewal needs no new CA.
const CA_YEARS: u32 = 30;

/// A certificate authority. Its name is derived from its private key, so that key is enough to restore it.
pub struct Authority {
    key: KeyPair,
    now: SystemTime,
}

/// A certificate and its private key, in PEM format.
pub struct CertificateAndKey {
    pub certificate: String,
    pub private_key: String,
}

impl Authority {
    /// Generates a new CA. Certificate lifetimes count from `now`.
    pub fn generate(now: SystemTime) -> Result<Authority, Error> {
        Ok(Authority { key: KeyPair::generate().map_err(generation_error)?, now })
    }

    /// Restores a CA from its private key.
    pub fn from_private_key(key: &Pem, now: SystemTime) -> Result<Authority, Error> {
        let parsed = KeyPair::from_pem(key.text());
        Ok(Authority {
            key: parsed.map_err(|_| key.error_with_origin("expected the key that `bosingak setup` wrote"))?,
            now,
        })
    }

    /// Returns the CA's own certificate and key.
    pub fn ca_certificate_and_key(&self) -> Result<CertificateAndKey, Error> {
        let certificate = self.ca_params()?.self_signed(&self.key).map_err(generation_error)?;
        Ok(CertificateAndKey { certificate: certificate.pem(), private_key: self.key.serialize_pem() })
    }

    /// Issues a certificate for a node that clients reach at these host names and addresses.
    pub fn issue_node_certificate(&self, node: u64, hosts: &[String]) -> Result<CertificateAndKey, Error> {
        let name = node_certificate_name(node);
        self.issue(&name, [std::slice::from_ref(&name), hosts].concat(), vec![ServerAuth, ClientAuth])
    }

    /// Issues a client certificate. It names no host, so it cannot be used to impersonate a node.
    pub fn issue_client_certificate(&self, name: &str) -> Result<CertificateAndKey, Error> {
        self.issue(name, Vec::new(), vec![ClientAuth])
    }

    fn issue(
        &self,
        name: &str,
        hosts: Vec<String>,
        purposes: Vec<ExtendedKeyUsagePurpose>,
    ) -> Result<CertificateAndKey, Error> {
        let mut params = self.params(name, hosts, CERTIFICATE_YEARS)?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = purposes;
        // Strict verifiers, such as Python's, require this extension.
        params.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate().map_err(generation_error)?;
        let certificate =
            params.signed_by(&key, &Issuer::new(self.ca_params()?, &self.key)).map_err(generation_error)?;
        Ok(CertificateAndKey { certificate: certificate.pem(), private_key: key.serialize_pem() })
    }

    fn ca_params(&self) -> Result<CertificateParams, Error> {
        let name = format!("Bosingak CA {}", &sha256_hex(self.key.public_key_raw())[..16]);
        let mut params = self.params(&name, Vec::new(), CA_YEARS)?;
        // A path length of 0 allows no intermediate CAs below this one.
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        Ok(params)
    }

    fn params(&self, name: &str, hosts: Vec<String>, years: u32) -> Result<CertificateParams, Error> {
        let mut params = CertificateParams::new(hosts).map_err(generation_error)?;
        params.distinguished_name.push(DnType::CommonName, name);
        // A node whose clock was reset must still be able to connect.
        params.not_before = rcgen::date_time_ymd(1975, 1, 1);
        params.not_after = (self.now + YEAR * years).into();
        Ok(params)
    }
}

fn generation_error(error: rcgen::Error) -> Error {
    // The first argument stands in for the file that an error usually names.
    Error::new("a new certificate", error)
}
