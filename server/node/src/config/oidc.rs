//! The options of company sign-in, `oidc.*`.

use std::path::PathBuf;

use http::Uri;
use tls::Pem;

use super::networks::is_loopback;
use super::{Error, OptionValues};

const REQUIRED_OPTIONS: [&str; 4] = ["oidc.issuer", "oidc.client_id", "oidc.client_secret_file", "oidc.redirect_url"];

/// The console's registration at an OpenID Connect provider.
#[derive(Clone, Debug)]
pub struct OidcConfig {
    pub issuer: String,
    pub client_id: String,
    client_secret_file: PathBuf,
    /// It ends with `/oidc-callback`.
    pub redirect_url: String,
    ca_file: Option<PathBuf>,
}

impl OidcConfig {
    pub(super) fn from_options(values: &OptionValues) -> Result<Option<OidcConfig>, Error> {
        let is_empty = |key: &&str| values.text(key).is_ok_and(|text| text.is_empty());
        if REQUIRED_OPTIONS.iter().all(is_empty) {
            return Ok(None);
        }
        if let Some(key) = REQUIRED_OPTIONS.into_iter().find(is_empty) {
            return Err(values.invalid_value_error(key, "a value, because other options of oidc are set".into()));
        }
        let redirect_url = secure_url(values, "oidc.redirect_url")?;
        if !redirect_url.ends_with("/oidc-callback") {
            let expected = "a URL such as \"https://staff.example.com/console/oidc-callback\"";
            return Err(values.invalid_value_error("oidc.redirect_url", expected.into()));
        }
        Ok(Some(OidcConfig {
            issuer: secure_url(values, "oidc.issuer")?,
            client_id: values.text("oidc.client_id")?,
            client_secret_file: values.credential_file_path("oidc.client_secret_file")?.unwrap_or_default(),
            redirect_url,
            ca_file: values.credential_file_path("oidc.ca_file")?,
        }))
    }

    pub fn has_loopback_issuer(&self) -> bool {
        is_loopback(&self.issuer)
    }

    pub fn read_client_secret(&self) -> Result<String, tls::Error> {
        let origin = "oidc.client_secret_file";
        let text = input::file::read_text(&self.client_secret_file).map_err(|error| tls::Error::new(origin, error))?;
        match text.trim() {
            secret if secret.lines().count() == 1 => Ok(secret.to_owned()),
            _ => Err(tls::Error::new(origin, "expected one line with the secret")),
        }
    }

    /// Reads the CAs for connections to the provider.
    pub fn read_tls_config(&self) -> Result<rustls::ClientConfig, tls::Error> {
        let ca = self.ca_file.as_deref().map(|path| Pem::read("oidc.ca_file".into(), path)).transpose()?;
        tls::client_config(ca.as_ref(), None)
    }
}

fn secure_url(values: &OptionValues, key: &str) -> Result<String, Error> {
    let url = values.text(key)?;
    let is_secure = url.starts_with("https://") || url.starts_with("http://") && is_loopback(&url);
    if is_secure && url.parse::<Uri>().is_ok() && !url.contains(['?', '#', '@']) {
        return Ok(url);
    }
    Err(values.invalid_value_error(key, "an https:// URL without a query, or http:// on loopback".into()))
}
