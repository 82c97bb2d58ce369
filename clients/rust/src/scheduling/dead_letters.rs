//! Dead letter calls.

use futures::Stream;
use proto::v1::{
    DropDeadLetterRequest, DropDeadLetterResponse, ListDeadLettersRequest, ListDeadLettersResponse,
    RequeueDeadLetterRequest, RequeueDeadLetterResponse, Trigger,
};

use crate::call::Client;
use crate::error::Error;

impl Client {
    /// Returns one page of dead letters. See also [`Client::list_all_dead_letters`]. Fails with NO_SUCH_CALL if a node
    /// of an older release has ignored the sort order, or a filter on the error or the time.
    pub async fn list_dead_letters(&self, request: ListDeadLettersRequest) -> Result<ListDeadLettersResponse, Error> {
        let filters_by_error = !request.error_contains.is_empty() || !request.error_group.is_empty();
        // An `order` of 0 is the default, one partition after another. `died_from` and `died_to` limit the time at
        // which a trigger became a dead letter.
        let needs_release_0_4 =
            request.order != 0 || filters_by_error || request.died_from.or(request.died_to).is_some();
        let page = self.send(request).await?;
        Error::check_list_options_applied(needs_release_0_4, page.options_applied).map(|()| page)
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
