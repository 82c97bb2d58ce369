//! Client configuration.

use std::sync::Arc;
use std::time::Duration;

use tls::Access;
use tonic::transport::{Channel, Endpoint};

use crate::call::Client;
use crate::call::settings::Settings;
use crate::error::Error;
use crate::retry::Backoff;
use crate::transport::connection::ApiKeyInterceptor;
use crate::transport::dial;

/// The settings of a [`Client`].
#[derive(Clone, Default)]
pub struct Builder {
    settings: Settings,
    api_key_text: Option<String>,
    /// The addresses and credentials from an access file.
    access: Access,
}

impl Client {
    /// Connects with default settings and fetches the partition leaders. See [`Builder::endpoints`] for the format of
    /// `endpoints`.
    pub async fn connect(endpoints: impl AsRef<str>) -> Result<Client, Error> {
        Client::builder().endpoints([endpoints]).connect().await
    }

    /// Returns a builder with default settings.
    pub fn builder() -> Builder {
        Builder::default()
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
            self.settings.endpoints.extend(parts.map(str::to_owned));
        }
        self
    }

    /// Sets the namespace for requests that have none. Default: `default`.
    pub fn namespace(mut self, namespace: impl Into<String>) -> Self {
        self.settings.namespace = namespace.into();
        self
    }

    /// Sets the time limit of a call, including all its attempts. Default: 10 s.
    pub fn timeout(mut self, total: Duration) -> Self {
        self.settings.retry_policy.total = total;
        self
    }

    /// Sets the time limit of one attempt, after which another node is tried. Default: 3 s.
    pub fn attempt_timeout(mut self, attempt: Duration) -> Self {
        self.settings.retry_policy.attempt = attempt;
        self
    }

    /// Sets the maximum number of attempts per call; 1 disables retries. Default: 32.
    pub fn attempts_max(mut self, attempts: u32) -> Self {
        self.settings.retry_policy.attempts_max = attempts.max(1);
        self
    }

    /// Sets the delay between attempts. Default: 50 ms, doubling up to 1 s, with up to 50 % jitter.
    pub fn backoff(mut self, backoff: Backoff) -> Self {
        self.settings.retry_policy.backoff = backoff;
        self
    }

    /// Sets the time limit for establishing a connection. Default: 1 s.
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.settings.connect_timeout = timeout;
        self
    }

    /// Sets whether a call goes directly to the leader for its id. Default: true. With false, all calls go to one node,
    /// which forwards them.
    pub fn routing(mut self, routing: bool) -> Self {
        self.settings.routes_to_leader = routing;
        self
    }

    /// Sets the API key that is sent with every call, as `ID.SECRET`. Default: none.
    pub fn api_key(mut self, key: impl Into<String>) -> Self {
        self.api_key_text = Some(key.into());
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
        self.settings.dialer = Some(Arc::new(dial));
        self
    }

    /// Sets the generator of request ids and missing trigger ids. Default: a UUIDv7 with the server's time, estimated
    /// from its last response.
    pub fn ids(mut self, ids: impl Fn() -> String + Send + Sync + 'static) -> Self {
        self.settings.id_generator = Some(Arc::new(ids));
        self
    }

    /// Builds a client that connects on first use. Fails only if the settings are invalid.
    pub fn connect_lazy(mut self) -> Result<Client, Error> {
        if self.settings.endpoints.is_empty() {
            let addresses = self.access.addresses().to_vec();
            self = self.endpoints(addresses);
        }
        if let Some(key) = self.api_key_text.take().or_else(|| self.access.api_key().map(str::to_owned)) {
            self.settings.api_key = ApiKeyInterceptor::new(&key)?;
        }
        let Builder { mut settings, access, .. } = self;
        if settings.endpoints.is_empty() {
            return Err(Error::invalid("endpoints", "at least one is needed, as in http://127.0.0.1:7300"));
        }
        if settings.retry_policy.total.is_zero() || settings.retry_policy.attempt.is_zero() {
            return Err(Error::invalid("timeout", "must be greater than zero"));
        }
        settings.uses_tls =
            access.needs_tls() || settings.endpoints.iter().any(|endpoint| endpoint.starts_with("https://"));
        let seeds = settings.endpoints.iter().map(|endpoint| Ok(settings.parse_endpoint(endpoint)?.uri().clone()));
        let seeds = seeds.collect::<Result<Vec<_>, Error>>()?;
        settings.endpoints = settings.endpoints.iter().map(|endpoint| settings.normalize_endpoint(endpoint)).collect();
        if settings.uses_tls && settings.dialer.is_none() {
            let connector = access.connector().map_err(|error| Error::invalid("access", error.to_string()))?;
            settings.dialer = Some(dial::tls_dialer(connector, seeds));
        }
        Ok(Client::new(settings))
    }

    /// Builds a client and fetches the partition leaders. Fails if no node responds in time.
    pub async fn connect(self) -> Result<Client, Error> {
        let client = self.connect_lazy()?;
        client.leaders().await?;
        Ok(client)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_of_addresses_is_split_and_completed() {
        let settings = Builder::default().endpoints(["a:1, http://b:2/", "c:3"]).settings;
        let endpoints: Vec<_> =
            settings.endpoints.iter().map(|endpoint| settings.normalize_endpoint(endpoint)).collect();
        assert_eq!(endpoints, ["http://a:1", "http://b:2", "http://c:3"]);
    }

    #[tokio::test]
    async fn an_invalid_address_is_rejected() {
        for (endpoints, expected) in [
            (vec![], "at least one"),
            (vec!["host"], "no port"),
            (vec!["https://a:1", "http://b:1"], "not https://"),
            (vec!["ftp://host:1"], "not http://"),
            (vec!["http://[:1"], "not a valid address"),
        ] {
            let refused = Builder::default().endpoints(endpoints.iter()).connect_lazy();
            let error = refused.err().expect("refused").to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
