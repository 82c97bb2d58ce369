//! The items of a batch or a stream enter the log in their order, on every way to the leader.

use futures::StreamExt;
use proto::v1;
use proto::v1::namespace_service_client::NamespaceServiceClient;
use serde_json::json;

use super::{batch, request};
use crate::support::{One, reason, until, within};
use crate::world::World;

/// Returns a tag of each partition. The node that the tests call leads only the first.
fn tags(one: &One, name: &str) -> [String; 2] {
    let tag = |partition| {
        (0..).map(|number| format!("{name}{number}")).find(|tag| one.partition_of(tag).number() == partition).unwrap()
    };
    [tag(0), tag(1)]
}

/// Returns two interleaved chains. They need several entries, and mix relative and absolute times. Every tenth item
/// has no link.
fn chains(tags: &[String; 2], length: usize) -> Vec<v1::ScheduleRequest> {
    let at = format!("{}-01-01T00:00:00Z", crate::support::year_ahead());
    let item = |number: usize| {
        let (tag, place) = (&tags[number % 2], number / 2);
        let when = if place % 3 == 0 { json!({ "after": "1h" }) } else { json!({ "at": at }) };
        let mut item = request(json!({ "id": format!("{{{tag}}}{place}"), "when": when }));
        item.payload = vec![0; 4_000].into();
        item.depends_on.extend((place % 10 > 0).then(|| format!("{{{tag}}}{}", place - 1)));
        item
    };
    (0..2 * length).map(item).collect()
}

async fn limit(one: &One, pending_max: u64) -> u64 {
    let request = v1::UpdateNamespaceRequest { pending_max: Some(pending_max), ..Default::default() };
    let updated = NamespaceServiceClient::new(one.channel.clone()).update_namespace(request).await.unwrap();
    updated.into_inner().namespace.unwrap().pending
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dependency_may_come_earlier_in_a_batch_or_a_stream() {
    let one = World::without_executors(|_| {}).await.one;
    // With a quota, each item passes a check that may wait.
    for quota in [0, 100_000] {
        limit(&one, quota).await;
        let results = batch(&one.channel, chains(&tags(&one, &format!("batch{quota}-")), 150)).await;
        let generations: Vec<u64> = results.into_iter().map(|result| result.unwrap().generation).collect();
        assert!((0..2).all(|chain| generations.iter().skip(chain).step_by(2).is_sorted()));

        let items = chains(&tags(&one, &format!("stream{quota}-")), 150).into_iter().zip(0..);
        let items = items.map(|(item, sequence)| v1::ScheduleStreamRequest { sequence, item: Some(item) });
        let responses = one.scheduler().schedule_stream(futures::stream::iter(items)).await.unwrap().into_inner();
        let responses: Vec<_> = within(responses.map(|response| response.unwrap().result.unwrap()).collect()).await;
        assert_eq!(responses.len(), 300);
        for response in responses {
            assert!(matches!(response, v1::schedule_stream_response::Result::Ok(_)), "{response:?}");
        }
    }
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_item_at_the_quota_holds_back_the_later_items_of_its_tag() {
    let world = World::without_executors(|config| config.partition_count = 1).await;
    let item = |id: &str| request(json!({ "id": id, "concurrency": { "key": &id[..3] } }));
    limit(&world.one, 4).await;
    batch(&world.one.channel, vec![item("{b}1"), item("{a}9")]).await;
    // The last two are retries, which get their first response.
    let results = batch(&world.one.channel, ["{a}1", "{a}2", "{a}3", "{a}9", "{b}1"].map(item).into()).await;
    let results: Vec<_> = results.into_iter().map(|it| if it.is_ok() { "OK".into() } else { reason(it).1 }).collect();
    assert_eq!(results, ["OK", "OK", "QUOTA_EXCEEDED", "OK", "OK"]);

    // Two of the four are blocked. They count after a restart too.
    let dir = world.one.stop().await;
    let one = World::open(dir, crate::world::NOON_BEFORE, |config| config.partition_count = 1).await.one;
    assert_eq!(limit(&one, 4).await, 4);
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_item_that_cannot_be_sealed_holds_back_the_later_items_of_its_tag() {
    let keys = tempfile::tempdir().unwrap();
    let file = keys.path().join("default.key");
    std::fs::write(&file, "7".repeat(64)).unwrap();
    std::fs::set_permissions(&file, std::os::unix::fs::PermissionsExt::from_mode(0o600)).unwrap();
    let one =
        One::start_with(|it| (it.partition_count, it.payload_key_directory) = (1, Some(keys.path().into()))).await;
    let seal = v1::UpdateNamespaceRequest { sealed: Some(true), ..Default::default() };
    NamespaceServiceClient::new(one.channel.clone()).update_namespace(seal).await.unwrap();
    std::fs::remove_file(file).unwrap();
    until(async || one.partitions()[0].payload_keyring().keys("default").err()).await;
    // Only an item with a payload needs the key.
    let item = |(id, text): (&str, &str)| request(json!({ "id": id, "payloadText": text, "children": {} }));
    let items = [("{a}1", ""), ("{a}2", "x"), ("{a}3", ""), ("{b}1", "")].map(item).into();
    let results = batch(&one.channel, items).await;
    assert_eq!(Vec::from_iter(results.iter().map(Result::is_ok)), [true, false, false, true]);
    one.stop().await;
}
