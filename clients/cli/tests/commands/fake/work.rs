//! A paused namespace, bulk changes, and an alert that is never delivered.

use std::collections::HashMap;

use proto::admin::v1::alert_service_server::AlertService;
use proto::admin::v1::{TestAlertRequest, TestAlertResponse};
use proto::v1::*;
use tonic::{Code, Request, Status};
use tonic_types::{ErrorDetails, StatusExt};

use super::{Answer, Fake, ok};

fn shop() -> Namespace {
    let pause = Pause { reason: "down\u{1b}[31m".into(), namespace: "shop".into(), ..Pause::default() };
    Namespace { name: "shop".into(), pause: Some(pause), topics: 1, ..Namespace::default() }
}

#[tonic::async_trait]
impl namespace_service_server::NamespaceService for Fake {
    async fn pause_namespace(&self, _: Request<PauseNamespaceRequest>) -> Answer<PauseNamespaceResponse> {
        ok(PauseNamespaceResponse { namespace: Some(shop()), outstanding: 1, ..Default::default() })
    }

    async fn resume_namespace(&self, _: Request<ResumeNamespaceRequest>) -> Answer<ResumeNamespaceResponse> {
        ok(ResumeNamespaceResponse { namespace: Some(Namespace { pause: None, ..shop() }) })
    }

    async fn update_namespace(&self, request: Request<UpdateNamespaceRequest>) -> Answer<UpdateNamespaceResponse> {
        let (pending_max, sealed) = (request.get_ref().pending_max(), request.get_ref().sealed());
        ok(UpdateNamespaceResponse { namespace: Some(Namespace { pending_max, sealed, ..shop() }) })
    }

    async fn list_namespaces(&self, request: Request<ListNamespacesRequest>) -> Answer<ListNamespacesResponse> {
        if request.metadata().get("authorization").is_some_and(|key| key == "Bearer team.s3cret") {
            let details = ErrorDetails::with_error_info("PERMISSION_DENIED", "bosingak", HashMap::new());
            let message = "the key team is limited to these namespaces: mall, unused";
            return Err(Status::with_error_details(Code::PermissionDenied, message, details));
        }
        if !request.get_ref().with_usage {
            return ok(ListNamespacesResponse { namespaces: vec![shop()] });
        }
        let usage = ResourceUsage {
            calls: 1,
            written_bytes: 2 << 20,
            read_time: Some(prost_types::Duration { seconds: 3, nanos: 0 }),
            wait_time: Some(prost_types::Duration { seconds: 4, nanos: 500_000_000 }),
            rejections: 5,
            stored_bytes: 7 << 20,
            dead_letter_bytes: 6 << 20,
            partial: false,
        };
        let partial_usage = Some(ResourceUsage { partial: true, ..Default::default() });
        let partial = Namespace { name: "partial".into(), usage: partial_usage, ..Namespace::default() };
        let namespaces = vec![Namespace { usage: Some(usage), ..shop() }, partial];
        ok(ListNamespacesResponse { namespaces })
    }

    /// For all namespaces, it fails.
    async fn get_verdict(&self, request: Request<GetVerdictRequest>) -> Answer<GetVerdictResponse> {
        let namespace = request.into_inner().namespace;
        if namespace == "*" {
            return Err(Status::permission_denied("no"));
        }
        let demand =
            |topic: &str, handlers| TopicDemand { namespace: namespace.clone(), topic: topic.into(), handlers };
        ok(GetVerdictResponse { demands: vec![demand("new", None), demand("busy", Some(12))], ..Default::default() })
    }

    async fn list_backlog(&self, _: Request<ListBacklogRequest>) -> Answer<ListBacklogResponse> {
        ok(ListBacklogResponse {
            topics: vec![TopicBacklog {
                namespace: "default".into(),
                topic: "gift".into(),
                stopped: true,
                pause: shop().pause,
                ..Default::default()
            }],
            ..Default::default()
        })
    }
}

#[tonic::async_trait]
impl bulk_service_server::BulkService for Fake {
    async fn preview_bulk(&self, request: Request<PreviewBulkRequest>) -> Answer<PreviewBulkResponse> {
        let stuck = request.into_inner().change.filter(|it| it.filter.as_ref().is_some_and(|it| it.topic == "stuck"));
        let started = Some(Default::default());
        let unfinished = |change| BulkShift { change: Some(change), token: "earlier".into(), started, finished: None };
        let (topics, earlier_shifts) = ([("gift".into(), 2)].into(), Vec::from_iter(stuck.map(unfinished)));
        ok(PreviewBulkResponse { topics, token: "t".into(), earlier_shifts, ..Default::default() })
    }

    async fn apply_bulk(&self, request: Request<ApplyBulkRequest>) -> Answer<ApplyBulkResponse> {
        let ApplyBulkRequest { change, token, .. } = request.into_inner();
        let changed = u64::from(!change.as_ref().is_some_and(|change| change.earlier && token == "earlier"));
        let filter = change.and_then(|change| change.filter).unwrap_or_default();
        assert_eq!(filter.topic == "stuck", token == "earlier");
        ok(ApplyBulkResponse { changed, changed_total: Some(2), ..Default::default() })
    }
}

#[tonic::async_trait]
impl AlertService for Fake {
    async fn test_alert(&self, _: Request<TestAlertRequest>) -> Answer<TestAlertResponse> {
        ok(TestAlertResponse { namespace: "default".into(), id: "x".into() })
    }
}
