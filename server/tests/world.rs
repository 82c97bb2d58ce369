//! A single-node cluster on a virtual clock, with executors that follow a test's script.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use node::config::Config;
use node::time::clock::Clock;
use parking_lot::Mutex;
use prost::Message;
use proto::admin::v1 as admin;
use proto::gift::v1 as gift;
use proto::gift::v1::batch_begin_send_result::Result as Item;
use proto::gift::v1::gift_delivery_service_client::GiftDeliveryServiceClient;
use proto::gift::v1::gift_service_client::GiftServiceClient;
use proto::notification::v1 as notification;
use proto::payment::v1 as payment;
use proto::payment::v1::payment_service_client::PaymentServiceClient;
use proto::product::v1 as product;
use proto::product::v1::product_service_client::ProductServiceClient;
use proto::v1;
use scheduler::time::Timestamp;
use tonic::Code;
use tonic::transport::Channel;

use crate::support::{One, Work, outcome, until, within};

/// 2027-02-13T12:00:00+09:00, twelve hours before the midnight at which the test gifts are sent.
pub const NOON_BEFORE: u64 = 1_802_487_600_000;

/// The topics that have a scripted executor. The responses recorded from releases depend on this list.
pub const TOPICS: &[&str] = &[
    "payment.confirm",
    "payment.query",
    "payment.refund",
    "gift.send",
    "notify.kakao",
    "notify.sms",
    "notify.push",
    "notify.email",
    "notify.operator",
];

/// The outcomes that the executors report, and a record of the work that they received.
#[derive(Debug, Default)]
pub struct Script {
    /// The result of each payment's confirmation. The default is `Captured`.
    pub payments: BTreeMap<String, payment::payment_outcome::Kind>,
    /// The result of each payment's status query. The default is `Captured`.
    pub queries: BTreeMap<String, payment::payment_outcome::Kind>,
    /// The payments that are captured as refundable only as a whole.
    pub whole_only: BTreeSet<String>,
    /// The deadline for refunds that each capture reports, in Unix milliseconds. The default is none.
    pub deadlines: BTreeMap<String, u64>,
    /// The links that were sent for each gift, in order.
    pub links: BTreeMap<String, Vec<String>>,
    /// The notifications that were sent for each gift, in order.
    pub news: BTreeMap<String, Vec<notification::News>>,
    /// The refunded amount of each gift, in won.
    pub refunds: BTreeMap<String, u64>,
    /// The payments whose refund the provider rejects, with its error text.
    pub kept: BTreeMap<String, String>,
    /// The locked terminals that operators were alerted about, as (shop, terminal).
    pub locked: Vec<(String, String)>,
    /// The result of sending each gift. The default is success. With `None`, the executor begins the attempt and never
    /// reports.
    pub sends: BTreeMap<String, Option<prost_types::Any>>,
    /// The kinds of notification that fail, with the provider's error text. All others are sent on their first channel.
    pub failing_notifications: BTreeMap<notification::News, String>,
    /// The ids of messages that the provider later reports as undelivered.
    pub undelivered: BTreeSet<String>,
}

/// The cluster and its executors.
pub struct World {
    pub one: One,
    pub script: Arc<Mutex<Script>>,
}

impl World {
    pub async fn start() -> World {
        let world = World::without_executors(|_| {}).await;
        world.work().await;
        world.put_product("coffee", 4_500).await;
        world
    }

    /// Starts a new cluster at [`NOON_BEFORE`].
    pub async fn without_executors(change: impl FnOnce(&mut Config)) -> World {
        World::open(tempfile::tempdir().expect("a directory"), NOON_BEFORE, change).await
    }

    /// Starts a node on the data in `dir`, without executors.
    pub async fn open(dir: tempfile::TempDir, now: u64, change: impl FnOnce(&mut Config)) -> World {
        let key = dir.path().join("gift.key");
        let clock = Clock::virtual_starting_at(Timestamp::from_millis(now));
        let one = One::open(dir, clock, |config| {
            config.gift_key_file = Some(key);
            change(config);
        })
        .await;
        World { one, script: Arc::default() }
    }

    /// Starts the executors.
    pub async fn work(&self) {
        for topic in TOPICS {
            self.work_on(topic).await;
        }
    }

    /// Starts an executor for one topic.
    pub async fn work_on(&self, topic: &str) {
        for work in self.one.work(&format!("executor-of-{topic}"), topic).await {
            tokio::spawn(play(work, self.one.channel.clone(), self.script.clone()));
        }
    }

    /// Waits until the status has one alarm about manual review for each of these beginnings, and no other.
    pub async fn until_review_alarms(&self, expected: &[&str]) {
        until(async || {
            let status = self.one.admin().status(admin::StatusRequest {}).await.ok()?.into_inner();
            let is_raised = |start: &&str| status.review_alarms.iter().any(|alarm| alarm.starts_with(start));
            (status.review_alarms.len() == expected.len() && expected.iter().all(is_raised)).then_some(())
        })
        .await;
    }

    pub fn gifts(&self) -> GiftServiceClient<Channel> {
        GiftServiceClient::new(self.one.channel.clone())
    }

    pub async fn put_product(&self, id: &str, price_won: u64) {
        put_product(&self.one.channel, product::Product { id: id.into(), price_won, ..coffee() }).await;
    }

    /// Reserves a gift, and returns once its payment has this state. The call itself would wait for the result of the
    /// payment until its deadline.
    pub async fn reserve_until_payment_is(&self, state: payment::PaymentState, request: gift::ReserveRequest) {
        let id = request.gift_id.clone();
        let has_state = async || {
            let request = payment::GetPaymentRequest { id: id.clone(), ..Default::default() };
            let response = PaymentServiceClient::new(self.one.channel.clone()).get_payment(request).await.ok()?;
            response.into_inner().payment.filter(|payment| payment.state() == state)
        };
        let reserve = async {
            self.gifts().reserve(request).await.expect("reserved");
            std::future::pending::<()>().await;
        };
        tokio::select! { _ = until(has_state) => {}, () = reserve => {} }
    }

    pub async fn get(&self, id: &str) -> gift::Gift {
        let request = gift::GetGiftRequest { gift_id: id.into(), ..Default::default() };
        within(self.gifts().get_gift(request)).await.expect("there").into_inner().gift.expect("a gift")
    }

    /// Advances the clock, and waits until all work that becomes due is done. Returns the new Unix time in seconds.
    pub async fn advance(&self, seconds: i64) -> i64 {
        self.move_clock(admin::advance_clock_request::Target::By(prost_types::Duration { seconds, nanos: 0 })).await
    }

    /// Advances the clock to `seconds` before 00:00 on 14 February.
    pub async fn until_midnight_less(&self, seconds: i64) {
        let to = prost_types::Timestamp { seconds: (NOON_BEFORE / 1_000) as i64 + 43_200 - seconds, nanos: 0 };
        self.move_clock(admin::advance_clock_request::Target::To(to)).await;
    }

    async fn move_clock(&self, target: admin::advance_clock_request::Target) -> i64 {
        let request = admin::AdvanceClockRequest { target: Some(target) };
        let answer = within(self.one.admin().advance_clock(request)).await.expect("advanced").into_inner();
        answer.now.expect("a moment").seconds
    }

    /// Waits until a gift reaches a state, without advancing the clock.
    pub async fn until_state(&self, id: &str, state: gift::GiftState) -> gift::Gift {
        until(async || Some(self.get(id).await).filter(|gift| gift.state() == state)).await
    }

    pub async fn reconciled(&self) -> payment::Balance {
        let now = self.advance(0).await;
        // An idle partition advances its watermark only with its next canary.
        let answer = until(async || {
            self.advance(10).await;
            let mut payments = PaymentServiceClient::new(self.one.channel.clone());
            let answer = within(payments.reconcile(payment::ReconcileRequest::default())).await.expect("reconciled");
            Some(answer.into_inner()).filter(|answer| answer.as_of.is_some_and(|as_of| as_of.seconds > now))
        })
        .await;
        assert_eq!(answer.difference_won, 0);
        let sum = |of: fn(&payment::Balance) -> i64| {
            answer.days.iter().filter_map(|day| day.change.as_ref()).map(of).sum::<i64>()
        };
        let total = answer.total.expect("a total");
        assert_eq!(
            (sum(|day| day.captured_won), sum(|day| day.refunded_won), sum(|day| day.delivered_won)),
            (total.captured_won, total.refunded_won, total.delivered_won),
            "the days add up"
        );
        total
    }

    /// Returns the token of the newest link that was sent for a gift.
    pub fn token(&self, id: &str) -> String {
        let script = self.script.lock();
        let link = script.links[id].last().expect("a link").clone();
        link.strip_prefix("https://gift.test/g/").expect("begins as configured").to_owned()
    }

    pub fn news(&self, id: &str) -> Vec<notification::News> {
        self.script.lock().news.get(id).cloned().unwrap_or_default()
    }
}

pub fn coffee() -> product::Product {
    let (id, name, brand) = ("coffee".into(), "아메리카노 Tall".into(), "별다방".into());
    product::Product { id, name, brand, price_won: 4_500, on_sale: true, ..Default::default() }
}

pub async fn put_product(channel: &Channel, product: product::Product) {
    let request = product::PutProductRequest { product: Some(product), ..Default::default() };
    within(ProductServiceClient::new(channel.clone()).put_product(request)).await.expect("stored");
}

/// Returns a request for a gift of one coffee on 14 February.
pub fn reservation(id: &str) -> gift::ReserveRequest {
    gift::ReserveRequest {
        gift_id: id.into(),
        product_id: "coffee".into(),
        sender: Some(party("kim", "김보신", "010-1111-2222")),
        recipient: Some(party("", "이종각", "+82 10 3333 4444")),
        message: "밸런타인데이 축하해 🎁".into(),
        send: Some(on("2027-02-14")),
        payment: Some(gift::PaymentRequest {
            payment_key: format!("key-of-{id}"),
            amount_won: 4_500,
            ..Default::default()
        }),
        ..Default::default()
    }
}

pub fn party(id: &str, name: &str, phone: &str) -> gift::Party {
    gift::Party { id: id.into(), name: name.into(), phone: phone.into(), ..Default::default() }
}

/// Returns a send time for a date, or a date and time, in the recipient's time zone.
pub fn on(date_time: &str) -> gift::SendTime {
    let local = v1::LocalTime { date_time: date_time.into(), ..Default::default() };
    gift::SendTime { when: Some(gift::send_time::When::Local(local)) }
}

/// Handles the deliveries of one stream according to the script.
pub async fn play(mut work: Work, channel: Channel, script: Arc<Mutex<Script>>) {
    loop {
        let message = match work.answers.message().await {
            Ok(Some(answer)) => answer.message,
            // The server has stopped.
            _ => return,
        };
        let Some(v1::work_response::Message::Deliveries(found)) = message else { continue };
        for delivery in found.deliveries {
            let reported = match done(&delivery, &channel, &script).await {
                Ok(result) => v1::delivery_outcome::Outcome::Success(v1::Success { result, ..Default::default() }),
                Err(error) => v1::delivery_outcome::Outcome::Fail(v1::Failure { error, ..Default::default() }),
            };
            work.report(vec![outcome(&delivery, reported)]).await;
            let credit = v1::work_request::Message::Credit(v1::Credit { deliveries: 1, ..Default::default() });
            if work.requests.send(crate::support::request(credit)).await.is_err() {
                return;
            }
        }
    }
}

async fn done(
    delivery: &v1::Delivery,
    channel: &Channel,
    script: &Mutex<Script>,
) -> Result<Option<prost_types::Any>, String> {
    let payload = &delivery.payload[..];
    match delivery.topic.as_str() {
        topic @ ("payment.confirm" | "payment.query") => {
            let work = payment::PayWork::decode(payload).expect("work");
            assert_eq!(work.payment_key, format!("key-of-{}", work.payment));
            let script = script.lock();
            let scripted = if topic == "payment.confirm" { &script.payments } else { &script.queries };
            let kind = scripted.get(&work.payment).copied().unwrap_or(payment::payment_outcome::Kind::Captured);
            let captured_won = if kind == payment::payment_outcome::Kind::Captured { work.amount_won } else { 0 };
            let (payment, method) = (work.payment, "카드".to_owned());
            let error = "REJECT_CARD_PAYMENT".to_owned();
            let kind = kind.into();
            let outcome = payment::PaymentOutcome {
                whole_refund_only: script.whole_only.contains(&payment),
                refundable_until_ms: script.deadlines.get(&payment).copied().unwrap_or_default(),
                awaits_capture: false,
                payment,
                kind,
                captured_won,
                method,
                error,
            };
            Ok(Some(any("bosingak.payment.v1.PaymentOutcome", &outcome)))
        }
        "payment.refund-part" => {
            let payment::RefundWork { payment, part, .. } = payment::RefundWork::decode(payload).expect("work");
            if script.lock().whole_only.contains(&payment) {
                return Err("this executor makes no partial refunds".to_owned());
            }
            let kind = payment::refund_outcome::Kind::Done.into();
            let outcome = payment::RefundOutcome { payment, part, kind, ..Default::default() };
            Ok(Some(any("bosingak.payment.v1.RefundOutcome", &outcome)))
        }
        "payment.refund" => {
            let work = payment::RefundWork::decode(payload).expect("work");
            let mut script = script.lock();
            let refusal = script.kept.get(&work.payment).cloned();
            let kind = if refusal.is_some() {
                payment::refund_outcome::Kind::Refused
            } else {
                let before = script.refunds.insert(work.payment.clone(), work.amount_won);
                assert_eq!(before, None, "money goes back once");
                payment::refund_outcome::Kind::Done
            };
            let (kind, error) = (kind.into(), refusal.unwrap_or_default());
            let outcome = payment::RefundOutcome { payment: work.payment, kind, error, ..Default::default() };
            Ok(Some(any("bosingak.payment.v1.RefundOutcome", &outcome)))
        }
        "gift.send" => {
            let work = gift::SendWork::decode(payload).expect("work");
            let request =
                gift::BeginSendRequest { gift_id: work.gift.clone(), round: work.round, ..Default::default() };
            let mut client = GiftDeliveryServiceClient::new(channel.clone());
            // Batch the request with one for an unknown gift, whose error must not affect the other item.
            let unknown = gift::BeginSendRequest { gift_id: "nobody".to_owned(), round: 1, ..Default::default() };
            let together = gift::BatchBeginSendRequest { items: vec![unknown, request] };
            let answer = within(client.batch_begin_send(together)).await.expect("turns").into_inner();
            let [unknown, turn] = answer.results.try_into().expect("a result for each");
            let unknown = unknown.result.expect("a result");
            assert!(matches!(&unknown, Item::Error(status) if status.code == Code::NotFound as i32), "{unknown:?}");
            let Some(Item::Ok(turn)) = turn.result else { panic!("no turn: {turn:?}") };
            if turn.over {
                return Ok(None);
            }
            let scripted = {
                let mut script = script.lock();
                script.links.entry(work.gift.clone()).or_default().push(turn.link);
                script.sends.get(&work.gift).cloned()
            };
            match scripted {
                Some(None) => return std::future::pending().await,
                Some(scripted) => return Ok(scripted),
                None => {}
            }
            let provider_id = "message-1".to_owned();
            let sent = gift::Sent { gift: work.gift, round: work.round, channel: turn.channel, provider_id };
            Ok(Some(any("bosingak.gift.v1.Sent", &sent)))
        }
        "gift.find" => {
            let gift::SendWork { gift, provider_id, .. } = Message::decode(payload).expect("work");
            let is_lost = script.lock().undelivered.contains(&provider_id);
            let kind = if is_lost { gift::send_found::Kind::NotSent } else { gift::send_found::Kind::Sent };
            Ok(Some(any(
                "bosingak.gift.v1.SendFound",
                &gift::SendFound { gift, kind: kind.into(), provider_id, account: false },
            )))
        }
        _ => {
            let mut notice = notification::Notice::decode(payload).expect("news");
            if notice.withdrawn {
                notice.set_news(notification::News::Withdrawn);
            }
            if notice.news() == notification::News::TerminalLocked {
                script.lock().locked.push((notice.shop, notice.terminal));
                return Ok(None);
            }
            if let Some(error) = script.lock().failing_notifications.get(&notice.news()) {
                return Err(error.clone());
            }
            if notice.news() == notification::News::Arrived {
                let request = gift::GetLinkRequest { gift_id: notice.gift.clone(), ..Default::default() };
                let mut client = GiftDeliveryServiceClient::new(channel.clone());
                let link = within(client.get_link(request)).await.expect("a link").into_inner().link;
                script.lock().links.entry(notice.gift.clone()).or_default().push(link);
            }
            script.lock().news.entry(notice.gift.clone()).or_default().push(notice.news());
            let provider_id = format!("message-of-{}", notice.news().as_str_name());
            let channel = notice.channels.first().copied().unwrap_or_default();
            let told = notification::Told { gift: notice.gift, channel, provider_id, moot: false };
            Ok(Some(any("bosingak.notification.v1.Told", &told)))
        }
    }
}

pub fn any(name: &str, message: &impl Message) -> prost_types::Any {
    prost_types::Any { type_url: format!("type.googleapis.com/{name}"), value: message.encode_to_vec() }
}
