//! One series. A put returns the series that it was given.

use proto::series::v1::series_service_server::SeriesService;
use proto::series::v1::*;
use tonic::Request;

use super::{Answer, Fake, ok};

fn dates() -> Vec<Occurrence> {
    let not_run = NotRunReason::Excluded.into();
    vec![Occurrence { local_time: "2027-02-16T00:00".into(), not_run, ..Occurrence::default() }]
}

fn nightly() -> Option<Series> {
    let trigger = Some(Template { payload: "close\u{1b}[31m".into(), ..Template::default() });
    let status = Some(SeriesStatus { version: 1, not_run: dates(), skipped_in_a_row: 3, ..SeriesStatus::default() });
    Some(Series { id: "nightly".into(), trigger, status, ..Series::default() })
}

#[tonic::async_trait]
impl SeriesService for Fake {
    async fn put_series(&self, request: Request<PutSeriesRequest>) -> Answer<PutSeriesResponse> {
        ok(PutSeriesResponse { series: request.into_inner().series, replayed: false })
    }

    /// The last trigger has the requested id, so that a test can choose it.
    async fn get_series(&self, request: Request<GetSeriesRequest>) -> Answer<GetSeriesResponse> {
        let mut series = nightly();
        let status = series.as_mut().and_then(|series| series.status.as_mut()).expect("a status");
        status.last_trigger_id = request.into_inner().id;
        ok(GetSeriesResponse { series })
    }

    async fn list_series(&self, _: Request<ListSeriesRequest>) -> Answer<ListSeriesResponse> {
        ok(ListSeriesResponse { series: nightly().into_iter().collect(), next_page_token: String::new() })
    }

    async fn delete_series(&self, request: Request<DeleteSeriesRequest>) -> Answer<DeleteSeriesResponse> {
        ok(DeleteSeriesResponse { deleted: true, aborted: request.get_ref().abort_pending.then_some(1) })
    }

    async fn run_series_now(&self, request: Request<RunSeriesNowRequest>) -> Answer<RunSeriesNowResponse> {
        let result = if request.get_ref().id == "busy" { RunNowResult::Skipped } else { RunNowResult::Started };
        ok(RunSeriesNowResponse { result: result.into(), trigger_id: "work".into(), replayed: false })
    }

    async fn pause_series(&self, _: Request<PauseSeriesRequest>) -> Answer<PauseSeriesResponse> {
        let mut series = nightly();
        series.as_mut().and_then(|series| series.status.as_mut()).expect("a status").set_state(SeriesState::Paused);
        ok(PauseSeriesResponse { series, replayed: false })
    }

    async fn resume_series(&self, _: Request<ResumeSeriesRequest>) -> Answer<ResumeSeriesResponse> {
        ok(ResumeSeriesResponse { series: nightly(), replayed: true })
    }

    async fn exclude_occurrence(
        &self,
        request: Request<ExcludeOccurrenceRequest>,
    ) -> Answer<ExcludeOccurrenceResponse> {
        ok(ExcludeOccurrenceResponse {
            series: nightly(),
            local_time: request.into_inner().local_time,
            replayed: false,
        })
    }

    async fn backfill(&self, _: Request<BackfillRequest>) -> Answer<BackfillResponse> {
        ok(BackfillResponse { scheduled: 3, existed: 0 })
    }

    async fn preview_series(&self, _: Request<PreviewSeriesRequest>) -> Answer<PreviewSeriesResponse> {
        ok(PreviewSeriesResponse { occurrences: dates(), ..Default::default() })
    }
}
