//! Configures an [`Executor`] and validates its settings.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use client::Client;

use crate::engine::{Settings, Settled};
use crate::handler::Handler;
use crate::monitor::Trouble;
use crate::runtime::Executor;

type OnSettled = dyn Fn(&Settled) + Send + Sync;
type OnTrouble = dyn Fn(Option<&Trouble>) + Send + Sync;

/// The callbacks that report an executor's progress to the application.
#[derive(Clone, Default)]
pub(crate) struct Observers {
    /// Called with the result of each handler's report.
    pub settled: Option<Arc<OnSettled>>,
    /// Called when a problem keeps the executor from getting work, and with `None` when the problem is over.
    pub trouble: Option<Arc<OnTrouble>>,
}

/// The maximum number of topics of one executor.
const TOPICS_MAX: usize = 64;
/// The maximum number of deliveries that one stream may hold.
const IN_FLIGHT_MAX: u32 = 65_536;

/// An invalid setting of an executor.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{field}: {message}")]
pub struct Error {
    /// The name of the setting.
    pub field: &'static str,
    /// The reason why its value is invalid.
    pub message: String,
}

/// A builder for an [`Executor`]. At least one [handler](Builder::handler) is required; all other settings have
/// defaults.
pub struct Builder {
    client: Client,
    handlers: HashMap<String, Arc<dyn Handler>>,
    settings: Settings,
    max_in_flight: Option<u32>,
    drain_timeout: Option<Duration>,
    observers: Observers,
}

impl Builder {
    pub(crate) fn new(client: Client) -> Self {
        Builder {
            client,
            handlers: HashMap::new(),
            settings: Settings::default(),
            max_in_flight: None,
            drain_timeout: None,
            observers: Observers::default(),
        }
    }

    pub(crate) fn client(&self) -> Client {
        self.client.clone()
    }

    /// Returns the handlers by topic.
    pub(crate) fn handlers_mut(&mut self) -> &mut HashMap<String, Arc<dyn Handler>> {
        &mut self.handlers
    }

    /// Sets the handler for the triggers of a topic. An executor can have at most 64 topics.
    pub fn handler(mut self, topic: impl Into<String>, handler: impl Handler) -> Self {
        self.handlers.insert(topic.into(), Arc::new(handler));
        self
    }

    /// Sets the name of this executor, at most 128 characters. The name determines which shards it gets, so keep it
    /// stable across restarts. The default is a newly generated id, which makes shards move at every restart.
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.settings.name = name.into();
        self
    }

    /// Sets the namespace whose triggers the executor handles. The default is `default`.
    pub fn namespace(mut self, namespace: impl Into<String>) -> Self {
        self.settings.namespace = namespace.into();
        self
    }

    /// Limits the number of handlers that run at the same time, from 1 to 65,536. The default is 64.
    pub fn concurrency(mut self, handlers: usize) -> Self {
        self.settings.concurrency = handlers;
        self
    }

    /// Limits the deliveries that are running or waiting for a handler, over all partitions. The default is four times
    /// the concurrency. Only fast handlers reach this limit: work that has waited for 250 ms is released, and the
    /// executor then asks for less. See [`Settings::max_in_flight`] for how partitions share the limit.
    pub fn max_in_flight(mut self, deliveries: u32) -> Self {
        self.max_in_flight = Some(deliveries);
        self
    }

    /// Sets how long before the end of its lease a handler is dropped, so that its report arrives in time. The default
    /// is 500 ms. At most a quarter of the lease is used as the margin.
    pub fn lease_margin(mut self, margin: Duration) -> Self {
        self.settings.lease_margin = margin;
        self
    }

    /// Lets a handler run for this long from its start, by extending its lease. The topic's maximum run time still
    /// applies. By default a handler has the topic's lease.
    pub fn extend_leases(mut self, longest: Duration) -> Self {
        self.settings.extend_up_to = Some(longest);
        self
    }

    /// Limits how long a shutdown waits for running handlers and their reports. Work that is left then is delivered
    /// again when its lease ends. By default, every running handler gets its whole time.
    pub fn drain_timeout(mut self, timeout: Duration) -> Self {
        self.drain_timeout = Some(timeout);
        self
    }

    /// Calls `observer` with the result of each handler's report. It runs in the executor's task, and must not block.
    pub fn observe(mut self, observer: impl Fn(&Settled) + Send + Sync + 'static) -> Self {
        self.observers.settled = Some(Arc::new(observer));
        self
    }

    /// Calls `observer` when a problem keeps the executor from getting work, such as an unreachable cluster, a
    /// partition without a leader, or a rejected API key. The call is repeated every minute while the problem lasts,
    /// and made with `None` when it is over. The executor logs the problem at the same times. The observer must not
    /// block.
    pub fn observe_trouble(mut self, observer: impl Fn(Option<&Trouble>) + Send + Sync + 'static) -> Self {
        self.observers.trouble = Some(Arc::new(observer));
        self
    }

    /// Validates the settings and creates the executor. It does not connect until [`Executor::run`] is called.
    pub fn build(mut self) -> Result<Executor, Error> {
        let refuse = |field, message: String| Err(Error { field, message });
        if self.handlers.is_empty() {
            return refuse("handler", "at least one topic needs a handler".to_owned());
        }
        if self.handlers.len() > TOPICS_MAX {
            let given = self.handlers.len();
            return refuse("handler", format!("{given} topics, at most {TOPICS_MAX}"));
        }
        if self.settings.name.is_empty() {
            self.settings.name = format!("executor-{}", uuid::Uuid::now_v7().simple());
        }
        if self.settings.name.chars().count() > 128 {
            return refuse("name", "longer than 128 characters".to_owned());
        }
        let concurrency = self.settings.concurrency;
        if !(1..=IN_FLIGHT_MAX as usize).contains(&concurrency) {
            return refuse("concurrency", format!("{concurrency} is not in the range 1 to {IN_FLIGHT_MAX}"));
        }
        let default = u32::try_from(concurrency).unwrap_or(IN_FLIGHT_MAX).saturating_mul(4);
        let in_flight = self.max_in_flight.unwrap_or(default.min(IN_FLIGHT_MAX));
        if !(1..=IN_FLIGHT_MAX).contains(&in_flight) {
            return refuse("max_in_flight", format!("{in_flight} is not in the range 1 to {IN_FLIGHT_MAX}"));
        }
        self.settings.max_in_flight = in_flight;
        self.settings.topics = self.handlers.keys().cloned().collect();
        self.settings.topics.sort();
        Ok(Executor::new(self.client, self.settings, self.handlers, self.drain_timeout, self.observers))
    }
}
