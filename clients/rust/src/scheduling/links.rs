//! Links between triggers (parents, dependencies and concurrency keys), and waiting for the end of a trigger.

use std::any::Any;
use std::time::Duration;

use proto::v1::operation::Operation as Kind;
use proto::v1::{CloseChildrenRequest, CloseChildrenResponse, ScheduleRequest, TransactRequest, Trigger, WaitRequest};

use super::triggers::scheduler_stub;
use crate::call::{CallOptions, Client};
use crate::error::Error;
use crate::route;

const ID_BYTES_MAX: usize = 128;
/// The longest wait of one call. A node that hangs delays the result by about this much.
const LONG_POLL_MAX: Duration = Duration::from_secs(5);
/// The shortest wait of one call.
const LONG_POLL_MIN: Duration = Duration::from_millis(1);

/// Returns an id for the trigger of `request`. Linked triggers must have the same [tag](route::tag), which puts them in
/// one partition. So the id is `{TAG}-UNIQUE` with the tag of the request's links, or just `unique` if they require no
/// tag.
///
/// Returns an empty id if the tag is too long for that, or contains `}`. The server then asks for an id.
pub fn id_for(request: &ScheduleRequest, unique: String) -> String {
    match required_tag_source(request) {
        Some(linked) => {
            let id = format!("{{{}}}-{unique}", route::tag(linked));
            if id.len() <= ID_BYTES_MAX && route::tag(&id) == route::tag(linked) { id } else { String::new() }
        }
        None => unique,
    }
}

/// Returns the parent id, dependency id or concurrency key whose tag the trigger's own id must have.
fn required_tag_source(request: &ScheduleRequest) -> Option<&String> {
    let parent = Some(&request.parent).filter(|id| !id.is_empty());
    parent.or(request.depends_on.first()).or(request.concurrency.as_ref().map(|concurrency| &concurrency.key))
}

impl Client {
    /// Lets a parent fire once all its children have ended, and returns their counts. Closing again succeeds.
    pub async fn close_children(&self, request: CloseChildrenRequest) -> Result<CloseChildrenResponse, Error> {
        self.send(request).await
    }

    /// Returns a trigger as soon as it has ended or become a dead letter. Check its `state` before using its `output`.
    ///
    /// The call is repeated through leader changes and outages, so the request's own `wait` is ignored. After
    /// `timeout`, it fails with [`Error::TimedOut`], or with the last error if the cluster was unavailable. If the
    /// cluster does not respond then, that can take longer by the time limit of one attempt.
    ///
    /// ```no_run
    /// # async fn example(client: client::Client) -> Result<(), client::Error> {
    /// use client::proto::v1::WaitRequest;
    /// let request = WaitRequest { id: "report-{c9}".into(), ..Default::default() };
    /// let trigger = client.wait(request, std::time::Duration::from_secs(600)).await?;
    /// println!("{:?}, with an output of {} bytes", trigger.state(), trigger.output.len());
    /// # Ok(())
    /// # }
    /// ```
    pub async fn wait(&self, mut request: WaitRequest, timeout: Duration) -> Result<Trigger, Error> {
        self.fill_namespace_if_empty(&mut request.namespace);
        let deadline = self.monotonic_now().saturating_add(timeout);
        let time_left = || deadline.saturating_sub(self.monotonic_now());
        let send = |channel, mut request: tonic::Request<WaitRequest>| {
            request.get_mut().wait = time_left().clamp(LONG_POLL_MIN, LONG_POLL_MAX).try_into().ok();
            async move { scheduler_stub(channel).wait(request).await }
        };
        let mut failures = 0;
        let mut last_error = Error::TimedOut { after: timeout };
        loop {
            let options = CallOptions {
                long_poll_wait: LONG_POLL_MAX,
                ..self.call_options_for_id(&request.namespace, &request.id)
            };
            // `policy.attempt` is the time limit of one attempt.
            let call_timeout = time_left().saturating_add(self.policy.attempt);
            match tokio::time::timeout(call_timeout, self.call_with_retries(options, request.clone(), send)).await {
                Ok(Ok(response)) if response.ended => return Ok(response.trigger.unwrap_or_default()),
                Ok(Ok(_)) => (failures, last_error) = (0, Error::TimedOut { after: timeout }),
                Ok(Err(error)) if !error.is_retryable() => return Err(error),
                Ok(Err(error)) => {
                    if failures == 0 {
                        tracing::warn!(id = request.id, %error, "could not wait for the trigger; trying again");
                    }
                    failures += 1;
                    last_error = error;
                    tokio::time::sleep(self.policy.backoff.delay(failures, rand::random()).min(time_left())).await;
                }
                // The call outlasted `call_timeout`, so no time is left.
                Err(_) => {}
            }
            if time_left().is_zero() {
                return Err(last_error);
            }
        }
    }

    /// Generates an id, with the tag that its links require, for each trigger in a Schedule or Transact request that
    /// has links and no id. Other requests are left unchanged.
    pub(crate) fn generate_ids_for_linked_triggers(&self, request: &mut dyn Any) {
        if let Some(request) = request.downcast_mut::<ScheduleRequest>() {
            // A request with `if_exists` RESTART must name its trigger itself.
            if request.id.is_empty() && !request.restarts() && request.has_links() {
                request.id = id_for(request, self.new_request_id());
            }
        } else if let Some(request) = request.downcast_mut::<TransactRequest>() {
            for operation in &mut request.operations {
                if let Some(Kind::Schedule(request)) = &mut operation.operation {
                    self.generate_ids_for_linked_triggers(request);
                }
            }
        }
    }
}
