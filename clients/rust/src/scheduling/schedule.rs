//! A builder for schedule requests.

use std::time::Duration;

use bytes::Bytes;
use chrono::{DateTime, NaiveDateTime};
use chrono_tz::Tz;
use proto::v1::{
    Children, IfExists, LatePolicy, LocalTime, LocalTimePolicy, Priority, RetryPolicy, ScheduleRequest,
    ScheduleResponse, When, when,
};

use super::stream::StreamScheduler;
use crate::call::Client;
use crate::error::Error;
use crate::zoned;

/// A builder for one trigger. Nothing is scheduled until [`Schedule::send`].
///
/// Dependencies, a parent, children and a concurrency key are **links**. A trigger with a link is due now by default.
/// Linked ids and keys must have the same [tag](crate::route::tag), the part in braces that selects the partition. An
/// empty id is generated with that tag: `{c9}-UUID`.
///
/// ```no_run
/// # async fn example(client: client::Client) -> Result<(), client::Error> {
/// client.schedule("ship", "ship-{o7}").depends_on(["charge-{o7}"]).send().await?;
/// client.schedule("report", "report-{c9}").children().send().await?;
/// client.schedule("mail", "").parent("report-{c9}").send().await?;
/// client.schedule("sync", "").concurrency("shop-3", 5).send().await?;
/// # Ok(())
/// # }
/// ```
#[must_use = "nothing is scheduled before send().await"]
pub struct Schedule<'a> {
    transport: Transport<'a>,
    request: ScheduleRequest,
    /// The error of an invalid builder call, which `into_request` and `send` return.
    error: Option<Error>,
}

/// The transport that sends the finished request.
#[derive(Clone, Copy)]
enum Transport<'a> {
    Client(&'a Client),
    Stream(&'a StreamScheduler),
}

impl Client {
    /// Starts building a trigger for `topic`. `id` is its idempotency key, and is generated if it is empty.
    pub fn schedule(&self, topic: impl Into<String>, id: impl Into<String>) -> Schedule<'_> {
        Schedule::new(Transport::Client(self), topic.into(), id.into())
    }
}

impl StreamScheduler {
    /// Starts building a trigger for `topic`. `id` is its idempotency key, and is generated if it is empty.
    pub fn schedule(&self, topic: impl Into<String>, id: impl Into<String>) -> Schedule<'_> {
        Schedule::new(Transport::Stream(self), topic.into(), id.into())
    }
}

impl<'a> Schedule<'a> {
    fn new(transport: Transport<'a>, topic: String, id: String) -> Self {
        let request = ScheduleRequest { topic, id, ..ScheduleRequest::default() };
        Schedule { transport, request, error: None }
    }

    /// Sets the due time, rounded up to a millisecond. A time in the last 30 days fires at once.
    pub fn at(mut self, due: impl Into<prost_types::Timestamp>) -> Self {
        self.request.when = Some(When { when: Some(when::When::At(due.into())) });
        self
    }

    /// Sets the due time to `delay` after the cluster accepts the request.
    pub fn after(mut self, delay: Duration) -> Self {
        match delay.try_into() {
            Ok(delay) => {
                self.request.when = Some(When { when: Some(when::When::After(delay)) });
            }
            Err(_) => self.error = Some(Error::invalid("after", "is too long")),
        }
        self
    }

    /// Sets the due time to a local time such as `2027-02-14T00:00`, in an IANA time zone such as `Asia/Seoul`.
    ///
    /// By default, a time that a clock change skips moves later, and a repeated time means its first occurrence. See
    /// [`Schedule::local_policy`]. A Korean lunar date is written as in `lunar 2027-08-15T09:00`.
    pub fn at_local(self, date_time: impl Into<String>, time_zone: impl Into<String>) -> Self {
        self.with_local_time(LocalTime {
            date_time: date_time.into(),
            time_zone: time_zone.into(),
            ..LocalTime::default()
        })
    }

    /// Like [`Schedule::at_local`], but takes the types of `chrono` and `chrono-tz`.
    pub fn at_local_in(self, date_time: NaiveDateTime, zone: Tz) -> Self {
        self.with_local_time(zoned::local_time(date_time, zone))
    }

    /// Sets the due time to the local time of `instant` in its zone. Unlike with [`Schedule::at`], the trigger keeps
    /// that local time if the rules of the zone change.
    pub fn at_zoned(self, instant: DateTime<Tz>) -> Self {
        self.with_local_time(zoned::local_time_of(instant))
    }

    fn with_local_time(mut self, local: LocalTime) -> Self {
        self.request.when = Some(When { when: Some(when::When::Local(local)) });
        self
    }

    /// Sets the rule for a skipped or repeated local time. Call it after [`Schedule::at_local`], or `send` fails.
    pub fn local_policy(mut self, policy: LocalTimePolicy) -> Self {
        match &mut self.request.when {
            Some(When { when: Some(when::When::Local(local)) }) => local.policy = policy.into(),
            _ => self.error = Some(Error::invalid("local_policy", "call at_local first")),
        }
        self
    }

    /// Accepts a due time more than 30 days ago, which is otherwise rejected as a mistake. It fires at once.
    pub fn allow_past(mut self) -> Self {
        self.request.allow_past = true;
        self
    }

    /// Sets the namespace. Default: the client's namespace.
    pub fn namespace(mut self, namespace: impl Into<String>) -> Self {
        self.request.namespace = namespace.into();
        self
    }

    /// Sets the payload for the executor: at most 64 KiB.
    pub fn payload(mut self, payload: impl Into<Bytes>) -> Self {
        self.request.payload = payload.into();
        self
    }

    /// Adds a label. A trigger can have at most 16.
    pub fn label(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.request.labels.insert(key.into(), value.into());
        self
    }

    /// Sets the key that selects the executor, so that triggers with the same key usually go to the same one. Default:
    /// the id.
    pub fn shard_key(mut self, shard_key: impl Into<String>) -> Self {
        self.request.shard_key = shard_key.into();
        self
    }

    /// Sets the priority within the topic. Default: normal.
    pub fn priority(mut self, priority: Priority) -> Self {
        self.request.priority = priority.into();
        self
    }

    /// Sets the retry policy for failed deliveries. Default: the topic's policy.
    pub fn retry(mut self, policy: RetryPolicy) -> Self {
        self.request.retry = Some(policy);
        self
    }

    /// Sets the deadline: no attempt is delivered more than `lateness` after the due time (1 s to 30 d).
    pub fn skip_when_later_than(mut self, lateness: Duration) -> Self {
        match lateness.try_into() {
            Ok(lateness) => {
                self.request.late = Some(LatePolicy { skip_when_later_than: Some(lateness) });
            }
            Err(_) => self.error = Some(Error::invalid("skip_when_later_than", "is too long")),
        }
        self
    }

    /// Sets the rule to apply if a trigger with this id exists. Default: [`IfExists::Same`], which returns the first
    /// response to an identical request, and rejects a different one.
    pub fn if_exists(mut self, if_exists: IfExists) -> Self {
        self.request.if_exists = if_exists.into();
        self
    }

    /// Sets the idempotency key for [`IfExists::Replace`] and [`IfExists::Restart`]. By default the client generates
    /// one, which covers its own retries but not a second call of [`send`](Schedule::send).
    pub fn request_id(mut self, request_id: impl Into<String>) -> Self {
        self.request.request_id = request_id.into();
        self
    }

    /// Sets the W3C trace context, which the executor gets with every attempt.
    pub fn traceparent(mut self, traceparent: impl Into<String>) -> Self {
        self.request.traceparent = traceparent.into();
        self
    }

    /// Adds triggers that must complete first, up to 32 in all. They must exist, or come earlier in the same batch or
    /// transaction. The handler receives their outputs.
    pub fn depends_on(mut self, ids: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.request.depends_on.extend(ids.into_iter().map(Into::into));
        self
    }

    /// Lets the trigger run also if a dependency is cancelled, is aborted or becomes a dead letter.
    pub fn ignore_failed_dependencies(mut self) -> Self {
        self.request.ignore_failed_dependencies = true;
        self
    }

    /// Makes the trigger a child of an existing parent, which then waits for it.
    pub fn parent(mut self, id: impl Into<String>) -> Self {
        self.request.parent = id.into();
        if self.request.parent.is_empty() {
            self.error = Some(Error::invalid("parent", "is empty"));
        }
        self
    }

    /// Makes the trigger a parent. It fires after [`Client::close_children`], when all its children have ended.
    pub fn children(mut self) -> Self {
        self.request.children.get_or_insert_default();
        self
    }

    /// Like [`Schedule::children`], but the parent also waits for a child that is a dead letter, until that child is
    /// dropped, or is requeued and ends.
    pub fn wait_for_dead_letters(mut self) -> Self {
        self.request.children = Some(Children { wait_for_dead_letters: true });
        self
    }

    /// Lets at most `limit` (1 to 100) triggers with this key run at once, in order of due time and then of arrival.
    pub fn concurrency(mut self, key: impl Into<String>, limit: u32) -> Self {
        let concurrency = self.request.concurrency.get_or_insert_default();
        concurrency.key = key.into();
        concurrency.limit = limit;
        self
    }

    /// Makes the trigger count against the limit of its [concurrency key](Schedule::concurrency) even while it is a
    /// dead letter.
    pub fn strict(mut self) -> Self {
        self.request.concurrency.get_or_insert_default().strict = true;
        self
    }

    /// Returns the request without sending it, for use in a batch or a transaction.
    pub fn into_request(mut self) -> Result<ScheduleRequest, Error> {
        // A computed list of dependencies may be empty, and the server rejects the flag without any.
        self.request.ignore_failed_dependencies &= !self.request.depends_on.is_empty();
        match self.error {
            Some(error) => Err(error),
            None if self.request.when.is_none() && !self.request.has_links() => {
                Err(Error::invalid("when", "set a due time with at, after or at_local"))
            }
            None => Ok(self.request),
        }
    }

    /// Schedules the trigger. `Ok` means that it is durable on a majority of its partition's replicas.
    ///
    /// Fails with ALREADY_ENDED if the id's trigger was stopped, or has run and the due time is in the future.
    /// [`IfExists::Restart`] starts a new trigger in that case. While the trigger runs or retries, the reason is
    /// ALREADY_FIRED.
    pub async fn send(self) -> Result<ScheduleResponse, Error> {
        let transport = self.transport;
        let request = self.into_request()?;
        match transport {
            Transport::Client(client) => client.schedule_request(request).await,
            Transport::Stream(stream) => stream.schedule_request(request).await,
        }
    }
}
