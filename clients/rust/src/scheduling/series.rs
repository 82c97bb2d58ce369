//! Control over the work of a series. The other calls about series, and those about calendars, go through
//! [`Client::send`].

use proto::series::v1::{DeleteSeriesRequest, DeleteSeriesResponse, RunSeriesNowRequest, RunSeriesNowResponse};

use crate::call::Client;
use crate::error::Error;

impl Client {
    /// Runs the work of a series once, now. Check the `result`: if earlier work has not ended, the series' overlap
    /// policy may have skipped this run, or buffered it for later.
    pub async fn run_series_now(&self, request: RunSeriesNowRequest) -> Result<RunSeriesNowResponse, Error> {
        self.send(request).await
    }

    /// Deletes a series. With `abort_pending` it also aborts the work that has not ended, even if it has fired.
    pub async fn delete_series(&self, request: DeleteSeriesRequest) -> Result<DeleteSeriesResponse, Error> {
        self.send(request).await
    }
}
