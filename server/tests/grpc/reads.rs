//! Reads of many triggers, and reads on an idle node.

use std::sync::Arc;
use std::time::{Duration, Instant};

use node::Node;
use node::call::CallContext;
use node::error::Error;
use node::time::clock::Clock;
use node::time::deadline;
use proto::v1;
use rpc::calls::{AnyNodeHandler, CallHandler, Handler};
use rpc::pagination::{self, ListSource, PagedList, ScannedRows};
use scheduler::read;
use scheduler::store::StoreError;
use tokio::sync::mpsc;
use tonic::transport::Channel;

use crate::support::{HOUR, One, PATIENCE, after, replica, seconds, until, within};

async fn schedule(one: &One, thousands: usize, request: impl Fn(usize) -> v1::ScheduleRequest) {
    for batch in 0..thousands {
        let items = (batch * 1_000..).take(1_000).map(&request).collect();
        within(one.scheduler().batch_schedule(v1::BatchScheduleRequest { items })).await.unwrap();
    }
}

/// Fails if a cursor stands still in a partition in which its watch sleeps.
#[tokio::test(flavor = "multi_thread")]
async fn the_cursor_of_a_watch_moves_past_the_entries_of_other_topics() {
    let one = One::start().await;
    let id_in = |partition| (0..).map(|id: u32| id.to_string()).find(|id| one.partition_of(id).number() == partition);
    let filter = Some(v1::TriggerFilter { topic: "quiet".into(), ..Default::default() });
    let request = v1::WatchRequest { filter, ..Default::default() };
    let mut events = within(one.scheduler().watch(request)).await.unwrap().into_inner();
    assert_eq!(within(events.message()).await.unwrap().unwrap().kind(), v1::WatchEventKind::Synced);

    // The node that serves the watch has a replica of partition 0 only.
    one.scheduler().schedule(after(&id_in(0).unwrap(), "busy", HOUR)).await.unwrap();
    let applied = replica(&one.server.node().partitions()[0]).published_state().watch_apply_progress().borrow().index;
    one.scheduler().schedule(after(&id_in(1).unwrap(), "quiet", HOUR)).await.unwrap();
    let event = within(events.message()).await.unwrap().unwrap();
    assert_eq!(event.trigger.unwrap().topic, "quiet");
    // A cursor begins with the number of partition 0 and its log index, in hexadecimal.
    assert!(u64::from_str_radix(&event.cursor[8..24], 16).unwrap() >= applied, "{} is before {applied}", event.cursor);
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_watcher_misses_nothing_and_a_page_reads_a_bounded_number_of_rows() {
    let one = One::start_with(|config| config.partition_count = 1).await;
    schedule(&one, 1, |id| v1::ScheduleRequest {
        payload: vec![0; 2_000].into(),
        ..after(&id.to_string(), "seen", HOUR)
    })
    .await;
    // With a small flow-control window, the listing has to wait for its reader.
    let address = format!("http://{}", one.server.addresses().client);
    let narrow = Channel::from_shared(address).unwrap().initial_stream_window_size(16_384).connect_lazy();
    let filter = Some(v1::TriggerFilter { topic: "seen".into(), ..Default::default() });
    let mut client = v1::scheduler_service_client::SchedulerServiceClient::new(narrow);
    let mut events = client.watch(v1::WatchRequest { filter, ..Default::default() }).await.unwrap().into_inner();
    within(events.message()).await.unwrap();
    one.scheduler().cancel(v1::CancelRequest { id: "0".into(), ..Default::default() }).await.unwrap();
    schedule(&one, 22, |id| after(&format!("other-{id}"), &format!("topic-{}", id % 50), HOUR)).await;
    let changed = loop {
        let event = within(events.message()).await.unwrap().unwrap();
        if event.kind() == v1::WatchEventKind::Changed {
            break event.trigger.unwrap();
        }
    };
    assert_eq!((changed.id.as_str(), changed.state()), ("0", v1::TriggerState::Cancelled));

    // A list of cancelled triggers does not read the scheduled ones.
    one.scheduler().cancel(v1::CancelRequest { id: "other-21999".into(), ..Default::default() }).await.unwrap();
    let filter = Some(v1::TriggerFilter { states: vec![v1::TriggerState::Cancelled.into()], ..Default::default() });
    let page = within(one.scheduler().list(v1::ListRequest { filter, ..Default::default() })).await.unwrap();
    assert_eq!(page.get_ref().triggers.iter().map(|trigger| &trigger.id).collect::<Vec<_>>(), ["0", "other-21999"]);

    // Only its row has the requested time of an overdue trigger, so the first page ends before the last topic.
    let time = |seconds| prost_types::Timestamp { seconds, nanos: 0 };
    let overdue = |id: &str, topic, seconds| v1::ScheduleRequest {
        allow_past: true,
        ..crate::support::schedule(id, topic, v1::when::When::At(time(seconds)))
    };
    schedule(&one, 21, |id| overdue(&format!("overdue-{id}"), "topic-1", 200)).await;
    for (id, topic) in [("first", "topic-0"), ("last", "newest")] {
        one.scheduler().schedule(overdue(id, topic, 100)).await.unwrap();
    }
    let filter = Some(v1::TriggerFilter { due_to: Some(time(150)), ..Default::default() });
    let mut request = v1::ListRequest { filter, ..Default::default() };
    for id in ["first", "last"] {
        let page = within(one.scheduler().list(request.clone())).await.unwrap().into_inner();
        assert_eq!(page.triggers.iter().map(|trigger| &trigger.id).collect::<Vec<_>>(), [id]);
        request.page_token = page.next_page_token;
    }
    assert_eq!(request.page_token, "");

    // Without time, each page reads one chunk. The pages still have every trigger once.
    let query = read::ListQuery { namespace: "default".into(), topic: Some("seen".into()), ..Default::default() };
    let (query, partition) = (read::ListQuery { limit: 2_000, ..query }, replica(one.partitions()[0]));
    let (mut sizes, mut cursor) = (Vec::new(), None);
    while sizes.is_empty() || cursor.is_some() {
        let read = async { partition.read_local(|rows| read::list(rows, &query, cursor)) };
        let page = deadline::with_page_deadline(Duration::ZERO, read).await.unwrap();
        sizes.push(page.items.len());
        cursor = page.next_cursor;
    }
    assert!(sizes.iter().sum::<usize>() == 1_000 && sizes.iter().all(|size| *size < 1_000), "{sizes:?}");

    // A watch of one id reads the trigger directly, no matter how many other changes followed the cursor.
    let request = v1::WatchRequest { id: "0".into(), cursor: "0".repeat(40), ..Default::default() };
    let event = within(one.scheduler().watch(request).await.unwrap().into_inner().message()).await.unwrap().unwrap();
    assert_eq!(event.trigger.unwrap().state(), v1::TriggerState::Cancelled);
}

#[tokio::test(flavor = "multi_thread")]
async fn retention_ends_on_an_idle_node() {
    let one = One::start_with(|config| (config.partition_count, config.canary_interval) = (1, None)).await;
    let limits = Some(v1::TopicLimits { retention: Some(seconds(1)), ..Default::default() });
    let mut topics = one.topics();
    topics.update_topic(v1::UpdateTopicRequest { name: "t".into(), limits, ..Default::default() }).await.unwrap();
    one.scheduler().schedule(after("cancelled", "t", HOUR)).await.unwrap();
    one.scheduler().cancel(v1::CancelRequest { id: "cancelled".into(), ..Default::default() }).await.unwrap();
    one.scheduler().schedule(after("completed", "t", Duration::ZERO)).await.unwrap();
    let mut work = one.work("worker", "t").await.remove(0);
    let deliveries = work.deliveries().await;
    work.report(deliveries.iter().map(crate::support::success).collect()).await;
    for id in ["cancelled", "completed"] {
        let gone =
            until(async || one.scheduler().get(v1::GetRequest { id: id.into(), ..Default::default() }).await.err())
                .await;
        assert_eq!(gone.code(), tonic::Code::NotFound);
    }
    assert_eq!(one.scheduler().list(v1::ListRequest::default()).await.unwrap().into_inner().triggers, []);
}

/// Reads until its rows fail. It reports when it begins and when it ends.
#[derive(Clone)]
struct Endless(Node, mpsc::UnboundedSender<&'static str>);

impl Handler for Endless {
    fn node(&self) -> &Node {
        &self.0
    }

    fn calls(&self) -> Vec<Arc<CallHandler>> {
        vec![CallHandler::on_any_node::<v1::ForecastRequest, _>(self)]
    }
}

impl AnyNodeHandler<v1::ForecastRequest> for Endless {
    async fn handle_on_any_node(
        &self,
        _: &str,
        _: v1::ForecastRequest,
        _: CallContext,
    ) -> Result<v1::ForecastResponse, Error> {
        let begun = Instant::now();
        let read = self.0.settings_replica()?.read_local(|rows| {
            self.1.send("begun").unwrap();
            while begun.elapsed() < PATIENCE {
                read::meta(rows)?;
            }
            Ok(Default::default())
        });
        self.1.send(if matches!(read, Err(Error::OutcomeUnknown { .. })) { "interrupted" } else { "ended" }).unwrap();
        read
    }
}

/// The numbers 1 to 25 in each partition, of which the multiples of 5 match.
#[derive(Clone, prost::Message)]
struct Numbers {}

impl PagedList for Numbers {
    const NAME: &'static str = "test.numbers";
    type Item = u32;

    fn read(&self, _: ListSource<'_>, after: &str, most: usize) -> Result<ScannedRows<u32>, StoreError> {
        let numbers = (after.parse().unwrap_or(0u32) + 1..=25).take(most);
        Ok(numbers.map(|number| (number.to_string(), number.is_multiple_of(5).then_some(number))).collect())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_ends_with_its_caller_and_a_list_without_time_returns_short_pages() {
    let one = One::single(tempfile::tempdir().unwrap(), Clock::real(), |config| config.partition_count = 2).await;
    let (node, (sender, mut events)) = (one.server.node(), mpsc::unbounded_channel());
    let served = Endless(node.clone(), sender).calls().remove(0);
    tokio::select! {
        biased;
        answer = served.answer_without_caller_check(Default::default(), CallContext::with_timeout(HOUR)) => panic!("the caller was blocked: {answer:?}"),
        event = events.recv() => assert_eq!(event, Some("begun")),
    }
    assert_eq!(within(events.recv()).await, Some("interrupted"));

    pagination::register_list_query::<Numbers>(node);
    let (mut pages, mut token) = (Vec::new(), String::new());
    while pages.is_empty() || !token.is_empty() {
        let page = pagination::read_page(node, Numbers {}, None, CallContext::with_timeout(HOUR), 10, &token);
        let (numbers, next) = deadline::with_page_deadline(Duration::ZERO, page).await.unwrap();
        pages.push(numbers);
        token = next;
    }
    assert_eq!(pages, [&[5, 10][..], &[15, 20], &[25], &[]].repeat(2));
}
