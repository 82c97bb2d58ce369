//! Reads access files, each of which has everything that a client needs to connect to a cluster.

use std::fmt;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::{Connector, Error, Pem};

/// The contents of an access file: the addresses, CA, certificate and API key that a client needs, in TOML.
#[derive(Clone, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Access {
    /// The path of the file, for error messages.
    #[serde(skip)]
    pub(crate) file: String,
    pub(crate) addresses: Vec<String>,
    pub(crate) api_key: Option<String>,
    pub(crate) ca: Option<String>,
    pub(crate) certificate: Option<String>,
    pub(crate) private_key: Option<String>,
}

impl Access {
    /// Reads an access file. An error names the file and the field, and never quotes a secret.
    pub fn read(path: impl AsRef<Path>) -> Result<Access, Error> {
        let file = path.as_ref().display().to_string();
        let text = input::file::read_text(path).map_err(|error| Error::new(&file, error))?;
        let access: Access =
            input::file::parse_tolerating_unicode_spaces(&text, |text| toml::from_str(text)).map_err(|error| {
                // The full error quotes the input, which may be a bare API key.
                let reason = error.message();
                Error::new(&file, format!("expected an access file, as `bosingak setup` writes it: {reason}"))
            })?;
        if access.addresses.is_empty() {
            return Err(Error::new(file, "addresses: expected at least one, such as \"https://10.0.0.1:7300\""));
        }
        if access.certificate.is_some() != access.private_key.is_some() {
            return Err(Error::new(file, "certificate and private_key: expected both or neither"));
        }
        Ok(Access { file, ..access })
    }

    /// Returns the addresses of the nodes that a client contacts first.
    pub fn addresses(&self) -> &[String] {
        &self.addresses
    }

    /// Returns the API key, as `ID.SECRET`.
    pub fn api_key(&self) -> Option<&str> {
        self.api_key.as_deref()
    }

    /// Returns whether the cluster uses TLS.
    pub fn needs_tls(&self) -> bool {
        self.ca.is_some()
            || self.certificate.is_some()
            || self.addresses.iter().any(|address| address.starts_with("https://"))
    }

    /// Returns a connector that trusts the file's CA and presents its certificate.
    pub fn connector(&self) -> Result<Connector, Error> {
        let pem = |field, text: &Option<String>| Some(Pem::new(format!("`{field}` of {}", self.file), text.as_ref()?));
        let pair = pem("certificate", &self.certificate).zip(pem("private_key", &self.private_key));
        let identity = pair.map(|(certificate, key)| certificate.pair_with_private_key(&key)).transpose()?;
        Connector::new(pem("ca", &self.ca).as_ref(), identity)
    }
}

impl fmt::Debug for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Access").field("addresses", &self.addresses).finish_non_exhaustive()
    }
}
