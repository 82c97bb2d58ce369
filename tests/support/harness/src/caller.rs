//! A minimal client that retries a request with the same ids, and moves to another node if one does not respond.

use std::future::Future;
use std::io;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use hyper_util::rt::TokioIo;
use proto::admin::v1::cluster_service_client::ClusterServiceClient;
use proto::calls::Request;
use proto::v1::executor_service_client::ExecutorServiceClient;
use proto::v1::scheduler_service_client::SchedulerServiceClient;
use proto::v1::topic_service_client::TopicServiceClient;
use tls::Connector;
use tokio::net::TcpStream;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::{Channel, Endpoint, Uri};

use crate::call::Problem;
use crate::{Error, Result};

/// A message may hold a batch of 1,000 with large payloads.
const MESSAGE_BYTES_MAX: usize = 80 << 20;

/// The TLS connector of every channel, once this process has started a cluster with TLS.
pub(crate) static CONNECTOR: OnceLock<Connector> = OnceLock::new();

/// The API key of this process's calls, once it has one.
static API_KEY: OnceLock<String> = OnceLock::new();

/// Channels to all nodes of a cluster.
#[derive(Debug)]
pub struct Caller {
    channels: Vec<(String, Channel)>,
    at: AtomicUsize,
    /// The timeout of one attempt.
    pub attempt_within: Duration,
    /// The time limit for all attempts of a call.
    pub call_within: Duration,
}

/// Creates a channel to one node, with keep-alives that detect a dead or stopped node. Fails if the endpoint is not a
/// URL.
pub fn channel(endpoint: &str) -> Result<Channel> {
    let endpoint = if endpoint.contains("://") { endpoint.to_owned() } else { format!("http://{endpoint}") };
    let endpoint = Endpoint::from_shared(endpoint.clone())
        .map_err(|error| Error(format!("endpoint {endpoint}: {error}")))?
        .connect_timeout(Duration::from_millis(500))
        .http2_keep_alive_interval(Duration::from_secs(2))
        .keep_alive_timeout(Duration::from_secs(2))
        .keep_alive_while_idle(true)
        .initial_stream_window_size(4 << 20)
        .initial_connection_window_size(16 << 20);
    Ok(connect_lazy(&endpoint))
}

fn connect_lazy(endpoint: &Endpoint) -> Channel {
    let Some(connector) = CONNECTOR.get() else { return endpoint.connect_lazy() };
    endpoint.connect_with_connector_lazy(tower::service_fn(move |uri: Uri| async move {
        let host = uri.host().unwrap_or_default();
        let stream = TcpStream::connect((host, uri.port_u16().unwrap_or_default())).await?;
        stream.set_nodelay(true)?;
        io::Result::Ok(TokioIo::new(connector.connect(host, stream).await?))
    }))
}

/// Makes [`send`], [`request`] and the executors of this process present an API key. A second call fails.
pub fn use_api_key(key: &str) -> Result<()> {
    API_KEY.set(key.to_owned()).map_err(|_| Error::new("this process has an API key already"))
}

/// Returns the key of [`use_api_key`].
#[must_use]
pub fn api_key() -> Option<&'static str> {
    API_KEY.get().map(String::as_str)
}

/// Returns a request with this process's API key, if it has one.
pub fn request<T>(message: T) -> tonic::Request<T> {
    request_with_key(message, api_key())
}

/// Leaves out a key that is not a valid header, so that the node rejects the call.
pub(crate) fn request_with_key<T>(message: T, key: Option<&str>) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    if let Some(header) = key.and_then(|key| AsciiMetadataValue::try_from(format!("Bearer {key}")).ok()) {
        request.metadata_mut().insert("authorization", header);
    }
    request
}

/// Makes one call to one node, without retries.
pub async fn send<R: Request>(channel: Channel, request: R) -> Result<tonic::Response<R::Response>, tonic::Status> {
    let mut node = tonic::client::Grpc::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
    node.ready().await.map_err(|error| tonic::Status::unavailable(error.to_string()))?;
    let path = tonic::codegen::http::uri::PathAndQuery::from_static(R::CALL.path);
    node.unary(self::request(request), path, proto::Codec::default()).await
}

impl Caller {
    /// Creates a caller that connects on first use. Fails if there is no endpoint, or one is not a URL.
    pub fn new(endpoints: &[String]) -> Result<Self> {
        if endpoints.is_empty() {
            return Err(Error::new("no endpoint"));
        }
        let channels =
            endpoints.iter().map(|endpoint| Ok((endpoint.clone(), channel(endpoint)?))).collect::<Result<_>>()?;
        Ok(Self {
            channels,
            at: AtomicUsize::new(0),
            attempt_within: Duration::from_secs(3),
            call_within: Duration::from_secs(30),
        })
    }

    /// Returns the channel that the next attempt will use.
    #[must_use]
    pub fn current(&self) -> Channel {
        self.channels[self.at.load(Ordering::Relaxed) % self.channels.len()].1.clone()
    }

    /// Sends a request with the retries of [`Self::call`].
    pub async fn send<R: Request>(&self, request: R) -> Result<R::Response, Problem> {
        self.call(|channel| send(channel, request.clone())).await
    }

    /// Retries a call until it succeeds, is rejected for good, or runs out of time. In the last case it returns the
    /// last error, marked as uncertain if any attempt may have had an effect.
    pub async fn call<T, F>(&self, attempt: impl Fn(Channel) -> F) -> Result<T, Problem>
    where
        F: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    {
        let deadline = Instant::now() + self.call_within;
        let mut certain = true;
        loop {
            let answer = tokio::time::timeout(self.attempt_within, attempt(self.current())).await;
            let mut problem = match answer {
                Ok(Ok(response)) => return Ok(response.into_inner()),
                Ok(Err(status)) => Problem::from(status),
                Err(_) => Problem::from(tonic::Status::deadline_exceeded("no answer in time")),
            };
            if !problem.may_retry() {
                return Err(problem);
            }
            certain &= problem.certain;
            problem.certain = certain;
            if Instant::now() >= deadline {
                return Err(problem);
            }
            self.turn(&problem);
            let pause = problem.retry_after.unwrap_or(Duration::from_millis(20));
            tokio::time::sleep(pause.min(Duration::from_millis(200))).await;
        }
    }

    /// Moves to the leader that the error names, or else to the next node.
    fn turn(&self, problem: &Problem) {
        // Another node would not help with these errors: every node forwards the call to the same leader.
        if matches!(problem.reason.as_str(), "OVERLOADED" | "DISK_LOW" | "CLOCK_HELD" | "MEMBERSHIP_BUSY") {
            return;
        }
        let hint = problem
            .metadata
            .get("leader_endpoint")
            .and_then(|leader| self.channels.iter().position(|(endpoint, _)| strip(endpoint) == strip(leader)));
        match hint {
            Some(at) => self.at.store(at, Ordering::Relaxed),
            None => drop(self.at.fetch_add(1, Ordering::Relaxed)),
        }
    }
}

fn strip(endpoint: &str) -> &str {
    endpoint.rsplit("://").next().unwrap_or(endpoint)
}

#[must_use]
pub fn scheduler(channel: Channel) -> SchedulerServiceClient<Channel> {
    SchedulerServiceClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

#[must_use]
pub fn executor(channel: Channel) -> ExecutorServiceClient<Channel> {
    ExecutorServiceClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

#[must_use]
pub fn topics(channel: Channel) -> TopicServiceClient<Channel> {
    TopicServiceClient::new(channel)
}

#[must_use]
pub fn cluster(channel: Channel) -> ClusterServiceClient<Channel> {
    ClusterServiceClient::new(channel)
}
