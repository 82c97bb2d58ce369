//! Calls about triggers.

use futures::Stream;
use proto::v1::scheduler_service_client::SchedulerServiceClient;
use proto::v1::{
    AbortRequest, AbortResponse, CancelRequest, CancelResponse, DebounceRequest, DebounceResponse, ForecastRequest,
    ForecastResponse, GetRequest, ListRequest, ListResponse, Operation, RescheduleRequest, RescheduleResponse,
    RetryNowRequest, RetryNowResponse, RunNowRequest, RunNowResponse, ScheduleRequest, ScheduleResponse,
    TransactRequest, TransactResponse, Trigger, WatchRequest,
};

use crate::call::{Client, MESSAGE_BYTES_MAX};
use crate::connection::Connection;
use crate::error::Error;
use crate::schedule::Schedule;
use crate::watch::Watch;

pub(crate) fn service(channel: Connection) -> SchedulerServiceClient<Connection> {
    SchedulerServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

impl Client {
    /// Begins to describe a trigger of `topic`; `id` is its idempotency key, an empty one is made.
    pub fn schedule(&self, topic: impl Into<String>, id: impl Into<String>) -> Schedule<'_> {
        Schedule::new(self.into(), topic.into(), id.into())
    }

    /// Schedules one trigger; durable when answered. An empty id is made here, so that repeats are safe.
    pub async fn schedule_request(&self, request: ScheduleRequest) -> Result<ScheduleResponse, Error> {
        self.send(request).await
    }

    /// Cancels a trigger that has not fired. ALREADY_FIRED comes with the receipt of what happened instead;
    /// [`abort`](Client::abort) can still stop such a trigger.
    pub async fn cancel(&self, request: CancelRequest) -> Result<CancelResponse, Error> {
        self.send(request).await
    }

    /// Moves a trigger that has not fired, as a new generation.
    pub async fn reschedule(&self, request: RescheduleRequest) -> Result<RescheduleResponse, Error> {
        self.send(request).await
    }

    /// Fires a scheduled trigger now, as a new generation.
    pub async fn run_now(&self, request: RunNowRequest) -> Result<RunNowResponse, Error> {
        self.send(request).await
    }

    /// Stops a trigger that has fired, or cancels one that has not. The `execution` of the receipt shows whether the
    /// work may have run. Fails with ALREADY_ENDED if the trigger completed or became a dead letter first.
    pub async fn abort(&self, request: AbortRequest) -> Result<AbortResponse, Error> {
        self.send(request).await
    }

    /// Ends the wait of a trigger for its next attempt. If no attempt has failed yet, the reason of the error is
    /// [`Other`](crate::Reason::Other) with the text `NOT_RETRYING`.
    pub async fn retry_now(&self, request: RetryNowRequest) -> Result<RetryNowResponse, Error> {
        self.send(request).await
    }

    /// Merges this call with others of the same id into one trigger, which has the content of the newest.
    pub async fn debounce(&self, request: DebounceRequest) -> Result<DebounceResponse, Error> {
        self.send(request).await
    }

    /// Applies up to 32 operations on triggers with the same tag: all or none. The metadata `operation` of a refusal says which one
    /// failed. For a request id or a trace context of your own, [`send`](Client::send) a [`TransactRequest`].
    ///
    /// ```no_run
    /// # async fn example(client: client::Client) -> Result<(), client::Error> {
    /// use client::proto::v1::CancelRequest;
    /// let cancel = CancelRequest { id: "expire-{order-1}".into(), ..Default::default() };
    /// let ship = client.schedule("ship", "ship-{order-1}").after(std::time::Duration::from_secs(600)).into_request()?;
    /// client.transact([cancel.into(), ship.into()]).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn transact(&self, operations: impl IntoIterator<Item = Operation>) -> Result<TransactResponse, Error> {
        self.send(TransactRequest { operations: operations.into_iter().collect(), ..Default::default() }).await
    }

    /// Fills in what the caller of a Schedule may leave out, so that repeats are safe.
    pub(crate) fn fill_schedule(&self, request: &mut ScheduleRequest) {
        self.fill(&mut request.namespace, &mut request.id);
        if request.replaces() {
            self.fill(&mut request.namespace, &mut request.request_id);
        }
    }

    /// A linearizable read of one trigger; NOT_FOUND when no visible trigger has the id.
    pub async fn get(&self, request: GetRequest) -> Result<Trigger, Error> {
        Ok(self.send(request).await?.trigger.unwrap_or_default())
    }

    /// One page of triggers; see [`Client::list_all`].
    pub async fn list(&self, request: ListRequest) -> Result<ListResponse, Error> {
        self.send(request).await
    }

    /// All triggers that match, page by page as they are consumed. Ends after the first error.
    pub fn list_all(&self, request: ListRequest) -> impl Stream<Item = Result<Trigger, Error>> {
        let client = self.clone();
        crate::pagination::items(request, move |request| {
            let client = client.clone();
            async move {
                let page = client.list(request.clone()).await?;
                let next = ListRequest { page_token: page.next_page_token.clone(), ..request };
                Ok((page.triggers, (!page.next_page_token.is_empty()).then_some(next)))
            }
        })
    }

    /// The matching triggers as they are, then every change; continues by itself when a node fails.
    pub fn watch(&self, mut request: WatchRequest) -> Watch {
        self.fill_namespace(&mut request.namespace);
        Watch::new(self.clone(), request)
    }

    /// How many triggers are due when.
    pub async fn forecast(&self, request: ForecastRequest) -> Result<ForecastResponse, Error> {
        self.send(request).await
    }
}
