//! The settings of a client, and the validation of endpoints.

use std::sync::Arc;
use std::time::Duration;

use tonic::transport::Endpoint;

use crate::error::Error;
use crate::retry::Policy;
use crate::transport::connection::ApiKeyInterceptor;
use crate::transport::dial::Dialer;

/// The values that the builder collects. Its methods describe them.
#[derive(Clone)]
pub(crate) struct Settings {
    pub endpoints: Vec<String>,
    pub namespace: String,
    pub retry_policy: Policy,
    pub connect_timeout: Duration,
    pub routes_to_leader: bool,
    pub api_key: ApiKeyInterceptor,
    pub dialer: Option<Dialer>,
    /// Whether all connections use TLS. Set when the client is built.
    pub uses_tls: bool,
    pub id_generator: Option<IdGenerator>,
}

/// A generator of request ids.
pub(crate) type IdGenerator = Arc<dyn Fn() -> String + Send + Sync>;

impl Default for Settings {
    fn default() -> Self {
        Settings {
            endpoints: Vec::new(),
            namespace: String::new(),
            retry_policy: Policy::default(),
            connect_timeout: timeouts::CONNECT_TIMEOUT,
            routes_to_leader: true,
            api_key: ApiKeyInterceptor::default(),
            dialer: None,
            uses_tls: false,
            id_generator: None,
        }
    }
}

impl Settings {
    /// Normalizes an endpoint, so that each has one spelling. Nodes advertise endpoints without a scheme.
    pub(crate) fn normalize_endpoint(&self, text: &str) -> String {
        let text = text.trim_end_matches('/');
        let scheme = if self.uses_tls { "https" } else { "http" };
        if text.contains("://") { text.to_owned() } else { format!("{scheme}://{text}") }
    }

    /// Parses and validates an endpoint, whether it is configured or comes from a leader hint.
    pub(crate) fn parse_endpoint(&self, endpoint: &str) -> Result<Endpoint, Error> {
        let endpoint = self.normalize_endpoint(endpoint);
        let invalid = |message: &str| Error::invalid("endpoint", format!("{endpoint:?} {message}"));
        let parsed_endpoint = Endpoint::from_shared(endpoint.clone()).map_err(|_| invalid("is not a valid address"))?;
        let uri = parsed_endpoint.uri();
        match (uri.scheme_str(), uri.port_u16()) {
            (Some("https"), _) if self.uses_tls => Ok(parsed_endpoint),
            _ if self.uses_tls => {
                Err(invalid("is not https://host:port, but the access file or another address has TLS"))
            }
            (Some("http"), Some(_)) => Ok(parsed_endpoint),
            (Some("http"), None) => Err(invalid("has no port; the server's default is 7300")),
            _ => Err(invalid("is not http://host:port or https://host:port")),
        }
    }
}
