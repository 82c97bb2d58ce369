//! The section `tls`.

use std::path::PathBuf;

use super::{Error, OptionValues};

/// The `tls.*` options of a node that uses TLS.
#[derive(Clone, Debug)]
pub struct TlsConfig {
    /// Whether the node also accepts plaintext, and connects in plaintext to nodes without TLS.
    pub allows_plaintext: bool,
    /// `tls.ca_file`.
    pub ca_file: PathBuf,
    /// `tls.certificate_file` and `tls.private_key_file`.
    pub node_certificate: CertificateFiles,
    /// `tls.public_certificate_file` and `tls.public_private_key_file`: a second certificate, which the client port
    /// presents to callers that request one of its host names (SNI).
    pub public_certificate: Option<CertificateFiles>,
    /// `tls.client_certificates` is "required".
    pub requires_client_certificates: bool,
}

/// The files of a certificate and its key.
#[derive(Clone, Debug)]
pub struct CertificateFiles {
    /// The certificate, followed by those of intermediate CAs.
    pub certificate: PathBuf,
    pub private_key: PathBuf,
}

impl TlsConfig {
    pub(super) fn from_options(values: &OptionValues) -> Result<Option<TlsConfig>, Error> {
        // The modes are "off", "on" (only TLS), "migrate" (TLS and plaintext) and "auto", which means "on" if a
        // certificate is set, and "off" otherwise.
        let mode = values.text("tls.mode")?;
        let requires_client_certificates = values.text("tls.client_certificates")? == "required";
        let requires_api_key =
            values.credential_file_path("api.keys_file")?.is_some() && !values.is_true("api.anonymous")?;
        let accepts_only_tls = mode == "on" || mode == "auto";
        if requires_client_certificates && !(accepts_only_tls && requires_api_key) {
            let expected = "\"off\", unless tls.mode is \"on\" and every caller needs a key of api.keys_file";
            return Err(values.invalid_value_error("tls.client_certificates", expected.into()));
        }
        if mode == "off" {
            return Ok(None);
        }
        let ca = values.credential_file_path("tls.ca_file")?;
        let node = certificate_files(values, "tls.certificate_file", "tls.private_key_file")?;
        let public = certificate_files(values, "tls.public_certificate_file", "tls.public_private_key_file")?;
        let missing = |key| {
            Err(values.invalid_value_error(key, "a PEM file, which TLS needs; `bosingak setup` writes it".into()))
        };
        match (ca, node) {
            (Some(ca), Some(node)) => Ok(Some(TlsConfig {
                allows_plaintext: !accepts_only_tls,
                ca_file: ca,
                node_certificate: node,
                public_certificate: public,
                requires_client_certificates,
            })),
            (None, None) if mode == "auto" && public.is_none() && !requires_client_certificates => Ok(None),
            (_, None) => missing("tls.certificate_file"),
            (None, _) => missing("tls.ca_file"),
        }
    }
}

fn certificate_files(
    values: &OptionValues,
    certificate_option: &str,
    private_key_option: &str,
) -> Result<Option<CertificateFiles>, Error> {
    match (values.credential_file_path(certificate_option)?, values.credential_file_path(private_key_option)?) {
        (Some(certificate), Some(private_key)) => Ok(Some(CertificateFiles { certificate, private_key })),
        (None, None) => Ok(None),
        (Some(_), None) => {
            Err(values
                .invalid_value_error(private_key_option, format!("a PEM file, because {certificate_option} is set")))
        }
        (None, Some(_)) => {
            Err(values
                .invalid_value_error(certificate_option, format!("a PEM file, because {private_key_option} is set")))
        }
    }
}
