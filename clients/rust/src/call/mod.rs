//! The [`Client`] type and its call loop: pick a node, make an attempt, and let [`crate::retry`] decide what follows.
//!
//! `ids` generates ids, whose timestamps follow the server's clock. `send` makes any unary call, and `reconnect`
//! reopens the stream of a watch.

pub(crate) mod ids;
mod pagination;
pub(crate) mod reconnect;
mod send;
pub(crate) mod settings;
mod type_erased;

use std::collections::HashMap;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use proto::v1::executor_service_client::ExecutorServiceClient;
use proto::v1::{LeadersRequest, LeadersResponse};
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use crate::error::{Error, Reason};
use crate::leaders::Leaders;
use crate::retry::{Attempts, Next, Policy, Target};
use crate::route;
use crate::transport::connection::Connection;
use ids::ServerTime;
use settings::Settings;

/// The maximum response size. It fits a page of 1,000 triggers with full payloads.
pub(crate) const MESSAGE_BYTES_MAX: usize = 80 << 20;

/// A client of one cluster. It is cheap to clone, and clones share their connections and leader cache.
///
/// A mutating call carries an idempotency key (a request id, or the trigger's id) that is fixed before the first
/// attempt. A retry after an unknown outcome therefore returns the first result. `Ok` means that the change is durable
/// on a majority of a partition's replicas. Dropping a call's future leaves its outcome unknown.
#[derive(Clone)]
pub struct Client {
    pub(crate) inner: Arc<SharedState>,
    pub(crate) policy: Policy,
}

/// The state that clones of a client share.
pub(crate) struct SharedState {
    created_at: Instant,
    leaders: Mutex<Leaders>,
    channels: Mutex<HashMap<String, Connection>>,
    server_time: ServerTime,
    settings: Settings,
}

/// The routing and retry options of one call.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CallOptions {
    /// The partition that the call is for, if known.
    pub partition: Option<u32>,
    /// Whether the call may be retried after an unknown outcome.
    pub is_idempotent: bool,
    /// The time that the server may wait in a long poll. It is added to the call's time limits.
    pub long_poll_wait: Duration,
}

impl CallOptions {
    /// Returns the options for an idempotent call to any node.
    pub(crate) fn idempotent() -> Self {
        CallOptions { is_idempotent: true, ..CallOptions::default() }
    }

    /// Returns the options for a call that is not idempotent.
    pub(crate) fn not_idempotent() -> Self {
        CallOptions::default()
    }
}

impl Client {
    pub(crate) fn new(settings: Settings) -> Client {
        let inner = SharedState {
            created_at: Instant::now(),
            leaders: Mutex::new(Leaders::new(settings.endpoints.clone())),
            channels: Mutex::default(),
            server_time: ServerTime::default(),
            settings,
        };
        Client { policy: inner.settings.retry_policy, inner: Arc::new(inner) }
    }

    /// Returns a clone of this client with another retry policy.
    pub fn with_policy(&self, policy: Policy) -> Client {
        Client { inner: self.inner.clone(), policy }
    }

    /// Returns the configured endpoints.
    pub fn endpoints(&self) -> &[String] {
        &self.inner.settings.endpoints
    }

    /// Returns the retry policy.
    pub fn policy(&self) -> Policy {
        self.policy
    }

    /// Returns the number of partitions in the cluster, or 0 until the leaders have been fetched.
    pub fn partitions(&self) -> u32 {
        self.inner.leaders.lock().partitions()
    }

    /// Fetches the leader of each partition, and updates the leader cache.
    pub async fn leaders(&self) -> Result<LeadersResponse, Error> {
        let response = self
            .call_with_retries(CallOptions::idempotent(), LeadersRequest {}, |channel, request| async move {
                ExecutorServiceClient::new(channel).leaders(request).await
            })
            .await?;
        // Ignore invalid endpoints.
        let settings = &self.inner.settings;
        let valid_endpoint =
            |endpoint: &String| settings.parse_endpoint(endpoint).ok().map(|_| settings.normalize_endpoint(endpoint));
        let reported = response
            .leaders
            .iter()
            .map(|leader| (leader.partition, valid_endpoint(&leader.endpoint).unwrap_or_default(), leader.term));
        let mut leaders = self.inner.leaders.lock();
        // Record each partition's leader, and remember all nodes of the cluster as endpoints to fall back to.
        leaders.learned(self.monotonic_now(), reported);
        response.endpoints.iter().filter_map(valid_endpoint).for_each(|endpoint| leaders.met(&endpoint));
        drop(leaders);
        Ok(response)
    }

    /// Returns the time since the client was created.
    pub(crate) fn monotonic_now(&self) -> Duration {
        self.inner.created_at.elapsed()
    }

    pub(crate) fn new_request_id(&self) -> String {
        self.inner
            .settings
            .id_generator
            .as_ref()
            .map_or_else(|| self.inner.server_time.new_timestamped_uuid(self.monotonic_now()), |ids| ids())
    }

    /// Fills in the default namespace and a new id for the request or its trigger, where they are empty.
    pub(crate) fn fill_namespace_and_generated_id(&self, namespace: &mut String, request_id: &mut String) {
        self.fill_namespace_if_empty(namespace);
        if request_id.is_empty() {
            *request_id = self.new_request_id();
        }
    }

    pub(crate) fn fill_namespace_if_empty(&self, namespace: &mut String) {
        if namespace.is_empty() {
            namespace.clone_from(&self.inner.settings.namespace);
        }
    }

    /// Returns the options for an idempotent call to the leader of the partition that has this id.
    pub(crate) fn call_options_for_id(&self, namespace: &str, id: &str) -> CallOptions {
        let partition = if self.inner.settings.routes_to_leader {
            route::partition(namespace, id, self.partitions())
        } else {
            None
        };
        CallOptions { partition, ..CallOptions::idempotent() }
    }

    /// Returns the endpoint that a call for this id would try first. Use it to group the items of a batch by node.
    pub fn endpoint_of(&self, namespace: &str, id: &str) -> String {
        let mut namespace = namespace.to_owned();
        self.fill_namespace_if_empty(&mut namespace);
        self.inner.pick_endpoint(self.monotonic_now(), self.call_options_for_id(&namespace, id).partition)
    }

    /// Makes a call, and retries it as the policy allows. `request` is cloned for each attempt.
    pub(crate) async fn call_with_retries<Req, Res, F, Fut>(
        &self,
        options: CallOptions,
        request: Req,
        send: F,
    ) -> Result<Res, Error>
    where
        Req: Clone,
        F: Fn(Connection, Request<Req>) -> Fut,
        Fut: Future<Output = Result<Response<Res>, Status>>,
    {
        self.refresh_leaders_if_due(options);
        // `total` is the timeout of the whole call, and `attempt` that of one attempt.
        let policy = Policy {
            total: self.policy.total.saturating_add(options.long_poll_wait),
            attempt: self.policy.attempt.saturating_add(options.long_poll_wait),
            ..self.policy
        };
        let mut attempts = Attempts::new(policy, self.monotonic_now(), options.is_idempotent);
        let mut next_endpoint: Option<String> = None;
        let mut last_error = None;
        // The first node that could not serve the call's partition. The whole partition may be down, so the node is
        // marked as failed only if another node then succeeds.
        let mut suspect_endpoint: Option<String> = None;
        loop {
            let Some(timeout) = attempts.begin(self.monotonic_now()) else {
                // The deadline has passed. `verdict` chooses the call's error from the errors of all its attempts.
                return Err(attempts.verdict(last_error.unwrap_or(Error::TimedOut { after: policy.total })));
            };
            let endpoint = next_endpoint
                .take()
                .unwrap_or_else(|| self.inner.pick_endpoint(self.monotonic_now(), options.partition));
            let error = match self.attempt_call(&endpoint, timeout, request.clone(), &send).await {
                Ok(response) => {
                    if let Some(suspect) = suspect_endpoint.filter(|suspect| *suspect != endpoint) {
                        self.inner.leaders.lock().failed(self.monotonic_now(), &suspect);
                    }
                    return Ok(response);
                }
                Err(error) => error,
            };
            // Record the failure, and decide whether and where to retry. The random number is for the jitter.
            match attempts.failed(self.monotonic_now(), &error, rand::random()) {
                Next::GiveUp => {
                    // A call that cannot be retried, such as a poll, still marks the node as failed, so that the next
                    // call goes to another one.
                    if !options.is_idempotent && error.is_retryable() {
                        self.reroute_after_failure(options.partition, &endpoint, Target::Other);
                    }
                    return Err(attempts.verdict(error));
                }
                // `target` is the node for the retry: the same one, any other one, or the leader that the error names.
                Next::Again { after, target } => {
                    next_endpoint = match (target, error.reason()) {
                        (Target::Other, Some(Reason::NotLeader | Reason::NoQuorum | Reason::OutcomeUnknown)) => {
                            suspect_endpoint.get_or_insert_with(|| endpoint.clone());
                            self.inner.leaders.lock().next_endpoint_after(self.monotonic_now(), &endpoint)
                        }
                        (target, _) => self.reroute_after_failure(options.partition, &endpoint, target),
                    };
                    last_error = Some(error);
                    if !after.is_zero() {
                        tokio::time::sleep(after).await;
                    }
                }
            }
        }
    }

    pub(crate) async fn attempt_call<Req, Res, F, Fut>(
        &self,
        endpoint: &str,
        timeout: Duration,
        request: Req,
        send: &F,
    ) -> Result<Res, Error>
    where
        F: Fn(Connection, Request<Req>) -> Fut,
        Fut: Future<Output = Result<Response<Res>, Status>>,
    {
        let channel = self.inner.connection_to(endpoint)?;
        let mut request = Request::new(request);
        request.set_timeout(timeout);
        match tokio::time::timeout(timeout, send(channel, request)).await {
            Ok(Ok(response)) => {
                self.inner.server_time.update_from_response(self.monotonic_now(), response.metadata());
                Ok(response.into_inner())
            }
            Ok(Err(status)) => {
                self.inner.server_time.update_from_response(self.monotonic_now(), status.metadata());
                Err(Error::from_status(&status, endpoint, timeout))
            }
            Err(_) => Err(Error::TimedOut { after: timeout }),
        }
    }

    /// Updates the leader cache after a failure. Returns the endpoint for the next attempt, or `None` to pick one.
    pub(crate) fn reroute_after_failure(
        &self,
        partition: Option<u32>,
        endpoint: &str,
        target: Target,
    ) -> Option<String> {
        let mut leaders = self.inner.leaders.lock();
        match target {
            Target::Same => Some(endpoint.to_owned()),
            Target::Other => {
                leaders.failed(self.monotonic_now(), endpoint);
                None
            }
            // Ignore an invalid leader hint.
            Target::Leader(leader) if self.inner.settings.parse_endpoint(&leader).is_err() => None,
            Target::Leader(leader) => {
                let leader = self.inner.settings.normalize_endpoint(&leader);
                if let Some(partition) = partition {
                    // Cache the leader that the error has named.
                    leaders.hinted(partition, &leader);
                }
                Some(leader)
            }
        }
    }

    /// Refreshes the leader cache in a background task, if the call is routed by partition and a refresh is due.
    fn refresh_leaders_if_due(&self, options: CallOptions) {
        // `take_refresh` is true at most once per cool-down period, so concurrent calls start only one refresh.
        if options.partition.is_none() || !self.inner.leaders.lock().take_refresh(self.monotonic_now()) {
            return;
        }
        let client = self.clone();
        tokio::spawn(async move {
            if let Err(error) = client.leaders().await {
                tracing::debug!(%error, "could not refresh the partition leaders");
            }
        });
    }
}

/// Waits up to `timeout` for a stream to `endpoint` to open.
pub(crate) async fn open_stream<T>(
    endpoint: &str,
    timeout: Duration,
    opening: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, Error> {
    let response = tokio::time::timeout(timeout, opening).await.map_err(|_| Error::TimedOut { after: timeout })?;
    response.map(Response::into_inner).map_err(|status| Error::from_status(&status, endpoint, timeout))
}

impl SharedState {
    pub(crate) fn pick_endpoint(&self, now: Duration, partition: Option<u32>) -> String {
        self.leaders.lock().pick(now, partition).to_owned()
    }

    /// Returns the connection to an endpoint. It is created on first use, is never evicted, and reconnects by itself.
    pub(crate) fn connection_to(&self, endpoint: &str) -> Result<Connection, Error> {
        let endpoint = &self.settings.normalize_endpoint(endpoint);
        let mut channels = self.channels.lock();
        if let Some(channel) = channels.get(endpoint) {
            return Ok(channel.clone());
        }
        let parsed_endpoint = self
            .settings
            .parse_endpoint(endpoint)?
            .connect_timeout(self.settings.connect_timeout)
            .tcp_nodelay(true)
            // Only a connection with an open call sends pings. Some proxies close an idle one for "too many pings".
            .http2_keep_alive_interval(timeouts::PING_INTERVAL)
            .keep_alive_timeout(timeouts::PING_TIMEOUT)
            .initial_stream_window_size(4 << 20)
            .initial_connection_window_size(16 << 20);
        let dial = self.settings.dialer.as_deref().unwrap_or(&crate::transport::dial::tcp_channel);
        let channel = Connection::new(dial(parsed_endpoint), self.settings.api_key.clone());
        channels.insert(endpoint.to_owned(), channel.clone());
        Ok(channel)
    }
}
