//! Keys that are limited to namespaces and topics, removed keys, and callers without a key.

use futures::{StreamExt, stream};
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor, MethodDescriptor, Value as Field};
use proto::v1::executor_service_client::ExecutorServiceClient;
use proto::v1::scheduler_service_client::SchedulerServiceClient;
use proto::v1::work_request::Message;
use proto::v1::{self, OutcomeVerdict};
use serde_json::Value::Null;
use serde_json::json;
use tonic::{Code, Status};

use super::{Guarded, by, comparable, reservation, write_keys};
use crate::support::{Work, outcome, poll_request, request, success, until, within};

#[tokio::test(flavor = "multi_thread")]
async fn keys_keep_to_their_namespaces_and_topics() {
    let nodes = Guarded::start(3, &[]).await;
    other_namespaces_look_alike(&nodes).await;
    every_method_checks_the_namespace(&nodes).await;
    a_payer_cannot_send(&nodes).await;
    let http = crate::http::support::Http::at(&nodes.address(0)).await;
    super::work::any_node_serves_all_partitions(&nodes, &http).await;
    super::work::mistakes_are_named(&nodes, &http).await;
    super::work::an_application_schedules_and_works(&nodes, &http).await;
    super::work::keys_are_kept_to_their_work(&nodes, &http).await;
    super::batches::any_node_takes_items_of_all_partitions(&nodes).await;
    super::batches::roles_and_scopes_apply(&nodes).await;
    super::topics::every_field_that_names_a_topic_is_checked(&nodes).await;
    super::topics::a_marketer_changes_a_sale_but_not_the_topics_of_others(&nodes).await;
    super::overviews::keys_see_only_their_own_work(&nodes).await;
    super::topics::a_marketer_drops_a_price_only_with_the_version(&nodes).await;
    tokio::join!(super::work::a_poll_ends_with_its_key(&nodes), streams_end_with_their_key(&nodes));
    nodes.cluster.shutdown().await;
}

async fn other_namespaces_look_alike(nodes: &Guarded) {
    nodes.ok("app.s", "PUT /v1/namespaces/mall/sales/spring", crate::sale::open(1)).await;
    for path in ["sales/spring", "gifts/g", "gifts/g/watch", "triggers", "watch", "sales/spring/line/socket"] {
        let ask = async |namespace| {
            comparable(nodes.call(1, "tenant.s", &format!("GET /v1/namespaces/{namespace}/{path}"), Null).await)
        };
        assert_eq!(ask("mall").await, (403, ask("nowhere").await.1), "{path}");
    }
    let usage = nodes.cluster.servers()[1].node().fairness().last_minute();
    assert!(!usage.contains_key("nowhere"), "a denied call was counted");
    for (key, line, status) in [
        ("tenant.s", "GET sales/spring", 200),
        ("tenant.s", "GET /v1/cluster", 403),
        ("tenant.s", "GET /v1/namespaces?withUsage=true", 403),
        ("tenant.s", "GET /metrics", 403),
        ("monitor.s", "GET /metrics", 200),
        ("app.s", "GET /metrics", 403),
        ("", "GET /metrics", 401),
    ] {
        for node in 0..3 {
            assert_eq!(nodes.call(node, key, line, Null).await.status, status, "{key} {line}");
        }
    }
}

/// Returns every method of the protocol.
pub fn methods() -> Vec<MethodDescriptor> {
    let pool = DescriptorPool::decode(proto::DESCRIPTORS).expect("descriptors");
    pool.services().flat_map(|service| service.methods().collect::<Vec<_>>()).collect()
}

/// Builds a message with the namespace set in the message itself or in the first nested message that has such a field.
/// Returns `None` if there is no such field.
fn about(kind: MessageDescriptor, namespace: &str) -> Option<DynamicMessage> {
    let mut message = DynamicMessage::new(kind.clone());
    if message.try_set_field_by_name("namespace", Field::String(namespace.into())).is_err() {
        let (part, field) = kind
            .fields()
            .find_map(|field| Some((Field::Message(about(field.kind().as_message()?.clone(), namespace)?), field)))?;
        message.set_field(&field, if field.is_list() { Field::List(vec![part]) } else { part });
    }
    Some(message)
}

/// Calls a method with a request that has only a namespace, and returns the status code.
pub async fn probe(nodes: &Guarded, bearer: &str, method: &MethodDescriptor, namespace: &str) -> Code {
    let message = about(method.input(), namespace).unwrap_or_else(|| DynamicMessage::new(method.input()));
    send(nodes, bearer, method, message).await
}

/// Calls a method with one message, and returns the status code.
pub async fn send(nodes: &Guarded, bearer: &str, method: &MethodDescriptor, message: DynamicMessage) -> Code {
    let path = format!("/{}/{}", method.parent_service().full_name(), method.name()).parse().expect("a path");
    let mut client = tonic::client::Grpc::new(nodes.channel(0));
    client.ready().await.expect("connected");
    let codec = tonic_prost::ProstCodec::<DynamicMessage, ()>::default();
    within(client.server_streaming(by(bearer, message), path, codec))
        .await
        .map_or_else(|status| status.code(), |_| Code::Ok)
}

/// Fails if a new method gives a limited key access to another namespace or to the whole cluster.
async fn every_method_checks_the_namespace(nodes: &Guarded) {
    // `ScheduleStream` and `Complete` respond per item, and are tested separately.
    for method in methods().iter().filter(|method| !["Leaders", "ScheduleStream", "Complete"].contains(&method.name()))
    {
        for namespace in ["mall", "", "*"] {
            assert_eq!(
                probe(nodes, "tenant.s", method, namespace).await,
                Code::PermissionDenied,
                "{} in {namespace:?}",
                method.name()
            );
        }
        // A pause would block the following cases, and only nodes may call the two erasure methods.
        if about(method.input(), "shop").is_some()
            && !["PauseNamespace", "EraseGifts", "EraseGiftDataStep"].contains(&method.name())
        {
            assert_ne!(probe(nodes, "tenant.s", method, "shop").await, Code::PermissionDenied, "{}", method.name());
        }
    }
    for (namespace, code) in [("mall", Code::PermissionDenied), ("shop", Code::InvalidArgument)] {
        let item = Some(v1::ScheduleRequest { namespace: namespace.into(), ..Default::default() });
        let items = by("tenant.s", stream::iter([v1::ScheduleStreamRequest { sequence: 1, item }]));
        let mut answers =
            SchedulerServiceClient::new(nodes.channel(0)).schedule_stream(items).await.expect("open").into_inner();
        let answer = within(answers.message()).await.expect("answered").and_then(|answer| answer.result);
        assert!(
            matches!(&answer, Some(v1::schedule_stream_response::Result::Error(status)) if status.code == code as i32),
            "{answer:?}"
        );
    }
}

async fn work(nodes: &Guarded, node: usize, key: &str, topic: &str, partition: u32) -> Result<Work, Status> {
    let (requests, outgoing) = tokio::sync::mpsc::channel(8);
    let (executor, namespace, topics) = (key.into(), "shop".into(), vec![topic.into()]);
    let hello = v1::Hello { executor, namespace, topics, partition, max_in_flight: 10, ..Default::default() };
    requests.send(request(Message::Hello(hello))).await.expect("open");
    let outgoing = by(key, tokio_stream::wrappers::ReceiverStream::new(outgoing));
    let mut answers = within(ExecutorServiceClient::new(nodes.channel(node)).work(outgoing)).await?.into_inner();
    within(answers.message()).await?;
    Ok(Work { partition, requests, answers, welcome: v1::Welcome::default() })
}

/// Waits for one delivery of a topic.
pub async fn take(nodes: &Guarded, key: &str, namespace: &str, topic: &str) -> v1::Delivery {
    let poll = v1::PollRequest { namespace: namespace.into(), ..poll_request("poller", topic, 1, 0) };
    let mut client = ExecutorServiceClient::new(nodes.channel(0));
    until(async || client.poll(by(key, poll.clone())).await.expect("polled").into_inner().deliveries.pop()).await
}

pub async fn complete(nodes: &Guarded, node: usize, key: &str, outcome: v1::DeliveryOutcome) -> v1::OutcomeResult {
    let report =
        by(key, v1::CompleteRequest { executor: "poller".into(), outcomes: vec![outcome], omit_receipts: false });
    within(ExecutorServiceClient::new(nodes.channel(node)).complete(report))
        .await
        .expect("answered")
        .into_inner()
        .results
        .remove(0)
}

async fn delivered(nodes: &Guarded, key: &str, namespace: &str, topic: &str) -> v1::Delivery {
    let trigger = json!({ "topic": topic, "when": { "after": "0s" } });
    nodes.ok("app.s", &format!("POST /v1/namespaces/{namespace}/triggers"), trigger).await;
    take(nodes, key, namespace, topic).await
}

async fn a_payer_cannot_send(nodes: &Guarded) {
    let refused = work(nodes, 0, "payer.s", "gift.send", 0).await.err();
    assert_eq!(refused.map(|status| status.code()), Some(Code::PermissionDenied));
    for method in methods().iter().filter(|method| method.parent_service().name() == "GiftDeliveryService") {
        assert_eq!(probe(nodes, "payer.s", method, "shop").await, Code::PermissionDenied, "{}", method.name());
    }
    for (namespace, topic) in [("shop", "gift.test"), ("mall", "payment.test")] {
        let other = delivered(nodes, "worker.s", namespace, topic).await;
        for node in 0..3 {
            assert_eq!(complete(nodes, node, "payer.s", success(&other)).await.verdict(), OutcomeVerdict::NotFound);
            let mut stream = work(nodes, node, "payer.s", "payment.idle", other.partition).await.expect("open");
            stream.report(vec![success(&other)]).await;
            assert_eq!(stream.results().await[0].verdict(), OutcomeVerdict::NotFound);
        }
        assert_eq!(complete(nodes, 0, "worker.s", success(&other)).await.verdict(), OutcomeVerdict::Accepted);
    }
    for node in 0..3 {
        let own = delivered(nodes, "payer.s", "shop", "payment.test").await;
        let result = Some(crate::world::any("bosingak.gift.v1.Sent", &()));
        let sent = outcome(&own, v1::delivery_outcome::Outcome::Success(v1::Success { result, ..Default::default() }));
        assert_eq!(
            complete(nodes, node, "payer.s", sent).await.error.expect("refused").code,
            Code::PermissionDenied as i32
        );
        let mut stream = work(nodes, node, "payer.s", "payment.idle", own.partition).await.expect("open");
        stream.report(vec![success(&own)]).await;
        assert_eq!(stream.results().await[0].verdict(), OutcomeVerdict::Accepted);
    }
}

async fn streams_end_with_their_key(nodes: &Guarded) {
    let events = nodes.request(0, "tenant.s", "GET watch").send().await.expect("open");
    let watch = by("tenant.s", v1::WatchRequest { namespace: "shop".into(), ..Default::default() });
    let watch = SchedulerServiceClient::new(nodes.channel(1)).watch(watch).await.expect("open").into_inner();
    let partition = nodes.cluster.servers()[0].node().partition_of("shop", "next").number();
    let payer = work(nodes, 2, "payer.s", "payment.next", partition).await.expect("open");
    let mut other = work(nodes, 2, "worker.s", "payment.next", partition).await.expect("open");
    write_keys(&nodes.dir, &["tenant", "payer"]);
    for ends in [watch.map(Result::err).boxed(), payer.answers.map(Result::err).boxed()] {
        let end = within(ends.filter_map(std::future::ready).next()).await;
        assert_eq!(end.map(|status| status.code()), Some(Code::Unauthenticated));
    }
    let events = within(events.text()).await.expect("ended");
    assert!(events.contains("event: problem") && events.contains("UNAUTHENTICATED"), "{events}");
    nodes
        .ok("app.s", "POST triggers", json!({ "id": "next", "topic": "payment.next", "when": { "after": "0s" } }))
        .await;
    assert_eq!(other.deliveries().await[0].id, "next");
}

#[tokio::test(flavor = "multi_thread")]
async fn anonymous_callers_are_counted_and_unknown_host_names_are_rejected() {
    let node = Guarded::start(1, &[("api.anonymous", "true"), ("api.dev_hosts", "my-box.test")]).await;
    for (key, status) in [("", 200), ("app.s", 200), ("app.wrong", 401), ("worker.s", 403)] {
        assert_eq!(node.call(0, key, "GET triggers", Null).await.status, status, "{key}");
    }
    assert_eq!(node.counter("bosingak_calls_without_key_total").await, 1);
    for (host, line, status) in [
        ("LOCALHOST:7300", "GET /v1/cluster", 200),
        ("[::1]:7300", "GET /v1/cluster", 200),
        ("host.docker.internal:7300", "GET /v1/cluster", 200),
        ("host.testcontainers.internal", "GET /v1/cluster", 200),
        ("192.0.2.7:7300", "GET /v1/cluster", 200),
        ("My-Box.test.:7300", "GET /v1/cluster", 200),
        ("other.my-box.test", "GET /v1/cluster", 403),
        ("host.docker.internal.example", "GET /v1/cluster", 403),
        ("localhost.example", "GET /v1/cluster", 403),
        ("tunnel.example", "GET /g/none", 404),
    ] {
        assert_eq!(
            node.request(0, "", line).header("host", host).send().await.expect("answered").status(),
            status,
            "{host}"
        );
    }
    node.cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_that_is_denied_the_reserved_topics_works_only_on_others() {
    let nodes = Guarded::start(1, &[]).await;
    for topic in ["gift.send", "payment.refund", "notify.sms"] {
        let poll = json!({ "executor": "e", "topics": ["newsletter", topic], "max": 1 });
        let answer = nodes.call(0, "mailer.s", "POST work/poll", poll).await;
        assert!(answer.status == 403 && answer.json.to_string().contains("reserved-topics"), "{}", answer.json);
    }

    let own = json!({ "id": "own", "topic": "notify.users", "when": { "after": "0s" } });
    nodes.ok("app.s", "POST triggers", own).await;
    let delivery = take(&nodes, "mailer.s", "shop", "notify.users").await;
    assert_eq!(complete(&nodes, 0, "mailer.s", success(&delivery)).await.verdict(), OutcomeVerdict::Accepted);

    // The reservation waits for its payment, which another key has taken.
    let report_payment = async {
        let delivery = take(&nodes, "worker.s", "shop", "payment.confirm").await;
        complete(&nodes, 0, "mailer.s", success(&delivery)).await.verdict()
    };
    tokio::select! {
        answer = nodes.call(0, "app.s", "POST gifts", reservation("gift-1", "kim")) => panic!("{}", answer.json),
        verdict = report_payment => assert_eq!(verdict, OutcomeVerdict::NotFound),
    }

    let warning = until(async || {
        let status = nodes.ok("root.s", "GET /v1/cluster", Null).await;
        let mut warnings = status["warnings"].as_array()?.iter().map(ToString::to_string);
        warnings.find(|text| text.contains("only by default"))
    })
    .await;
    assert!(warning.contains("worker (reserved-topics)") && !warning.contains("mailer"), "{warning}");
    nodes.cluster.shutdown().await;
}
