//! Configures an [`Executor`] and validates its settings.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use client::Client;

use crate::engine::{Settings, Settled};
use crate::handler::Handler;
use crate::monitor::Trouble;
use crate::runner::{Executor, Observers};

/// The maximum number of topics of one executor.
const TOPICS_MAX: usize = 64;
/// The maximum length of an executor's name.
const NAME_CHARS_MAX: usize = 128;
/// The maximum number of deliveries that one stream may hold.
const IN_FLIGHT_MAX: u32 = 65_536;
/// A built-in pool asks for no more deliveries than this, unless it has more handlers. Its handlers wait for providers,
/// so further deliveries would be released and delivered again, many times in a burst.
const BUILT_IN_POOL_PREFETCH_MAX: u32 = 1_024;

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
    concurrency: Option<usize>,
    max_in_flight: Option<u32>,
    pools: Vec<PoolConfig>,
    run_alone_exempt_topics: BTreeSet<String>,
    built_in_time_limits: BTreeMap<String, Duration>,
    drain_timeout: Option<Duration>,
    observers: Observers,
}

/// See [`Builder::pool`].
struct PoolConfig {
    topics: BTreeSet<String>,
    concurrency: usize,
    /// The original size of a pool of built-in topics, which a later [`Builder::concurrency`] can reduce.
    built_in_size: Option<usize>,
}

impl Executor {
    /// Returns a builder for an executor that works for the cluster of `client`.
    pub fn builder(client: Client) -> Builder {
        Builder {
            client,
            handlers: HashMap::new(),
            settings: Settings::default(),
            concurrency: None,
            max_in_flight: None,
            pools: Vec::new(),
            run_alone_exempt_topics: BTreeSet::new(),
            built_in_time_limits: BTreeMap::new(),
            drain_timeout: None,
            observers: Observers::default(),
        }
    }
}

impl Builder {
    #[doc(hidden)]
    pub fn client(&self) -> Client {
        self.client.clone()
    }

    /// Returns the value of [`Builder::concurrency`], if it was set.
    #[doc(hidden)]
    pub fn explicit_concurrency(&self) -> Option<usize> {
        self.concurrency
    }

    /// Exempts these topics from running alone.
    ///
    /// The server asks to run a job alone if that job may have crashed its executor. After two crashes during a burst,
    /// thousands of jobs would run one at a time. Use this for handlers that no payload can crash.
    #[doc(hidden)]
    pub fn exempt_from_run_alone(mut self, topics: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.run_alone_exempt_topics.extend(topics.into_iter().map(Into::into));
        self
    }

    /// Limits the built-in handlers of these topics, unless the topic has a maximum run time or
    /// [`Builder::extend_leases`] is set.
    #[doc(hidden)]
    pub fn built_in_time_limit<'a>(mut self, topics: impl Iterator<Item = &'a str>, limit: Duration) -> Self {
        self.built_in_time_limits.extend(topics.map(|topic| (topic.to_owned(), limit)));
        self
    }

    /// Returns the handlers by topic.
    #[doc(hidden)]
    pub fn handlers_mut(&mut self) -> &mut HashMap<String, Arc<dyn Handler>> {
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

    /// Limits the number of handlers that run at the same time, from 1 to 65,536. The default is 64. Topics in a
    /// [pool](Builder::pool) do not count. The limit also applies to each built-in topic of gifts and payments.
    pub fn concurrency(mut self, handlers: usize) -> Self {
        self.concurrency = Some(handlers);
        for pool in &mut self.pools {
            if let Some(size) = pool.built_in_size {
                pool.concurrency = size.min(handlers);
            }
        }
        self
    }

    /// Gives these topics their own `concurrency` handlers, from 1 to 65,536, and their own credit of four deliveries
    /// for each handler. They then neither wait for nor delay the other topics. Every topic needs a handler. A topic
    /// that is named twice belongs to the later pool.
    ///
    /// The cluster sees each pool as an executor of its own, named `NAME/TOPIC` after the topic that sorts first. A job
    /// that [runs alone](proto::v1::Delivery::run_alone) does so in the whole process, and delays all pools.
    pub fn pool(mut self, topics: impl IntoIterator<Item = impl Into<String>>, concurrency: usize) -> Self {
        let topics: BTreeSet<String> = topics.into_iter().map(Into::into).collect();
        self.pools.iter_mut().for_each(|pool| pool.topics.retain(|topic| !topics.contains(topic)));
        self.pools.push(PoolConfig { topics, concurrency, built_in_size: None });
        self
    }

    /// Adds a [pool](Builder::pool) that the caller has not chosen, so that [`Builder::concurrency`] still limits it.
    #[doc(hidden)]
    pub fn built_in_pool(mut self, topics: &[&str], size: usize) -> Self {
        self = self.pool(topics.iter().copied(), size);
        self.pools.last_mut().expect("a pool was added").built_in_size = Some(size);
        self
    }

    /// Limits the deliveries that are running or waiting for a handler, over all partitions. The default is four times
    /// the concurrency. Only fast handlers reach this limit: work that has waited for 250 ms is released, and the
    /// executor then asks for less. See [`Settings::max_in_flight`] for how partitions share the limit. Topics in a
    /// [pool](Builder::pool) do not count.
    pub fn max_in_flight(mut self, deliveries: u32) -> Self {
        self.max_in_flight = Some(deliveries);
        self
    }

    /// Sets how long before its time limit, or the end of a lease that could not be renewed, a handler is dropped, so
    /// that its report arrives in time. The default is 500 ms. At most a quarter of the lease is used as the margin.
    pub fn lease_margin(mut self, margin: Duration) -> Self {
        self.settings.lease_margin = margin;
        self
    }

    /// Limits how long each handler of this executor may run, from its start. The limit is at least the topic's lease,
    /// and at most its maximum run time. Leases are renewed without this setting too: see [`Handler`].
    pub fn extend_leases(mut self, run_time_max: Duration) -> Self {
        self.settings.extend_up_to = Some(run_time_max);
        self
    }

    /// Has no effect, because every executor renews its leases up to the topic's maximum run time.
    #[deprecated(note = "leases are always renewed; remove this call")]
    pub fn renew_to_max_run_time(self) -> Self {
        self
    }

    /// Limits how long a shutdown waits for running handlers. They are then dropped, and their work is delivered again
    /// at once, without using an attempt. That takes up to 10 s more for handlers that are slow to end, and up to 3 s
    /// more if the cluster does not respond. By default, a shutdown waits for an hour, or longer if a running
    /// handler's time limit ends later.
    pub fn drain_timeout(mut self, timeout: Duration) -> Self {
        self.drain_timeout = Some(timeout);
        self
    }

    /// Calls `observer` with the server's final answer to each outcome that a handler has reported. It runs in the
    /// executor's task, and must not block.
    pub fn observe(mut self, observer: impl Fn(&Settled) + Send + Sync + 'static) -> Self {
        self.observers.on_settled = Some(Arc::new(observer));
        self
    }

    /// Calls `observer` when a problem keeps the executor from getting work, such as an unreachable cluster, a
    /// partition without a leader, or a rejected API key. The call is repeated every minute while the problem lasts,
    /// and made with `None` when it is over. The executor logs the problem at the same times. The observer must not
    /// block.
    pub fn observe_trouble(mut self, observer: impl Fn(Option<&Trouble>) + Send + Sync + 'static) -> Self {
        self.observers.on_trouble = Some(Arc::new(observer));
        self
    }

    /// Validates the settings and creates the executor. It does not connect until [`Executor::run`] is called.
    pub fn build(mut self) -> Result<Executor, Error> {
        let invalid = |field, message: String| Err(Error { field, message });
        if self.handlers.is_empty() {
            return invalid("handler", "at least one topic needs a handler".to_owned());
        }
        if self.handlers.len() > TOPICS_MAX {
            let topic_count = self.handlers.len();
            return invalid("handler", format!("{topic_count} topics, at most {TOPICS_MAX}"));
        }
        if self.settings.name.is_empty() {
            self.settings.name = format!("executor-{}", uuid::Uuid::now_v7().simple());
        }
        if self.settings.name.chars().count() > NAME_CHARS_MAX {
            return invalid("name", format!("longer than {NAME_CHARS_MAX} characters"));
        }
        let mut topics: Vec<String> = self.handlers.keys().cloned().collect();
        topics.sort();
        Ok(Executor {
            pool_settings: self.settings_of_pools(&topics)?,
            name: self.settings.name,
            topics,
            client: self.client,
            handlers: self.handlers,
            run_alone_exempt_topics: self.run_alone_exempt_topics,
            built_in_time_limits: self.built_in_time_limits,
            drain_timeout: self.drain_timeout,
            observers: self.observers,
        })
    }

    /// Returns the settings of each engine, the state machine that takes and runs the work of one pool. The topics that
    /// are in no pool, if there are any, share one more engine.
    fn settings_of_pools(&self, topics: &[String]) -> Result<Vec<Settings>, Error> {
        let concurrency = self.concurrency.unwrap_or(self.settings.concurrency);
        let max_in_flight = checked_default_max_in_flight("concurrency", concurrency)?;
        let max_in_flight = self.max_in_flight.unwrap_or(max_in_flight);
        if !(1..=IN_FLIGHT_MAX).contains(&max_in_flight) {
            return Err(out_of_range("max_in_flight", max_in_flight));
        }
        let unpooled = topics.iter().filter(|topic| !self.pools.iter().any(|pool| pool.topics.contains(*topic)));
        let topics = unpooled.cloned().collect();
        let mut engine_settings = vec![Settings { topics, concurrency, max_in_flight, ..self.settings.clone() }];
        for PoolConfig { topics, concurrency, built_in_size } in &self.pools {
            let Some(first_topic) = topics.first() else { continue };
            if let Some(topic) = topics.iter().find(|topic| !self.handlers.contains_key(*topic)) {
                return Err(Error { field: "pool", message: format!("topic {topic} has no handler") });
            }
            let mut max_in_flight = checked_default_max_in_flight("pool", *concurrency)?;
            if built_in_size.is_some() {
                max_in_flight = max_in_flight.min(BUILT_IN_POOL_PREFETCH_MAX).max(*concurrency as u32);
            }
            engine_settings.push(Settings {
                name: pool_name(&self.settings.name, first_topic),
                topics: topics.iter().cloned().collect(),
                concurrency: *concurrency,
                max_in_flight,
                ..self.settings.clone()
            });
        }
        engine_settings.retain(|settings| !settings.topics.is_empty());
        Ok(engine_settings)
    }
}

/// Validates a concurrency, and returns the default limit of deliveries for it.
fn checked_default_max_in_flight(field: &'static str, concurrency: usize) -> Result<u32, Error> {
    match u32::try_from(concurrency) {
        Ok(handlers @ 1..=IN_FLIGHT_MAX) => Ok((handlers * 4).min(IN_FLIGHT_MAX)),
        _ => Err(out_of_range(field, concurrency)),
    }
}

fn out_of_range(field: &'static str, value: impl Display) -> Error {
    Error { field, message: format!("{value} is not in the range 1 to {IN_FLIGHT_MAX}") }
}

/// Returns the name under which a pool connects, `EXECUTOR/TOPIC`.
///
/// The name must be unique, because a stream replaces an older stream with the same name. It must also be stable,
/// because it determines the shards. So a name that is too long is truncated, and ends with a hash of the whole.
fn pool_name(executor: &str, topic: &str) -> String {
    let name = format!("{executor}/{topic}");
    if name.chars().count() <= NAME_CHARS_MAX {
        return name;
    }
    let digest = ring::digest::digest(&ring::digest::SHA256, name.as_bytes());
    let hash = digest.as_ref()[..8].iter().fold(0, |hash, byte| hash << 8 | u64::from(*byte));
    let suffix = format!("~{hash:016x}");
    name.chars().take(NAME_CHARS_MAX - suffix.len()).chain(suffix.chars()).collect()
}
