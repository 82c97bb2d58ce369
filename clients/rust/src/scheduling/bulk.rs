//! Bulk changes to all triggers that match a filter.

use proto::v1::{
    ApplyBulkRequest, ApplyBulkResponse, BulkAction, BulkChange, PreviewBulkRequest, PreviewBulkResponse, TriggerFilter,
};

use crate::call::Client;
use crate::error::Error;

/// The maximum number of samples in a preview.
const SAMPLES_MAX: usize = 20;

impl Client {
    /// Counts the triggers that a change would affect, over all pages. The response has the token for
    /// [`Client::apply_bulk`].
    pub async fn preview_bulk(&self, mut request: PreviewBulkRequest) -> Result<PreviewBulkResponse, Error> {
        let mut total = PreviewBulkResponse::default();
        loop {
            let page = self.send(request.clone()).await?;
            page.topics.into_iter().for_each(|(topic, count)| *total.topics.entry(topic).or_default() += count);
            // The `kept` fields count matches that are exempt from the change, such as the triggers of gifts.
            // `left_pending` counts those that will still run because of their state, such as fired triggers in a
            // cancellation. `first` holds the earliest samples.
            total.kept += page.kept;
            total.kept_debounced += page.kept_debounced;
            total.kept_series += page.kept_series;
            total.left_pending += page.left_pending;
            total.past_deadline += page.past_deadline;
            total.running += page.running;
            total.dependents += page.dependents;
            total.has_more_dependents |= page.has_more_dependents;
            total.left_dead_letters += page.left_dead_letters;
            total.parents_leaving_children += page.parents_leaving_children;
            total.first.extend(page.first);
            total.first.sort_by_key(|sample| sample.due.map(|due| (due.seconds, due.nanos)));
            total.first.truncate(SAMPLES_MAX);
            if page.next_page_token.is_empty() {
                // Only the last page has `earlier_shifts`: recent bulk moves of due times that may have covered the
                // same triggers.
                return Ok(PreviewBulkResponse { token: page.token, earlier_shifts: page.earlier_shifts, ..total });
            }
            request.page_token = page.next_page_token;
        }
    }

    /// Changes what a preview counted, over all pages. After an error, call it again with the same token: nothing is
    /// changed twice. Prefer `changed_total` to `changed`, which misses the pages whose response was lost.
    pub async fn apply_bulk(&self, mut request: ApplyBulkRequest) -> Result<ApplyBulkResponse, Error> {
        let mut total = ApplyBulkResponse::default();
        loop {
            let page = self.send(request.clone()).await?;
            total.changed += page.changed;
            // The change came too late for triggers that have `fired` since the preview, or that executors hold
            // (`outstanding`).
            total.fired += page.fired;
            total.outstanding += page.outstanding;
            if page.next_page_token.is_empty() {
                return Ok(ApplyBulkResponse { changed_total: page.changed_total, ..total });
            }
            request.page_token = page.next_page_token;
        }
    }

    /// Requeues the dead letters in the client's namespace that match a filter, and returns their number.
    ///
    /// A second call also requeues triggers that have become dead letters again. To resume after an error without that,
    /// use [`Client::preview_bulk`] and [`Client::apply_bulk`].
    ///
    /// ```no_run
    /// # async fn example(client: client::Client) -> Result<(), client::Error> {
    /// use client::proto::v1::TriggerFilter;
    /// let count = client.requeue_dead_letters(TriggerFilter { topic: "mail".into(), ..Default::default() }).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn requeue_dead_letters(&self, filter: TriggerFilter) -> Result<u64, Error> {
        self.preview_and_apply(BulkAction::Requeue, filter).await
    }

    /// Drops the dead letters in the client's namespace that match a filter, and returns their number.
    pub async fn drop_dead_letters(&self, filter: TriggerFilter) -> Result<u64, Error> {
        self.preview_and_apply(BulkAction::Drop, filter).await
    }

    /// Stops the triggers in the client's namespace that match a filter, whether they wait, retry or run. Returns their
    /// number.
    pub async fn abort_matching(&self, filter: TriggerFilter) -> Result<u64, Error> {
        self.preview_and_apply(BulkAction::Abort, filter).await
    }

    async fn preview_and_apply(&self, action: BulkAction, filter: TriggerFilter) -> Result<u64, Error> {
        let change = Some(BulkChange { action: action.into(), filter: Some(filter), ..Default::default() });
        let token = self.preview_bulk(PreviewBulkRequest { change: change.clone(), ..Default::default() }).await?.token;
        let total = self.apply_bulk(ApplyBulkRequest { change, token, ..Default::default() }).await?;
        Ok(total.changed_total.unwrap_or(total.changed))
    }
}
