//! Links, codes, vouchers and logins through rotations of the gift key and a restore.

use std::fs;
use std::time::SystemTime;

use client::Reason;
use jiff::{SignedDuration, Timestamp};
use proto::gift::v1::{GiftState, Party, ReserveRequest, SendTime, send_time};
use proto::sale::v1::{GetOrderRequest, GetVoucherRequest};
use proto::user::v1::{LogInRequest, SignUpRequest};
use proto::v1::{GetRequest, TriggerState};
use rig::World;

use super::Site;

const PRICE_WON: u64 = 4_500;

fn id(number: usize) -> String {
    format!("rotation-{number:04}")
}

fn phone(number: usize) -> String {
    format!("010-7000-{number:04}")
}

async fn reserve(world: &World, number: usize, at: Timestamp) {
    let party =
        |id: &str, phone: String| Party { id: id.into(), name: "김보신".into(), phone, ..Default::default() };
    let when = send_time::When::At(harness::clock::timestamp(at.as_millisecond()));
    let request = ReserveRequest {
        gift_id: id(number),
        product_id: "coffee".into(),
        sender: Some(party("kim", "010-6000-0000".into())),
        recipient: Some(party("", phone(number))),
        send: Some(SendTime { when: Some(when) }),
        payment: Some(world.pay(&id(number), PRICE_WON).unwrap()),
        ..Default::default()
    };
    world.reserve(request).await.unwrap();
}

/// Waits until a gift is sent, and returns its only link.
async fn link(world: &World, number: usize) -> String {
    world.until_state(&id(number), GiftState::Sent).await.unwrap();
    let mut links = world.links(&phone(number));
    assert_eq!(links.len(), 1, "gift {number}");
    links.remove(0)
}

/// Returns the voucher code of an order, after looking it up.
async fn voucher(site: &Site, order: &str) -> String {
    let request = GetOrderRequest { sale_id: "noon".into(), order_id: order.into(), ..Default::default() };
    let code = site.client.send(request).await.unwrap().order.unwrap().vouchers.remove(0).code;
    site.client.send(GetVoucherRequest { code: code.clone(), ..Default::default() }).await.unwrap();
    code
}

async fn until_keys_are_used(site: &Site, count: usize) {
    for node in site.cluster.nodes() {
        let used = || fs::read_to_string(node.data().join("GIFT_KEYS")).unwrap_or_default().lines().count();
        site.until("the start of a key", async || used() == count).await;
    }
}

/// Waits until a gift's partition has reached a time. Its leader follows a jump of the clock only once its peers agree.
async fn until_partition_time(site: &Site, number: usize, time: Timestamp) {
    let id = format!("clock-{{{}}}", id(number));
    site.client.schedule("clock", &id).at(SystemTime::from(time)).send().await.unwrap();
    let request = GetRequest { id, ..Default::default() };
    let has_fired = async || site.client.get(request.clone()).await.unwrap().state() == TriggerState::Fired;
    site.until("the time of the partition", has_fired).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn everything_issued_survives_rotations_and_a_restore() {
    let [sent_early, of_first_key, of_second_key, of_late_key] = [0, 1, 2, 3];
    let mut site = Site::start(&[("clock.behind", "\"2h\"")]).await;
    let world = site.world().await;
    let started = Timestamp::now() - SignedDuration::from_hours(2);
    let minute = |minutes: i64| started + SignedDuration::from_mins(minutes);
    let key_file = site.path("gift.key");
    fs::copy(&key_file, site.path("outdated.key")).unwrap();

    world.put_on_sale("coffee", "별다방", "아메리카노", PRICE_WON).await.unwrap();
    reserve(&world, sent_early, minute(20)).await;
    reserve(&world, of_first_key, minute(60)).await;
    let times = "--opens 2020-01-01T00:00:00Z --closes 2091-01-01T00:00:00Z";
    site.exits(0, &format!("bosingak sale put noon --item tea --stock 9 --user-limit 9 {times}")).await;
    site.exits(0, "bosingak order place noon order-1 --item tea --user kim").await;
    let old_voucher = voucher(&site, "order-1").await;
    site.client
        .send(SignUpRequest { login: "kim".into(), without_password: true, ..Default::default() })
        .await
        .unwrap();
    rig::append_key(&key_file, minute(29)).unwrap();
    site.advance(20 * 60).await;
    let early_link = link(&world, sent_early).await;
    let nonce = world.open(&early_link).await.unwrap().nonce;

    site.advance(10 * 60).await;
    until_keys_are_used(&site, 2).await;
    assert_eq!(world.open(&early_link).await.unwrap().nonce, nonce, "the forms of an open page stay valid");
    until_partition_time(&site, of_second_key, minute(29)).await;
    reserve(&world, of_second_key, minute(60)).await;
    site.exits(0, "bosingak order place noon order-2 --item tea --user kim").await;
    let new_voucher = voucher(&site, "order-2").await;
    site.advance(10 * 60).await;
    until_partition_time(&site, of_late_key, minute(39)).await;
    reserve(&world, of_late_key, minute(60)).await;
    site.exits(0, "bosingak cluster backup backup").await;
    site.advance(20 * 60).await;
    let mut codes = Vec::new();
    for number in 0..4 {
        codes.push(world.accept(&link(&world, number).await).await.unwrap());
    }
    // The third key should have derived the last gift's link, but arrives late. The fourth starts after the backup.
    rig::append_key(&key_file, minute(39)).unwrap();
    rig::append_key(&key_file, minute(59)).unwrap();

    site.cluster.kill_all().unwrap();
    for source in [site.path("backup"), site.cluster.node(2).data()] {
        let options = "--data new --cluster new --set gift.key_file=outdated.key";
        let printed = site.exits(78, &format!("bosingakd restore --from {} {options}", source.display())).await;
        assert!(printed.contains("lacks a used key"), "{printed}");
    }
    site.restore("--from backup").await;
    site.exits(0, "bosingak namespace resume *").await;
    for (number, code) in codes.iter().enumerate() {
        let shown_code = world.accept(&link(&world, number).await).await.unwrap();
        assert_eq!(shown_code == *code, number != of_late_key, "gift {number}");
        assert_eq!(world.redeem(code, "cafe").await.unwrap().state(), GiftState::Used);
        assert_eq!(world.redeem(&shown_code, "cafe").await.unwrap_err().reason(), Some(&Reason::WrongState));
    }
    assert_eq!([voucher(&site, "order-1").await, voucher(&site, "order-2").await], [old_voucher, new_voucher]);
    site.client.send(LogInRequest { login: "kim".into(), without_password: true, ..Default::default() }).await.unwrap();
}
