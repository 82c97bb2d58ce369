//! Asks every node for its status, and one of them for the forecast.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use client::Client;
use client::retry::Policy;
use proto::v1::{ForecastRequest, ForecastResponse};

use super::round::Round;
use crate::common::duration;
use crate::common::failure::Failure;

/// The timeout for a node's response, unless the interval is longer.
const PATIENCE: Duration = Duration::from_secs(2);
/// The minimum time between forecasts, which are costly: they count the rows of the next minutes.
const FORECAST_EVERY: Duration = Duration::from_secs(5);

const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3_600);
const DAY: Duration = Duration::from_secs(86_400);

/// The endpoints to query, and the latest forecast and errors.
pub struct Poll {
    client: Client,
    endpoints: Vec<String>,
    began: Instant,
    forecast: Option<(Instant, Forecasts)>,
    errors: HashMap<String, Failure>,
}

type Forecasts = (Option<ForecastResponse>, Option<ForecastResponse>);

impl Poll {
    /// Starts with these addresses. Nodes that appear in the responses are queried too.
    pub fn new(client: &Client, addresses: &str, interval: Duration) -> Poll {
        let policy = client.policy();
        let attempt = policy.attempt.min(PATIENCE.max(interval));
        let split = addresses.split(',').map(str::trim).filter(|address| !address.is_empty());
        Poll {
            client: client.with_policy(Policy { attempt, total: attempt, ..policy }),
            endpoints: split.map(str::to_owned).collect(),
            began: Instant::now(),
            forecast: None,
            errors: HashMap::new(),
        }
    }

    /// Queries all nodes concurrently.
    pub async fn round(&mut self) -> Round {
        let at = self.began.elapsed();
        let asked = self.endpoints.iter().map(|endpoint| {
            let client = self.client.clone();
            async move { (endpoint.clone(), client.cluster_status_of(endpoint).await) }
        });
        self.forecast.take_if(|(taken, _)| taken.elapsed() >= FORECAST_EVERY);
        let known = self.forecast.take();
        let forecast = async {
            match known {
                Some(known) => known,
                None => (Instant::now(), forecasts(&self.client).await),
            }
        };
        let (answers, forecast) = tokio::join!(futures::future::join_all(asked), forecast);
        let (hour, day) = forecast.1.clone();
        self.forecast = Some(forecast);
        self.errors.clear();
        let mut round = Round { at, now_s: jiff::Timestamp::now().as_second(), hour, day, ..Round::default() };
        for (endpoint, answer) in answers {
            let answer = match answer {
                Ok(status) if status.not_member => Err(("not a member".to_owned(), Failure::not_member(status.node))),
                answer => answer.map_err(|error| (brief(&error), Failure::from(error))),
            };
            let answer = answer.map_err(|(why, failure)| {
                self.errors.insert(endpoint.clone(), failure);
                why
            });
            round.answers.push((endpoint, answer));
        }
        self.endpoints = round.endpoints();
        round
    }

    /// Returns the failure to exit with after a round in which no node responded.
    pub fn why_silent(&mut self, round: &Round) -> Failure {
        let first = round.answers.iter().find_map(|(endpoint, _)| self.errors.remove(endpoint));
        first.unwrap_or_else(|| Failure::error("no address to ask"))
    }
}

/// Fetches the forecasts for the next hour and day. A failed call gives `None`, which the view shows as unknown.
async fn forecasts(client: &Client) -> Forecasts {
    let ask = |step, span| {
        client.forecast(ForecastRequest {
            topic: String::new(),
            step: Some(duration::proto(step)),
            span: Some(duration::proto(span)),
        })
    };
    let (hour, day) = tokio::join!(ask(MINUTE, HOUR), ask(15 * MINUTE, DAY));
    (hour.ok(), day.ok())
}

/// Describes an error without its endpoint, which the view already shows.
fn brief(error: &client::Error) -> String {
    match error {
        client::Error::TimedOut { after } => format!("no answer within {}", duration::show(*after)),
        client::Error::Disconnected { message, .. } => message.clone(),
        error => error.to_string(),
    }
}
