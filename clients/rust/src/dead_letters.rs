//! Calls about dead letters.

use futures::Stream;
use proto::v1::{
    DropDeadLetterRequest, DropDeadLetterResponse, ListDeadLettersRequest, ListDeadLettersResponse,
    RequeueDeadLetterRequest, RequeueDeadLetterResponse, Trigger,
};

use crate::call::Client;
use crate::error::Error;

impl Client {
    /// One page of dead letters; see [`Client::list_all_dead_letters`].
    pub async fn list_dead_letters(&self, request: ListDeadLettersRequest) -> Result<ListDeadLettersResponse, Error> {
        self.send(request).await
    }

    /// All dead letters, page by page as they are consumed. Ends after the first error.
    pub fn list_all_dead_letters(&self, request: ListDeadLettersRequest) -> impl Stream<Item = Result<Trigger, Error>> {
        let client = self.clone();
        crate::pagination::items(request, move |request| {
            let client = client.clone();
            async move {
                let page = client.list_dead_letters(request.clone()).await?;
                let token = page.next_page_token;
                let next = ListDeadLettersRequest { page_token: token.clone(), ..request };
                Ok((page.triggers, (!token.is_empty()).then_some(next)))
            }
        })
    }

    /// Back to delivery as a new generation, attempts counted afresh.
    pub async fn requeue_dead_letter(
        &self,
        request: RequeueDeadLetterRequest,
    ) -> Result<RequeueDeadLetterResponse, Error> {
        self.send(request).await
    }

    /// Gives up for good.
    pub async fn drop_dead_letter(&self, request: DropDeadLetterRequest) -> Result<DropDeadLetterResponse, Error> {
        self.send(request).await
    }
}
