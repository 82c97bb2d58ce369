//! Gifts on three nodes: once one node has confirmed a gift, every node finds it.

use std::time::Duration;

use proto::gift::v1 as gift;
use proto::gift::v1::gift_service_client::GiftServiceClient;
use tonic::{Code, Request};

use crate::gift::over_http::Http;
use crate::support::{channel, cluster_with_clock, reason, until, within};
use crate::world::{coffee, put_product, reservation};

/// A timeout so short that a reservation returns as soon as it is in the log, without waiting for its payment.
const AT_ONCE: Duration = Duration::from_millis(300);
/// The number of gifts that the test reserves and watches.
const GIFTS: usize = 40;

/// Fails if a node returns NOT_FOUND because its own replica lags. With that bug, at least half of the gifts are not
/// found.
#[tokio::test(flavor = "multi_thread")]
async fn a_gift_can_be_watched_at_any_node_as_soon_as_it_is_reserved() {
    let dir = tempfile::tempdir().expect("a directory");
    // The clock stands still, so only reservations advance the log and bring followers the commit index.
    let cluster = cluster_with_clock(dir.path(), 3, true, &["cluster.partitions=1", "cluster.replicas=3"]).await;
    let addresses: Vec<String> = cluster.servers().iter().map(|one| one.addresses().client.to_string()).collect();
    let channels: Vec<_> = addresses.iter().map(|address| channel(address)).collect();
    let leader =
        until(async || cluster.servers().iter().position(|one| one.node().partitions()[0].dispatcher().is_some()))
            .await;
    put_product(&channels[leader], coffee()).await;

    let send = gift::send_time::When::At(prost_types::Timestamp {
        seconds: cluster.servers()[0].node().clock().wall_time().as_millis() as i64 / 1_000 + 86_400,
        nanos: 0,
    });
    let mut watched = 0;
    for number in 0..GIFTS {
        let id = format!("gift-{number}");
        let reservation =
            gift::ReserveRequest { send: Some(gift::SendTime { when: Some(send.clone()) }), ..reservation(&id) };
        let mut request = Request::new(reservation);
        request.set_timeout(AT_ONCE);
        let reserved = GiftServiceClient::new(channels[leader].clone()).reserve(request).await;
        let reserved = match reserved {
            Ok(answer) => answer.into_inner().gift.expect("a gift"),
            // The machine was too busy, and the reservation was not confirmed.
            Err(status) if matches!(status.code(), Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled) => {
                continue;
            }
            Err(status) => panic!("{status:?}"),
        };
        watched += 1;
        let follower = (leader + 1 + number % 2) % 3;
        if number % 4 < 2 {
            let watch = gift::WatchGiftRequest { gift_id: id.clone(), ..Default::default() };
            let mut client = GiftServiceClient::new(channels[follower].clone());
            let mut told = within(client.watch_gift(watch)).await.expect("a stream").into_inner();
            let first = within(told.message()).await.unwrap_or_else(|status| panic!("{id}: {status:?}"));
            let first = first.and_then(|first| first.gift).expect("a gift");
            assert!(first.id == id && first.version >= reserved.version, "{first:?}");
        } else {
            let first = Http::at(&addresses[follower]).first_event(&format!("gifts/{id}/watch")).await;
            assert!(first.starts_with("event: gift") && first.contains(&id), "{first}");
        }
    }
    assert!(watched >= GIFTS / 2, "{watched} gifts were reserved in time");
    // Every node rejects a gift that does not exist.
    for channel in &channels {
        for (gift_id, sender_id) in [("nobody's", ""), ("none", ""), ("g-0", "lee")] {
            let watch =
                gift::WatchGiftRequest { gift_id: gift_id.into(), sender_id: sender_id.into(), ..Default::default() };
            let refused = match within(GiftServiceClient::new(channel.clone()).watch_gift(watch)).await {
                Ok(told) => within(told.into_inner().message()).await.map(|_| ()),
                Err(status) => Err(status),
            };
            let expected = if gift_id == "nobody's" { "INVALID_FIELD" } else { "NOT_FOUND" };
            assert_eq!(reason(refused).1, expected, "{gift_id}");
        }
    }
    within(cluster.shutdown()).await;
}
