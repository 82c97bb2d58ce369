//! Client configuration.

use std::sync::Arc;
use std::time::Duration;

use tls::Access;
use tonic::transport::{Channel, Endpoint};

use crate::call::Client;
use crate::connection::ApiKey;
use crate::dial::{self, Dial};
use crate::error::Error;
use crate::retry::{Backoff, Policy};

/// A generator of request ids.
pub(crate) type Ids = Arc<dyn Fn() -> String + Send + Sync>;

/// The settings of a [`Client`].
#[derive(Clone)]
pub struct Builder {
    pub(crate) endpoints: Vec<String>,
    pub(crate) namespace: String,
    pub(crate) policy: Policy,
    pub(crate) connect_timeout: Duration,
    pub(crate) routing: bool,
    pub(crate) api_key: ApiKey,
    given_key: Option<String>,
    pub(crate) dial: Option<Dial>,
    access: Access,
    /// Whether all connections use TLS. Set when the client is built.
    secure: bool,
    pub(crate) ids: Option<Ids>,
}

impl Default for Builder {
    fn default() -> Self {
        Builder {
            endpoints: Vec::new(),
            namespace: String::new(),
            policy: Policy::default(),
            connect_timeout: Duration::from_secs(1),
            routing: true,
            api_key: ApiKey::default(),
            given_key: None,
            dial: None,
            access: Access::default(),
            secure: false,
            ids: None,
        }
    }
}

impl Builder {
    /// Adds seed nodes, as `http://host:port` or `host:port`. One string may hold several, separated by commas.
    ///
    /// One reachable node is enough, but list all of them if possible. With `https://`, all connections use TLS and
    /// trust the system's CAs, unless [`access`](Self::access) names others.
    pub fn endpoints<T: AsRef<str>>(mut self, endpoints: impl IntoIterator<Item = T>) -> Self {
        for text in endpoints {
            let parts = text.as_ref().split(',').map(str::trim).filter(|part| !part.is_empty());
            self.endpoints.extend(parts.map(str::to_owned));
        }
        self
    }

    /// Sets the namespace for requests that have none. Default: `default`.
    pub fn namespace(mut self, namespace: impl Into<String>) -> Self {
        self.namespace = namespace.into();
        self
    }

    /// Sets the time limit of a call, including all its attempts. Default: 10 s.
    pub fn timeout(mut self, total: Duration) -> Self {
        self.policy.total = total;
        self
    }

    /// Sets the time limit of one attempt, after which another node is tried. Default: 3 s.
    pub fn attempt_timeout(mut self, attempt: Duration) -> Self {
        self.policy.attempt = attempt;
        self
    }

    /// Sets the maximum number of attempts per call; 1 disables retries. Default: 32.
    pub fn attempts_max(mut self, attempts: u32) -> Self {
        self.policy.attempts_max = attempts.max(1);
        self
    }

    /// Sets the delay between attempts. Default: 50 ms, doubling up to 1 s, with up to 50 % jitter.
    pub fn backoff(mut self, backoff: Backoff) -> Self {
        self.policy.backoff = backoff;
        self
    }

    /// Sets the time limit for establishing a connection. Default: 1 s.
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.connect_timeout = timeout;
        self
    }

    /// Sets whether a call goes directly to the leader for its id. Default: true. With false, all calls go to one node,
    /// which forwards them.
    pub fn routing(mut self, routing: bool) -> Self {
        self.routing = routing;
        self
    }

    /// Sets the API key that is sent with every call, as `ID.SECRET`. Default: none.
    pub fn api_key(mut self, key: impl Into<String>) -> Self {
        self.given_key = Some(key.into());
        self
    }

    /// Uses the addresses, CA, certificate and API key of an access file. [`endpoints`](Self::endpoints) and
    /// [`api_key`](Self::api_key) take precedence.
    pub fn access(mut self, access: Access) -> Self {
        self.access = access;
        self
    }

    /// Sets the function that opens a channel to an endpoint, so that tests and simulations can connect in memory.
    /// Default: connect over TCP on first use.
    pub fn dial(mut self, dial: impl Fn(Endpoint) -> Channel + Send + Sync + 'static) -> Self {
        self.dial = Some(Arc::new(dial));
        self
    }

    /// Sets the generator of request ids and missing trigger ids. Default: a UUIDv7 with the server's time, estimated
    /// from its last response.
    pub fn ids(mut self, ids: impl Fn() -> String + Send + Sync + 'static) -> Self {
        self.ids = Some(Arc::new(ids));
        self
    }

    /// Builds a client that connects on first use. Fails only if the settings are invalid.
    pub fn connect_lazy(mut self) -> Result<Client, Error> {
        if self.endpoints.is_empty() {
            let addresses = self.access.addresses().to_vec();
            self = self.endpoints(addresses);
        }
        if let Some(given) = self.given_key.take().or_else(|| self.access.api_key().map(str::to_owned)) {
            self.api_key = ApiKey::new(&given)?;
        }
        if self.endpoints.is_empty() {
            return Err(Error::invalid("endpoints", "at least one is needed, as in http://127.0.0.1:7300"));
        }
        if self.policy.total.is_zero() || self.policy.attempt.is_zero() {
            return Err(Error::invalid("timeout", "must be greater than zero"));
        }
        self.secure = self.access.needs_tls() || self.endpoints.iter().any(|it| it.starts_with("https://"));
        let seeds = self.endpoints.iter().map(|endpoint| Ok(self.checked(endpoint)?.uri().clone()));
        let seeds = seeds.collect::<Result<Vec<_>, Error>>()?;
        self.endpoints = self.endpoints.iter().map(|endpoint| self.normal(endpoint)).collect();
        if self.secure && self.dial.is_none() {
            let connector = self.access.connector().map_err(|error| Error::invalid("access", error.to_string()))?;
            self.dial = Some(dial::secure(connector, seeds));
        }
        Ok(Client::new(self))
    }

    /// Builds a client and fetches the partition leaders. Fails if no node responds in time.
    pub async fn connect(self) -> Result<Client, Error> {
        let client = self.connect_lazy()?;
        client.leaders().await?;
        Ok(client)
    }

    /// Normalizes an endpoint, so that each has one spelling. Nodes advertise endpoints without a scheme.
    pub(crate) fn normal(&self, text: &str) -> String {
        let (text, scheme) = (text.trim_end_matches('/'), if self.secure { "https" } else { "http" });
        if text.contains("://") { text.to_owned() } else { format!("{scheme}://{text}") }
    }

    /// Parses and validates an endpoint, whether it is configured or comes from a leader hint.
    pub(crate) fn checked(&self, endpoint: &str) -> Result<Endpoint, Error> {
        let endpoint = self.normal(endpoint);
        let invalid = |message: &str| Error::invalid("endpoint", format!("{endpoint:?} {message}"));
        let dialled = Endpoint::from_shared(endpoint.clone()).map_err(|_| invalid("is not a valid address"))?;
        let uri = dialled.uri();
        match (uri.scheme_str(), uri.port_u16()) {
            (Some("https"), _) if self.secure => Ok(dialled),
            _ if self.secure => {
                Err(invalid("is not https://host:port, but the access file or another address has TLS"))
            }
            (Some("http"), Some(_)) => Ok(dialled),
            (Some("http"), None) => Err(invalid("has no port; the server's default is 7300")),
            _ => Err(invalid("is not http://host:port or https://host:port")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_of_addresses_is_split_and_completed() {
        let builder = Builder::default().endpoints(["a:1, http://b:2/", "c:3"]);
        let endpoints: Vec<_> = builder.endpoints.iter().map(|endpoint| builder.normal(endpoint)).collect();
        assert_eq!(endpoints, ["http://a:1", "http://b:2", "http://c:3"]);
    }

    #[tokio::test]
    async fn what_cannot_be_an_address_is_refused() {
        for (endpoints, said) in [
            (vec![], "at least one"),
            (vec!["host"], "no port"),
            (vec!["https://a:1", "http://b:1"], "not https://"),
            (vec!["ftp://host:1"], "not http://"),
            (vec!["http://[:1"], "not a valid address"),
        ] {
            let refused = Builder::default().endpoints(endpoints.iter()).connect_lazy();
            let error = refused.err().expect("refused").to_string();
            assert!(error.contains(said), "{error}");
        }
    }
}
