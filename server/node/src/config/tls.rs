//! The section `tls`.

use std::path::PathBuf;

use super::{Error, OptionValues};

/// The `tls.*` options of a node that uses TLS.
#[derive(Clone, Debug)]
pub struct TlsConfig {
    /// Whether the node also accepts plaintext, and connects in plaintext to nodes without TLS.
    pub migrate: bool,
    /// `tls.ca_file`.
    pub ca: PathBuf,
    /// `tls.certificate_file` and `tls.private_key_file`.
    pub node: CertificateFiles,
    /// `tls.public_certificate_file` and `tls.public_private_key_file`.
    pub public: Option<CertificateFiles>,
    /// `tls.client_certificates` is "required".
    pub client_certificates: bool,
}

/// The files of a certificate and its key.
#[derive(Clone, Debug)]
pub struct CertificateFiles {
    /// The certificate, followed by those of intermediate CAs.
    pub certificate: PathBuf,
    pub private_key: PathBuf,
}

impl TlsConfig {
    pub(super) fn check(values: &OptionValues) -> Result<Option<TlsConfig>, Error> {
        let mode = values.text("tls.mode")?;
        let client_certificates = values.text("tls.client_certificates")? == "required";
        let needs_keys = values.key_file_path("api.keys_file")?.is_some() && !values.is_true("api.anonymous")?;
        if client_certificates && !(mode == "on" && needs_keys) {
            let expected = "\"off\", unless tls.mode is \"on\" and every caller needs a key of api.keys_file";
            return Err(values.invalid_value("tls.client_certificates", expected.into()));
        }
        if mode == "off" {
            return Ok(None);
        }
        let ca = values.key_file_path("tls.ca_file")?;
        let node = certificate_files(values, "tls.certificate_file", "tls.private_key_file")?;
        let public = certificate_files(values, "tls.public_certificate_file", "tls.public_private_key_file")?;
        let missing =
            |key| Err(values.invalid_value(key, "a PEM file, which TLS needs; `bosingak setup` writes it".into()));
        match (ca, node) {
            (Some(ca), Some(node)) => {
                Ok(Some(TlsConfig { migrate: mode != "on", ca, node, public, client_certificates }))
            }
            (None, None) if mode == "auto" && public.is_none() => Ok(None),
            (_, None) => missing("tls.certificate_file"),
            (None, _) => missing("tls.ca_file"),
        }
    }
}

fn certificate_files(values: &OptionValues, certificate: &str, key: &str) -> Result<Option<CertificateFiles>, Error> {
    match (values.key_file_path(certificate)?, values.key_file_path(key)?) {
        (Some(certificate), Some(private_key)) => Ok(Some(CertificateFiles { certificate, private_key })),
        (None, None) => Ok(None),
        (Some(_), None) => Err(values.invalid_value(key, format!("a PEM file, because {certificate} is set"))),
        (None, Some(_)) => Err(values.invalid_value(certificate, format!("a PEM file, because {key} is set"))),
    }
}
