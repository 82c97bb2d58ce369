//! Measures the dispatcher alone. A burst of 100,000 rows due in one millisecond is dispatched to four executors and
//! completed. The row source and the log are fakes that cost almost nothing.

use std::sync::Arc;

use bytes::Bytes;
use criterion::{BatchSize, Criterion, Throughput, criterion_group, criterion_main};
use scheduler::command::{CommandKind, TopicSettings};
use scheduler::dispatcher::{
    Action, Config, Dispatcher, ExecutorLeaseRef, FiredRow, Hello, Marks, OutcomeReporterId, ProposalResult,
    ReportedOutcome, RowLocation, RowSource, ScanProgress, SessionId, TermStart, Topic, WorkResult, shard_of,
};
use scheduler::lane::{Class, Generation, LaneId, Position, TopicId};
use scheduler::reply::{FiringEntry, Reply};
use scheduler::store::StoreError;
use scheduler::time::{Now, Timestamp, Uptime};

const ROWS: u64 = 100_000;
const EXECUTORS: usize = 4;
const TOPIC: TopicId = TopicId(0);
const DUE: Timestamp = Timestamp::from_millis(2_000);
const NOW: Now = Now { time: DUE, uptime: Uptime::from_millis(2_000) };
const FIRED: FiringEntry = FiringEntry { time: DUE, index: 1_000 };

/// One lane of rows in memory, in the order of a sequential read.
struct Source {
    rows: Vec<FiredRow>,
}

impl Source {
    fn new() -> Self {
        let value = Bytes::from(vec![7; 220]);
        let row = |n: u64| {
            let id: Arc<str> = format!("gift-{n:08}").into();
            FiredRow {
                position: Position { due: DUE, generation: Generation::new(10 + n / 100, (n % 100) as usize) },
                shard: shard_of(id.as_bytes()),
                id,
                attempt: 1,
                max_attempts: 0,
                expired_leases: 0,
                snoozes: 0,
                firing_entry: FIRED,
                deadline_terms: Default::default(),
                delay_by_links: Default::default(),
                has_links: false,
                has_concurrency_key: false,
                encoded_trigger: value.clone(),
            }
        };
        Source { rows: (0..ROWS).map(row).collect() }
    }
}

impl RowSource for Source {
    fn read_unended_rows(
        &self,
        lane: LaneId,
        from: Position,
        to: Position,
        rows_max: usize,
        _: usize,
        rows: &mut Vec<FiredRow>,
    ) -> Result<ScanProgress, StoreError> {
        if lane.class() != Class::Normal {
            return Ok(ScanProgress { last_scanned_position: None, has_more: false });
        }
        let start = self.rows.partition_point(|row| row.position < from);
        let end = self.rows.partition_point(|row| row.position <= to).min(start + rows_max);
        rows.extend(self.rows[start..end].iter().map(|row| FiredRow { id: Arc::from(&*row.id), ..row.clone() }));
        Ok(ScanProgress { last_scanned_position: rows.last().map(|row| row.position), has_more: end < self.rows.len() })
    }

    fn last_position_and_count(
        &self,
        _: LaneId,
        _: Position,
        _: Position,
        _: usize,
    ) -> Result<Option<(Position, usize)>, StoreError> {
        Ok(None)
    }

    fn locate_fired(&self, _: &str, held: &[(&str, Generation)]) -> Result<Vec<Option<RowLocation>>, StoreError> {
        Ok(vec![None; held.len()])
    }
}

fn dispatcher(source: &Source, in_flight_max: u32) -> Dispatcher {
    let began = Timestamp::from_millis(1_000);
    let now = Now { time: began, uptime: Uptime::from_millis(1_000) };
    let mut d = Dispatcher::new(
        Config::default(),
        TermStart { epoch: 1, term: 1, first_index: 5, watermark_at_start: began },
        now,
    );
    let settings = TopicSettings { lease_ms: 30_000, ..TopicSettings::default() };
    d.set_topic(now, Topic { id: TOPIC, namespace: "shop".into(), name: "send".into(), settings });
    d.set_lane_marks(LaneId::new(TOPIC, Class::Normal), Marks { floor: Position::MIN, released: None });
    for n in 0..EXECUTORS {
        let hello = Hello {
            executor: format!("executor-{n}").into(),
            namespace: "shop".into(),
            topics: vec!["send".into()],
            in_flight_max,
            bytes_max: usize::MAX,
            ..Hello::default()
        };
        d.open_session(now, hello, source).expect("a source that never fails");
    }
    d.advance_watermark(DUE, [LaneId::new(TOPIC, Class::Normal)]);
    d
}

/// Delivers the burst. With `complete`, executors succeed at once, and the log decides each run one poll later.
fn burst(d: &mut Dispatcher, source: &Source, complete: bool) -> u64 {
    let names: Vec<Arc<str>> = (0..EXECUTORS).map(|n| format!("executor-{n}").into()).collect();
    let (mut actions, mut proposals, mut delivered, mut answered) = (Vec::new(), Vec::new(), 0, 0);
    let mut index = 2_000;
    loop {
        d.poll(NOW, source, &mut actions).expect("a source that never fails");
        if actions.is_empty() && proposals.is_empty() {
            return if complete { answered } else { delivered };
        }
        for ticket in std::mem::take(&mut proposals) {
            index += 1;
            let reply = Reply::RunDecided { rejected: Vec::new() };
            d.handle_proposal_result(NOW, ticket, ProposalResult::Applied { index, time: DUE, reply });
        }
        for action in actions.drain(..) {
            match action {
                Action::Deliver { session: SessionId(session), deliveries } => {
                    delivered += deliveries.len() as u64;
                    if !complete {
                        continue;
                    }
                    let credit = deliveries.len() as u32;
                    let outcomes = deliveries.into_iter().map(|delivery| ReportedOutcome {
                        sequence: delivery.token.counter,
                        lease: ExecutorLeaseRef {
                            namespace: delivery.topic.namespace.clone(),
                            id: delivery.row.id,
                            generation: delivery.row.position.generation,
                            token: delivery.token,
                            attempt: delivery.row.attempt,
                            progress: None,
                        },
                        result: WorkResult::success(Bytes::new()),
                    });
                    let outcomes = outcomes.collect();
                    d.report_outcomes(
                        NOW,
                        OutcomeReporterId::Session(SessionId(session)),
                        &names[session as usize - 1],
                        outcomes,
                    );
                    d.grant_credit(NOW, SessionId(session), credit);
                }
                Action::Propose { ticket, command: CommandKind::CompleteRun(_) } => proposals.push(ticket),
                Action::Propose { ticket, .. } => {
                    d.handle_proposal_result(
                        NOW,
                        ticket,
                        ProposalResult::Applied { index, time: DUE, reply: Reply::Done },
                    );
                }
                Action::SendVerdicts { results, .. } => answered += results.len() as u64,
                Action::SendShardAssignment { .. }
                | Action::Revoke { .. }
                | Action::SendIdleWanted { .. }
                | Action::SendIdleDemand { .. } => {}
            }
        }
    }
}

fn bench(c: &mut Criterion) {
    let source = Source::new();
    let mut group = c.benchmark_group("dispatcher");
    group.throughput(Throughput::Elements(ROWS)).sample_size(20);
    for (name, in_flight_max, complete) in
        [("deliver 100k", 65_536, false), ("deliver and complete 100k, credit 4 x 1,000", 1_000, true)]
    {
        group.bench_function(name, |b| {
            b.iter_batched(
                || dispatcher(&source, in_flight_max),
                |mut d| {
                    assert_eq!(burst(&mut d, &source, complete), ROWS);
                    d
                },
                BatchSize::LargeInput,
            );
        });
    }
    group.finish();
}

criterion_group!(benches, bench);
criterion_main!(benches);
