//! Drives the engine with real streams, tasks and time.

use std::any::Any;
use std::collections::{BTreeSet, HashMap};
use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use client::retry::{Backoff, Policy};
use client::{Client, Reason};
use futures::FutureExt;
use proto::v1::{
    LeadersResponse, OutcomeVerdict, WorkRequest, WorkResponse, delivery_outcome, work_request, work_response,
};
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;
use tokio_stream::wrappers::UnboundedReceiverStream;

use crate::builder::{Builder, Observers};
use crate::delivery::Delivery;
use crate::engine::{Action, Engine, Event, Settings, Settled, StreamId, WorkId};
use crate::handler::Handler;
use crate::monitor::{Monitor, Notice};
use crate::outcome::{Outcome, RETRY_AFTER_MAX};
use crate::rejected_outcomes::verdicts_from_error;
use crate::shutdown::Deadline;

/// The number of messages that are read ahead of the engine. Beyond it, the flow control of the streams applies.
const EVENTS_MAX: usize = 1_024;
/// The number of events that are handled together, so that the resulting reports and credit share messages.
const EVENT_BATCH: usize = 256;

/// The pause after a node has rejected the executor's credentials, so that it is not asked many times a second. It is
/// below the 4 s that a stream waits for its welcome.
const DENIED_PAUSE: Duration = Duration::from_secs(3);

/// The shortest interval between two warnings about a rejected cluster epoch.
const EPOCH_WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The retry policy for looking up leaders. If a node does not respond quickly, the next one is tried.
const LEADERS_POLICY: Policy = Policy {
    total: Duration::from_secs(3),
    attempt: Duration::from_millis(700),
    attempts_max: 8,
    backoff: Backoff { initial: Duration::from_millis(50), max: Duration::from_millis(400), multiplier_percent: 200 },
};

/// A configured executor. Create one with [`Executor::builder`] and start it with [`Executor::run`]; the [crate
/// documentation](crate) has an example.
pub struct Executor {
    client: Client,
    settings: Settings,
    handlers: HashMap<String, Arc<dyn Handler>>,
    drain_timeout: Option<Duration>,
    observers: Observers,
}

/// The totals of one run of an executor.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// The number of handlers that were started.
    pub started: u64,
    /// The number of reports that the server accepted.
    pub accepted: u64,
    /// The number of reports for triggers that were already decided, for example by a report whose result was lost.
    pub already_decided: u64,
    /// The number of reports for deliveries that a newer delivery had replaced.
    pub superseded: u64,
    /// The number of reports that were rejected permanently.
    pub refused: u64,
    /// The number of handlers that were dropped because their lease expired or was revoked.
    pub aborted: u64,
    /// The number of streams that were opened.
    pub streams: u64,
    /// The number of partitions whose leader accepted a stream at least once. 0 means that the executor never
    /// connected.
    pub partitions: u64,
    /// The number of unfinished deliveries and unconfirmed reports at the end. It is above 0 after a drain that timed
    /// out.
    pub left: u64,
}

impl Executor {
    /// Returns a builder for an executor that works for the cluster of `client`.
    pub fn builder(client: Client) -> Builder {
        Builder::new(client)
    }

    pub(crate) fn new(
        client: Client,
        mut settings: Settings,
        handlers: HashMap<String, Arc<dyn Handler>>,
        drain_timeout: Option<Duration>,
        observers: Observers,
    ) -> Self {
        // The seed identifies this process, and keeps executors that lost the same leader from reconnecting in step.
        settings.seed = uuid::Uuid::now_v7().as_u64_pair().1;
        Executor { client, settings, handlers, drain_timeout, observers }
    }

    /// Returns the name of the executor.
    pub fn name(&self) -> &str {
        &self.settings.name
    }

    /// Returns the topics of the executor, sorted.
    pub fn topics(&self) -> &[String] {
        &self.settings.topics
    }

    /// Works until `shutdown` is ready. It then releases the work that has not started, and waits for the running
    /// handlers and their reports: see [`Builder::drain_timeout`].
    ///
    /// If the cluster is unreachable or rejects the executor, it keeps trying, and logs a warning at once and then
    /// every minute. Dropping the future stops all handlers at once, and their work is delivered again when its lease
    /// ends.
    pub async fn run(self, shutdown: impl Future<Output = ()>) -> Summary {
        let (events, mut inbox) = mpsc::channel(EVENTS_MAX);
        let (finished, mut finishes) = mpsc::unbounded_channel();
        let (cleanup, mut cleaned_up) = mpsc::channel(1);
        let mut driver = Driver {
            engine: Engine::new(self.settings).with_fallback_addresses(self.client.endpoints().to_vec()),
            started: Instant::now(),
            client: self.client,
            handlers: self.handlers,
            observers: self.observers,
            trouble: Monitor::default(),
            reached: BTreeSet::new(),
            events,
            finished,
            cleanup,
            epoch_warned_at: None,
            tasks: JoinSet::new(),
            streams: HashMap::new(),
            works: HashMap::new(),
            actions: Vec::new(),
            summary: Summary::default(),
            drained: false,
        };
        tokio::pin!(shutdown);
        let mut deadline: Option<Deadline> = None;
        let (mut received, mut ended) = (Vec::new(), Vec::new());
        loop {
            driver.advance();
            let give_up = deadline.as_mut().and_then(|deadline| deadline.at(Instant::now(), !driver.works.is_empty()));
            if driver.drained || give_up.is_some_and(|at| Instant::now() >= at) {
                // This drops the remaining handlers. Their commands get time to exit.
                let summary = driver.summarize();
                cleaned_up.recv().await;
                return summary;
            }
            driver.report_problems();
            let wake = [driver.engine.wake_at(), driver.trouble.wake_at()].into_iter().flatten().min();
            let wake = [wake.map(|at| driver.started + at), give_up].into_iter().flatten().min();
            tokio::select! {
                // The shutdown comes first, so that no handler starts after it.
                biased;
                () = &mut shutdown, if deadline.is_none() => {
                    deadline = Some(Deadline::new(Instant::now(), self.drain_timeout));
                    driver.handle(Event::Drain);
                }
                _ = inbox.recv_many(&mut received, EVENT_BATCH) => {}
                _ = finishes.recv_many(&mut ended, EVENT_BATCH) => {}
                () = sleep_until(wake) => {}
            }
            // A busy inbox must not delay the outcomes.
            ended.extend(std::iter::from_fn(|| finishes.try_recv().ok()).take(EVENT_BATCH));
            for finished in ended.drain(..) {
                driver.finished(finished);
            }
            for task_event in received.drain(..) {
                driver.on_task_event(task_event);
            }
            while driver.tasks.try_join_next().is_some() {}
        }
    }
}

async fn sleep_until(at: Option<Instant>) {
    match at {
        Some(at) => tokio::time::sleep_until(at).await,
        None => std::future::pending().await,
    }
}

/// A message to the driver from a task that talks to a node.
enum TaskEvent {
    /// An event for the engine.
    Event(Event),
    /// The response to a request for leaders.
    Leaders(LeadersResponse),
    /// A request for leaders ended, with its error if it failed.
    Asked(Option<client::Error>),
    /// A stream to this partition ended, with its error if it failed.
    Ended(u32, Option<client::Error>),
}

/// The end of a handler.
struct Finished {
    work: WorkId,
    outcome: Outcome,
    snoozed: bool,
}

struct Driver {
    engine: Engine,
    started: Instant,
    client: Client,
    handlers: HashMap<String, Arc<dyn Handler>>,
    observers: Observers,
    trouble: Monitor,
    /// The partitions whose leader has sent a welcome.
    reached: BTreeSet<u32>,
    events: mpsc::Sender<TaskEvent>,
    finished: mpsc::UnboundedSender<Finished>,
    /// See [`Delivery::cleanup_guard`].
    cleanup: mpsc::Sender<()>,
    epoch_warned_at: Option<Instant>,
    /// The tasks of streams and handlers. They all end with the driver.
    tasks: JoinSet<()>,
    streams: HashMap<StreamId, OpenStream>,
    works: HashMap<WorkId, AbortHandle>,
    actions: Vec<Action>,
    summary: Summary,
    drained: bool,
}

struct OpenStream {
    partition: u32,
    /// The engine bounds this queue: it sends one report for each delivery that it holds.
    requests: mpsc::UnboundedSender<WorkRequest>,
    reader: AbortHandle,
}

impl Driver {
    fn on_task_event(&mut self, task_event: TaskEvent) {
        match task_event {
            TaskEvent::Event(event) => self.handle(event),
            TaskEvent::Leaders(response) => self.leaders(response),
            TaskEvent::Asked(error) => self.trouble.asked(error),
            TaskEvent::Ended(partition, error) => self.trouble.ended(partition, error),
        }
    }

    fn leaders(&mut self, response: LeadersResponse) {
        let now = self.started.elapsed();
        if response.epoch.is_some_and(|epoch| !self.engine.accept_leaders_epoch(now, epoch, &mut self.actions)) {
            return self.handle(Event::LeadersFailed);
        }
        let leaders = response.leaders.into_iter().map(|leader| (leader.partition, leader.endpoint, leader.term));
        self.handle(Event::Leaders(leaders.collect()));
    }

    /// Logs connection problems and notifies the observer, if that is due.
    fn report_problems(&mut self) {
        if let Some((rejected, current)) = self.engine.take_rejected_epoch()
            && self.epoch_warned_at.is_none_or(|at| at.elapsed() >= EPOCH_WARNING_INTERVAL)
        {
            self.epoch_warned_at = Some(Instant::now());
            tracing::warn!(
                "rejected a node of cluster epoch {rejected}, because a restore has raised the epoch to {current}: \
                 stop the nodes of the old cluster, or restart this executor if it should work for them"
            );
        }
        let missing = self.engine.without_stream();
        let trouble = match self.trouble.poll(self.started.elapsed(), missing.as_deref()) {
            None => return,
            Some(Notice::Trouble(trouble)) => {
                tracing::warn!("{}", trouble.message);
                Some(trouble)
            }
            Some(Notice::Over) => {
                tracing::info!("connected to every partition");
                None
            }
        };
        if let Some(observer) = &self.observers.trouble {
            observer(trouble.as_ref());
        }
    }

    fn handle(&mut self, event: Event) {
        match &event {
            Event::Closed { stream, .. } => drop(self.streams.remove(stream)),
            Event::Message { stream, message: WorkResponse { message: Some(work_response::Message::Welcome(_)) } } => {
                self.reached.extend(self.streams.get(stream).map(|open| open.partition));
            }
            _ => {}
        }
        self.engine.handle(self.started.elapsed(), event, &mut self.actions);
    }

    fn finished(&mut self, Finished { work, outcome, snoozed }: Finished) {
        self.works.remove(&work);
        match outcome {
            Outcome::Retry { error, after: Some(after) } if snoozed => {
                self.engine.snoozed(self.started.elapsed(), work, after, error);
            }
            outcome => self.handle(Event::Finished { work, outcome }),
        }
    }

    fn advance(&mut self) {
        let mut actions = std::mem::take(&mut self.actions);
        self.engine.advance(self.started.elapsed(), &mut actions);
        for action in actions.drain(..) {
            self.carry_out(action);
        }
        self.actions = actions;
    }

    fn carry_out(&mut self, action: Action) {
        match action {
            Action::AskLeaders => self.ask_leaders(),
            Action::Dial { stream, endpoint, hello } => self.dial(stream, endpoint, hello),
            Action::HangUp { stream } => {
                if let Some(open) = self.streams.remove(&stream) {
                    open.reader.abort();
                }
            }
            Action::Send { stream, request } => {
                // If the reader has ended, the stream is about to be reported as closed, and the engine resends on the
                // next one.
                if let Some(open) = self.streams.get(&stream) {
                    let _ = open.requests.send(request);
                }
            }
            Action::Start { work, delivery, deadline } => {
                let delivery = Delivery::new(delivery, self.started + deadline).with_cleanup(&self.cleanup);
                self.start(work, delivery);
            }
            Action::Abort { work } => {
                self.summary.aborted += 1;
                if let Some(handler) = self.works.remove(&work) {
                    handler.abort();
                }
            }
            Action::Settled(settled) => self.settled(&settled),
            Action::Drained => self.drained = true,
        }
    }

    fn ask_leaders(&mut self) {
        let (client, events) = (self.client.with_policy(LEADERS_POLICY), self.events.clone());
        self.tasks.spawn(async move {
            let answer = client.leaders().await;
            // Sending cannot fail: dropping the receiver also ends this task.
            let _ = events.send(TaskEvent::Asked(answer.as_ref().err().cloned())).await;
            let task_event = match answer {
                Ok(answer) => TaskEvent::Leaders(answer),
                Err(error) => {
                    tracing::debug!(%error, "could not look up the leaders");
                    if is_denied(&error) {
                        tokio::time::sleep(DENIED_PAUSE).await;
                    }
                    TaskEvent::Event(Event::LeadersFailed)
                }
            };
            let _ = events.send(task_event).await;
        });
    }

    fn dial(&mut self, stream: StreamId, endpoint: String, hello: WorkRequest) {
        let partition = match &hello.message {
            Some(work_request::Message::Hello(hello)) => hello.partition,
            _ => 0,
        };
        let (requests, outbound) = mpsc::unbounded_channel();
        // The hello goes first, before anything that the engine sends while the stream is opening.
        let _ = requests.send(hello);
        let (client, events) = (self.client.clone(), self.events.clone());
        self.summary.streams += 1;
        let reader = self.tasks.spawn(async move {
            let error = read(client, stream, &endpoint, outbound, &events).await.err();
            if let Some(error) = &error {
                tracing::debug!(endpoint, %error, "work stream lost");
            }
            match error.as_ref().and_then(verdicts_from_error) {
                // This is no connection problem: the next stream will work.
                Some(message) => drop(events.send(TaskEvent::Event(Event::Message { stream, message })).await),
                None => drop(events.send(TaskEvent::Ended(partition, error.clone())).await),
            }
            if error.as_ref().is_some_and(is_denied) {
                tokio::time::sleep(DENIED_PAUSE).await;
            }
            let leader = error.as_ref().and_then(client::Error::leader_endpoint).map(str::to_owned);
            let _ = events.send(TaskEvent::Event(Event::Closed { stream, leader })).await;
        });
        self.streams.insert(stream, OpenStream { partition, requests, reader });
    }

    fn start(&mut self, work: WorkId, delivery: Delivery) {
        self.summary.started += 1;
        let finished = self.finished.clone();
        let handler = self.handlers.get(delivery.topic()).cloned();
        let task = self.tasks.spawn(async move {
            let outcome = match handler {
                Some(handler) => guarded(handler, delivery.clone()).await,
                None => Outcome::retry(format!("no handler for topic {}", delivery.topic())),
            };
            if let Some(after) = outcome.excessive_delay() {
                let id = delivery.id();
                tracing::warn!(%id, ?after, longest = ?RETRY_AFTER_MAX, "a handler's retry delay was cut to the maximum");
            }
            let _ = finished.send(Finished { work, outcome, snoozed: delivery.is_snoozed() });
        });
        self.works.insert(work, task);
    }

    fn settled(&mut self, settled: &Settled) {
        // The summary and the observer count the outcomes of handlers, and released work had no handler.
        if matches!(settled.outcome, delivery_outcome::Outcome::Release(_)) {
            return;
        }
        match settled.verdict {
            OutcomeVerdict::Accepted => self.summary.accepted += 1,
            OutcomeVerdict::AlreadyDecided => self.summary.already_decided += 1,
            OutcomeVerdict::Superseded => self.summary.superseded += 1,
            OutcomeVerdict::NotFound | OutcomeVerdict::Error | OutcomeVerdict::Unspecified => {
                self.summary.refused += 1;
                let delivery = &settled.delivery;
                let error = settled.result.error.as_ref().map(client::Error::from_item);
                tracing::warn!(
                    id = %delivery.id,
                    generation = delivery.generation,
                    verdict = settled.verdict.as_str_name(),
                    error = error.map(tracing::field::display),
                    "the server rejected a report permanently"
                );
            }
        }
        if let Some(observer) = &self.observers.settled {
            observer(settled);
        }
    }

    fn summarize(self) -> Summary {
        let (running, queued, reported) = self.engine.counts();
        let left = (running + queued + reported).try_into().unwrap_or(u64::MAX);
        Summary { left, partitions: self.reached.len() as u64, ..self.summary }
    }
}

/// Opens a stream, and forwards its messages to the driver until it ends.
async fn read(
    client: Client,
    stream: StreamId,
    endpoint: &str,
    outbound: mpsc::UnboundedReceiver<WorkRequest>,
    events: &mpsc::Sender<TaskEvent>,
) -> Result<(), client::Error> {
    let mut answers = client.work(endpoint, UnboundedReceiverStream::new(outbound)).await?;
    while let Some(message) = answers.message().await? {
        if events.send(TaskEvent::Event(Event::Message { stream, message })).await.is_err() {
            break;
        }
    }
    Ok(())
}

/// Returns whether a node rejected the executor's credentials or permissions.
fn is_denied(error: &client::Error) -> bool {
    matches!(error.reason(), Some(Reason::Unauthenticated | Reason::PermissionDenied))
}

/// Runs a handler, and converts a panic into a retry.
async fn guarded(handler: Arc<dyn Handler>, delivery: Delivery) -> Outcome {
    // This also catches a panic in the part of a handler that runs before it returns its future.
    let work = async move { handler.handle(delivery).await };
    match AssertUnwindSafe(work).catch_unwind().await {
        Ok(outcome) => outcome,
        Err(panic) => Outcome::retry(format!("handler panicked: {}", panic_text(panic.as_ref()))),
    }
}

fn panic_text(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<&str>().copied();
    text.or_else(|| panic.downcast_ref::<String>().map(String::as_str)).unwrap_or("(no text)")
}
