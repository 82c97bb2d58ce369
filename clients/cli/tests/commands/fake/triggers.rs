//! Triggers and dead letters.

use futures::StreamExt;
use proto::v1::dead_letter_service_server::DeadLetterService;
use proto::v1::scheduler_service_server::SchedulerService;
use proto::v1::*;
use tonic::Request;

use super::{Answer, Answers, Fake, accepted, as_item, ok, receipt, refused, timestamp};

fn trigger(id: &str) -> Trigger {
    Trigger {
        namespace: "default".into(),
        id: id.into(),
        topic: "gift".into(),
        due: timestamp(1_802_530_800),
        payload: "보신각 \u{1b}[31m".into(),
        state: TriggerState::Scheduled.into(),
        generation: 81_920,
        labels: [("customer".to_owned(), "42".to_owned())].into(),
        ..Trigger::default()
    }
}

/// Returns a trigger that has failed once. Its error and its executor's name have control characters.
fn with_history(id: &str, state: TriggerState) -> Trigger {
    let text = || "a\r\u{1b}[2J".to_owned();
    let delivered = state == TriggerState::Fired;
    let history = TriggerHistory {
        kept: HistoryLevel::Full.into(),
        failures: vec![FailedAttempt { number: 1, executor: text(), error: text(), ..Default::default() }],
        running: delivered.then(|| RunningAttempt { attempt: 2, executor: text(), since: timestamp(1_802_530_800) }),
    };
    Trigger { state: state.into(), delivered, history: Some(history), ..trigger(id) }
}

/// Returns a trigger in the state that its id selects.
fn example(id: &str) -> Trigger {
    // `link-N` depends on `link-N+1`, without end.
    let next = id.strip_prefix("link-").and_then(|number| number.parse::<u32>().ok());
    let blocked = next.map(|n| Blocked { dependencies: vec![format!("link-{}", n + 1)], ..Blocked::default() });
    match id {
        "failing" => with_history(id, TriggerState::Fired),
        "blocked" => Trigger { blocked: Some(Blocked::default()), ..trigger(id) },
        "retrying" => Trigger { state: TriggerState::Fired.into(), retry_at: timestamp(1_802_530_900), ..trigger(id) },
        "blocking" => Trigger { blocks_others: true, ..with_history(id, TriggerState::DeadLettered) },
        "dropped" => Trigger { dropped: true, ..with_history(id, TriggerState::DeadLettered) },
        _ if id.starts_with("bosingak.gift.") => {
            let (_, topic) = id.split_once("}.").expect("a topic in place of the purpose");
            Trigger { topic: topic.into(), ..with_history(id, TriggerState::DeadLettered) }
        }
        _ if id.starts_with("ended") => with_history(id, TriggerState::Completed),
        _ => Trigger { blocked, ..trigger(id) },
    }
}

/// Returns a page of a search: first an empty one, then one with a trigger, and then one with the gaps.
fn search_page(request: &ListRequest) -> ListResponse {
    let time = timestamp(1_802_530_800);
    let progress = ListCoverage { reached: time, ..Default::default() };
    let gaps = vec![HistoryGap { topic: "mail".into(), ended_before: time }, HistoryGap::default()];
    let (triggers, token, coverage) = match request.page_token.as_str() {
        "" => (vec![], "second", progress),
        "second" => (vec![with_history("found", TriggerState::Fired)], "last", progress),
        _ => (vec![], "", ListCoverage { reached: None, gaps, new_leader: request.running }),
    };
    ListResponse {
        triggers,
        next_page_token: token.into(),
        coverage: Some(coverage),
        options_applied: true,
        total: None,
    }
}

#[tonic::async_trait]
impl SchedulerService for Fake {
    async fn schedule(&self, request: Request<ScheduleRequest>) -> Answer<ScheduleResponse> {
        let request = request.into_inner();
        refused(&request.id)?;
        let existed = request.replaces();
        assert!(request.if_exists() != IfExists::Restart || !request.request_id.is_empty());
        let replayed = request.id == "cancelled" && !existed;
        let state = if replayed { TriggerState::Cancelled } else { TriggerState::Scheduled };
        let local_time = match request.when.and_then(|when| when.when) {
            Some(when::When::Local(local)) => Some(local),
            _ => None,
        };
        ok(ScheduleResponse {
            namespace: request.namespace,
            id: request.id,
            due: timestamp(1_802_530_800),
            generation: 81_920,
            receipt: receipt(Outcome::Scheduled),
            local_time,
            existed,
            replayed,
            state: state.into(),
        })
    }

    async fn debounce(&self, request: Request<DebounceRequest>) -> Answer<DebounceResponse> {
        let trigger_id = format!("bosingak.debounce.{{{}}}.81920", request.into_inner().id);
        let waits_for = "round-1".into();
        ok(DebounceResponse {
            trigger_id,
            waits_for,
            due: timestamp(1_802_530_800),
            calls: 1,
            ..DebounceResponse::default()
        })
    }

    async fn transact(&self, request: Request<TransactRequest>) -> Answer<TransactResponse> {
        let mut results = Vec::new();
        for given in request.into_inner().operations {
            let result = match given.operation {
                Some(operation::Operation::Schedule(item)) if item.when.is_some() => {
                    operation_result::Result::Schedule(self.schedule(Request::new(item)).await?.into_inner())
                }
                _ => operation_result::Result::Cancel(CancelResponse {
                    receipt: receipt(Outcome::Cancelled),
                    children_left: None,
                }),
            };
            results.push(OperationResult { result: Some(result) });
        }
        ok(TransactResponse { results, replayed: false })
    }

    async fn batch_schedule(&self, request: Request<BatchScheduleRequest>) -> Answer<BatchScheduleResponse> {
        use batch_schedule_result::Result as Item;
        let results = request.into_inner().items.into_iter().map(|item| {
            let result = match refused(&item.id) {
                Ok(()) => Item::Ok(ScheduleResponse { id: item.id, ..ScheduleResponse::default() }),
                Err(status) => Item::Error(as_item(status)),
            };
            BatchScheduleResult { result: Some(result) }
        });
        ok(BatchScheduleResponse { results: results.collect() })
    }

    async fn batch_cancel(&self, request: Request<BatchCancelRequest>) -> Answer<BatchCancelResponse> {
        use batch_cancel_result::Result as Item;
        let results = request.into_inner().items.into_iter().map(|item| {
            let result = match refused(&item.id) {
                Ok(()) => Item::Ok(CancelResponse { receipt: receipt(Outcome::Cancelled), children_left: None }),
                Err(status) => Item::Error(as_item(status)),
            };
            BatchCancelResult { result: Some(result) }
        });
        ok(BatchCancelResponse { results: results.collect() })
    }

    async fn reschedule(&self, request: Request<RescheduleRequest>) -> Answer<RescheduleResponse> {
        refused(&request.into_inner().id)?;
        ok(RescheduleResponse { due: timestamp(1_802_530_800), generation: 81_921, ..RescheduleResponse::default() })
    }

    async fn run_now(&self, request: Request<RunNowRequest>) -> Answer<RunNowResponse> {
        refused(&request.into_inner().id)?;
        ok(RunNowResponse { generation: 81_921, receipt: receipt(Outcome::Fired) })
    }

    async fn abort(&self, request: Request<AbortRequest>) -> Answer<AbortResponse> {
        let id = accepted(request.into_inner().id)?;
        let (outcome, execution) = match id.as_str() {
            "running" => (Outcome::Aborted, Execution::MayHaveRun),
            "later" => (Outcome::Cancelled, Execution::Unspecified),
            _ => (Outcome::Aborted, Execution::NeverDelivered),
        };
        ok(AbortResponse {
            children_left: None,
            receipt: receipt(outcome).map(|it| Receipt { execution: execution.into(), ..it }),
        })
    }

    async fn retry_now(&self, request: Request<RetryNowRequest>) -> Answer<RetryNowResponse> {
        refused(&request.into_inner().id)?;
        ok(RetryNowResponse { receipt: receipt(Outcome::Retrying) })
    }

    async fn get(&self, request: Request<GetRequest>) -> Answer<GetResponse> {
        let id = accepted(request.into_inner().id)?;
        ok(GetResponse { trigger: Some(example(&id)) })
    }

    async fn wait(&self, request: Request<WaitRequest>) -> Answer<WaitResponse> {
        let id = accepted(request.into_inner().id)?;
        let output = match id.as_str() {
            "binary" => (0..=255).collect(),
            "sealed" => Default::default(),
            _ => r#"{"rows":42}"#.into(),
        };
        let state = TriggerState::Completed.into();
        let trigger = Trigger { state, output, unreadable: id == "sealed", ..trigger(&id) };
        ok(WaitResponse { trigger: Some(trigger), ended: true })
    }

    async fn close_children(&self, request: Request<CloseChildrenRequest>) -> Answer<CloseChildrenResponse> {
        refused(&request.into_inner().id)?;
        let counts = ChildCounts { closed: true, total: 10, pending: 4, completed: 3, failed: 2, cancelled: 1 };
        ok(CloseChildrenResponse { child_counts: Some(counts) })
    }

    /// Lists five triggers in pages, or 1,200 of the topic "long". Only the topic "searched" has history.
    async fn list(&self, request: Request<ListRequest>) -> Answer<ListResponse> {
        let request = request.into_inner();
        if request.filter.as_ref().is_some_and(|filter| filter.topic == "searched") {
            return ok(search_page(&request));
        }
        if request.filter.as_ref().is_some_and(|filter| filter.labels.contains_key("unmatched")) {
            return ok(ListResponse::default());
        }
        if request.filter.as_ref().is_some_and(|filter| filter.topic == "detailed") {
            let triggers = ["blocked", "retrying", "failing", "blocking", "dropped", "x"].map(example).into();
            return ok(ListResponse { triggers, ..Default::default() });
        }
        let is_long = request.filter.as_ref().is_some_and(|filter| filter.topic == "long");
        let (total, page_size_max) = if is_long { (1_200, 1_000) } else { (5, 3) };
        let from: u32 = request.page_token.parse().unwrap_or(0);
        let to = (from + request.page_size.min(page_size_max)).min(total);
        let next = if to < total { to.to_string() } else { String::new() };
        let asked = request.filter.and_then(|filter| filter.states.first().copied());
        let state = asked.unwrap_or(TriggerState::Scheduled.into());
        let triggers = (from..to).map(|n| Trigger { state, ..trigger(&format!("선물-{n}")) }).collect();
        ok(ListResponse { triggers, next_page_token: next, ..Default::default() })
    }

    async fn watch(&self, _: Request<WatchRequest>) -> Answer<Answers<WatchResponse>> {
        let event = |kind: WatchEventKind, cursor: &str| {
            let trigger = (kind != WatchEventKind::Synced).then(|| trigger("x"));
            Ok(WatchResponse { kind: kind.into(), trigger, cursor: cursor.into(), ..Default::default() })
        };
        let events = vec![
            event(WatchEventKind::Listed, "c1"),
            event(WatchEventKind::Synced, "c2"),
            event(WatchEventKind::Changed, "c3"),
        ];
        let quiet = futures::stream::pending();
        ok(futures::stream::iter(events).chain(quiet).boxed())
    }

    async fn forecast(&self, _: Request<ForecastRequest>) -> Answer<ForecastResponse> {
        let cell = |n: i64, count| ForecastCell {
            start: timestamp(1_802_530_800 + 60 * n),
            width: Some(prost_types::Duration { seconds: 60, nanos: 0 }),
            count,
            topics: vec![ForecastTopicCount { topic: "gift".into(), count }],
        };
        ok(ForecastResponse {
            cells: vec![cell(0, 100_000), cell(1, 50_000), cell(2, 1)],
            beyond: 12,
            as_of: timestamp(1_802_530_000),
        })
    }
}

#[tonic::async_trait]
impl DeadLetterService for Fake {
    async fn list_dead_letters(&self, _: Request<ListDeadLettersRequest>) -> Answer<ListDeadLettersResponse> {
        let mut dead = trigger("dead");
        dead.state = TriggerState::DeadLettered.into();
        dead.last_error = "vendor said no\nand again no".into();
        dead.attempt = 5;
        ok(ListDeadLettersResponse { triggers: vec![dead], ..Default::default() })
    }

    async fn summarize_dead_letters(
        &self,
        _: Request<proto::v1::SummarizeDeadLettersRequest>,
    ) -> Answer<proto::v1::SummarizeDeadLettersResponse> {
        let group = proto::v1::ErrorGroup {
            topic: "gift".into(),
            error: "HTTP 503 for order *".into(),
            count: 3,
            first: timestamp(1_802_530_000),
            last: timestamp(1_802_530_800),
            example_id: "dead".into(),
        };
        let total = Some(proto::v1::ListTotal { count: 3, at_least: true });
        ok(proto::v1::SummarizeDeadLettersResponse { groups: vec![group], total })
    }

    async fn requeue_dead_letter(
        &self,
        request: Request<RequeueDeadLetterRequest>,
    ) -> Answer<RequeueDeadLetterResponse> {
        refused(&request.into_inner().id)?;
        ok(RequeueDeadLetterResponse { generation: 81_922, receipt: receipt(Outcome::Fired) })
    }

    async fn drop_dead_letter(&self, request: Request<DropDeadLetterRequest>) -> Answer<DropDeadLetterResponse> {
        refused(&request.into_inner().id)?;
        ok(DropDeadLetterResponse { receipt: receipt(Outcome::DeadLettered) })
    }
}
