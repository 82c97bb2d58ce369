//! Asks every node for its status, and one of them for the forecast.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use client::Client;
use client::retry::Policy;
use proto::v1::{ForecastRequest, ForecastResponse};

use super::snapshot::PollRound;
use crate::common::duration;
use crate::common::failure::Failure;

/// The timeout for a node's response, unless the interval is longer.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The minimum time between forecasts. They are costly, because the nodes read the triggers of the next minutes to
/// count them.
const FORECAST_INTERVAL: Duration = Duration::from_secs(5);

const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3_600);
const DAY: Duration = Duration::from_secs(86_400);

/// The endpoints to query, and the latest forecast and errors.
pub struct Poller {
    client: Client,
    endpoints: Vec<String>,
    started_at: Instant,
    /// The latest forecasts, and the time at which they were requested.
    forecast: Option<(Instant, Forecasts)>,
    /// The errors of the latest round, by endpoint.
    errors: HashMap<String, Failure>,
}

/// The forecasts for the next hour and for the next day.
type Forecasts = (Option<ForecastResponse>, Option<ForecastResponse>);

impl Poller {
    /// Starts with these addresses. Nodes that appear in the responses are queried too.
    pub fn new(client: &Client, addresses: &str, interval: Duration) -> Poller {
        let policy = client.policy();
        // `attempt` is the timeout of one attempt, and `total` that of a call with its retries.
        let attempt = policy.attempt.min(RESPONSE_TIMEOUT.max(interval));
        let endpoints = addresses.split(',').map(str::trim).filter(|address| !address.is_empty());
        Poller {
            client: client.with_policy(Policy { attempt, total: attempt, ..policy }),
            endpoints: endpoints.map(str::to_owned).collect(),
            started_at: Instant::now(),
            forecast: None,
            errors: HashMap::new(),
        }
    }

    /// Queries all nodes concurrently.
    pub async fn poll_all_nodes(&mut self) -> PollRound {
        let at = self.started_at.elapsed();
        let status_calls = self.endpoints.iter().map(|endpoint| {
            let client = self.client.clone();
            async move { (endpoint.clone(), client.cluster_status_of(endpoint).await) }
        });
        self.forecast.take_if(|(fetched_at, _)| fetched_at.elapsed() >= FORECAST_INTERVAL);
        let cached = self.forecast.take();
        let forecast = async {
            match cached {
                Some(cached) => cached,
                None => (Instant::now(), fetch_forecasts(&self.client).await),
            }
        };
        let (responses, forecast) = tokio::join!(futures::future::join_all(status_calls), forecast);
        let (hour, day) = forecast.1.clone();
        self.forecast = Some(forecast);
        self.errors.clear();
        let mut round = PollRound {
            since_start: at,
            unix_time_s: jiff::Timestamp::now().as_second(),
            next_hour_forecast: hour,
            next_day_forecast: day,
            ..PollRound::default()
        };
        for (endpoint, response) in responses {
            let response = match response {
                Ok(status) if status.not_member => Err(("not a member".to_owned(), Failure::not_member(status.node))),
                response => response.map_err(|error| (describe_error(&error), Failure::from(error))),
            };
            let response = response.map_err(|(reason, failure)| {
                self.errors.insert(endpoint.clone(), failure);
                reason
            });
            round.responses.push((endpoint, response));
        }
        self.endpoints = round.polled_and_discovered_endpoints();
        round
    }

    /// Returns the failure to exit with after a round in which no node responded.
    pub fn no_response_failure(&mut self, round: &PollRound) -> Failure {
        let first = round.responses.iter().find_map(|(endpoint, _)| self.errors.remove(endpoint));
        first.unwrap_or_else(|| Failure::error("no address to ask"))
    }
}

/// Fetches the forecasts for the next hour and day. A failed call gives `None`, which the view shows as unknown.
async fn fetch_forecasts(client: &Client) -> Forecasts {
    let fetch = |step, span| {
        client.forecast(ForecastRequest {
            // All topics.
            topic: String::new(),
            step: Some(duration::to_proto(step)),
            span: Some(duration::to_proto(span)),
        })
    };
    let (hour, day) = tokio::join!(fetch(MINUTE, HOUR), fetch(15 * MINUTE, DAY));
    (hour.ok(), day.ok())
}

/// Describes an error without its endpoint, which the view already shows.
fn describe_error(error: &client::Error) -> String {
    match error {
        client::Error::TimedOut { after } => format!("no answer within {}", duration::format(*after)),
        client::Error::Disconnected { message, .. } => message.clone(),
        error => error.to_string(),
    }
}
