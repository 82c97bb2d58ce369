//! Dead letter calls.

use futures::Stream;
use proto::v1::{
    DropDeadLetterRequest, DropDeadLetterResponse, ListDeadLettersRequest, ListDeadLettersResponse,
    RequeueDeadLetterRequest, RequeueDeadLetterResponse, Trigger,
};

use crate::call::Client;
use crate::error::Error;

impl Client {
    /// Returns one page of dead letters. See also [`Client::list_all_dead_letters`].
    pub async fn list_dead_letters(&self, request: ListDeadLettersRequest) -> Result<ListDeadLettersResponse, Error> {
        self.send(request).await
    }

    /// Streams all dead letters, fetching pages as needed. The stream ends after the first error.
    pub fn list_all_dead_letters(&self, request: ListDeadLettersRequest) -> impl Stream<Item = Result<Trigger, Error>> {
        self.stream_items_with_page_fetcher(
            request,
            |request, token| request.page_token = token,
            |client, request| async move {
                client.list_dead_letters(request).await.map(|page| (page.triggers, page.next_page_token))
            },
        )
    }

    /// Delivers a dead letter again, as a new generation with its attempt count reset.
    pub async fn requeue_dead_letter(
        &self,
        request: RequeueDeadLetterRequest,
    ) -> Result<RequeueDeadLetterResponse, Error> {
        self.send(request).await
    }

    /// Drops a dead letter permanently.
    pub async fn drop_dead_letter(&self, request: DropDeadLetterRequest) -> Result<DropDeadLetterResponse, Error> {
        self.send(request).await
    }
}
