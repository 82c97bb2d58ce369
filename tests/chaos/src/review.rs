//! Checks that gifts and orders recover without a person, and that an alarm names those that cannot.
//!
//! This workload has its own namespace and all providers. Its executors are never killed, so only nodes fail. Toss
//! Payments, SOLAPI and the mail relay each reject the account until an alarm names them. Only three cases may end in
//! manual review: a gift and an order whose refunds are rejected permanently, and one e-mail whose response is lost.

use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use checkers::Violation;
use checkers::history::Key;
use client::Client;
use fakes::switches::{Failure, Mode, Reach, Switch, Switches};
use fakes::{smtp, solapi, toss};
use futures::{StreamExt, TryStreamExt};
use harness::{clock, wait};
use proto::gift::v1::{CancelGiftRequest, GiftState, ListAttentionRequest, Party, ReserveRequest, SendTime, send_time};
use proto::sale::v1::{
    CancelOrderRequest, Item, ListOrdersRequest, Order, OrderState, PlaceOrderRequest, PutSaleRequest, Sale,
};
use rig::{Options, World};
use tokio::task::JoinHandle;

use crate::gifts::SOLAPI_TIMEOUT;
use crate::hang::SENT_ONCE;

pub const RECOVERS: &str = "failed nodes and ended refusals leave nothing for manual review";
pub const ALARMED: &str = "whatever waits for a person has raised an alarm";

const NAMESPACE: &str = "review";
const PRODUCT: &str = "coffee";
const SALE: &str = "show";
const ITEM: &str = "seat";
const WON: u64 = 4_500;
/// The id of the gift and of the order whose refunds are rejected permanently.
const REJECTED: &str = "rejected";
/// The orders of two units whose refunds meet the account's limit, and the units that each cancels.
const LIMITED: [(&str, u32); 2] = [("partial", 1), ("entire", 2)];
/// The gifts that share a due time.
const BATCH: [Channel; 6] = [Channel::Kakao, Channel::Sms, Channel::Push, Channel::Mail, Channel::Mail, Channel::Mail];
const BATCHES: usize = 20;
/// The delay of the relay's responses, during which a leader can fail.
const RELAY_MS: u64 = 2_000;
/// The time limit of each wait. It covers a lease, the pause after a rejection, and a search.
const PATIENCE: Duration = Duration::from_secs(180);
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// The running workload.
pub struct Review {
    world: World,
    operator: JoinHandle<Result<Vec<Violation>>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Channel {
    Kakao,
    Sms,
    Push,
    Mail,
}

/// A gift that only one channel reaches.
struct Gift {
    id: String,
    channel: Channel,
    address: String,
}

impl Review {
    /// Starts the refunds, and reserves gifts that become due during a run of this length. The nodes' clocks must still
    /// be behind.
    pub async fn start(addresses: Vec<SocketAddr>, run: Duration, logs: &Path) -> Result<Review> {
        std::fs::create_dir_all(logs)?;
        let options = Options {
            executors: 0,
            namespace: Some(NAMESPACE.to_owned()),
            solapi_timeout: Some(SOLAPI_TIMEOUT),
            call_timeout: PATIENCE,
            logs: Some(logs.to_owned()),
            ..Options::default()
        };
        let mut world = World::around(addresses, &options).await?;
        world.start_default_executor("review-1")?;
        world.start_default_executor("review-2")?;
        world.put_on_sale(PRODUCT, "별다방", "아메리카노 Tall", WON).await?;
        world.at_work().await?;
        start_refunds(&world).await?;

        let first_ms = clock::now_ms();
        let interval_ms = run.as_millis() as i64 / BATCHES as i64;
        let reserve =
            |number| Gift::new(number).reserve(&world, first_ms + interval_ms * (number / BATCH.len()) as i64);
        futures::stream::iter(0..BATCHES * BATCH.len()).map(Ok).try_for_each_concurrent(16, reserve).await?;
        let switches = world.fakes().switches().clone();
        switches.set(refusal(solapi::NAME, 402, "NotEnoughBalance").call("send")).await?;
        switches.set(refusal(smtp::NAME, 554, "5.7.1")).await?;
        let operator = tokio::spawn(repair_accounts(world.client().clone(), switches));
        Ok(Review { world, operator })
    }

    /// Returns as soon as both guarantees hold, or the violations when the time is up. Call it after the last fault.
    pub async fn judge(self) -> Result<Vec<Violation>> {
        let began = Instant::now();
        let missing_alarms = self.operator.await??;
        loop {
            let found = violations(&self.world).await;
            if began.elapsed() > PATIENCE || found.as_ref().is_ok_and(Vec::is_empty) {
                eprintln!("          the check of manual reviews took {:.1} s", began.elapsed().as_secs_f64());
                return Ok(missing_alarms.into_iter().chain(found?).collect());
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }
}

fn refusal(provider: &str, status: u16, code: &str) -> Switch {
    Switch::new(provider, Mode::Fail(Failure::new(status, code)))
}

async fn until_hit(switches: &Switches, provider: &str) -> Result<()> {
    let is_hit = || switches.list().iter().any(|status| status.switch.provider == provider && status.hit > 0);
    Ok(wait::until(provider, PATIENCE, || std::future::ready(is_hit().then_some(()).ok_or("no call"))).await?)
}

/// Ends each provider's refusal once an alarm names it. Returns a violation for each alarm that did not come.
async fn repair_accounts(client: Client, switches: Switches) -> Result<Vec<Violation>> {
    let repairs = [toss::NAME, solapi::NAME, smtp::NAME].map(|provider| repair_account(&client, &switches, provider));
    Ok(futures::future::try_join_all(repairs).await?.into_iter().flatten().collect())
}

async fn repair_account(client: &Client, switches: &Switches, provider: &str) -> Result<Option<Violation>> {
    until_hit(switches, provider).await?;
    let expected = format!("provider {provider} fails for namespace {NAMESPACE}: ");
    let alarmed = wait::until("one alarm about the account", PATIENCE, || async {
        let alarms = client.cluster_status().await?.review_alarms;
        ensure!(alarms.iter().filter(|alarm| alarm.starts_with(&expected)).count() == 1, "{alarms:?}");
        Ok(())
    })
    .await;
    match provider {
        smtp::NAME => drive_relay(switches).await?,
        _ => switches.reset(provider).await?,
    }
    let trigger = Key::new(NAMESPACE, provider);
    Ok(alarmed.err().map(|error| Violation { promise: ALARMED, trigger, detail: error.to_string() }))
}

/// Ends the relay's refusal, loses one response, and then makes the relay slow.
async fn drive_relay(switches: &Switches) -> Result<()> {
    switches.set(Switch::new(smtp::NAME, Mode::ResetAfterAccept).reach(Reach::Next(1))).await?;
    until_hit(switches, smtp::NAME).await?;
    Ok(switches.set(Switch::new(smtp::NAME, Mode::Slow { ms: RELAY_MS })).await?)
}

/// Leaves a gift and an order in manual review, and cancels further orders at the account's limit on refunds.
async fn start_refunds(world: &World) -> Result<()> {
    let in_hours = |hours: i64| clock::now_ms() + hours * 3_600_000;
    let sale = Sale {
        id: SALE.into(),
        items: vec![Item { id: ITEM.into(), stock: 10, user_limit: 2, price_won: WON, ..Item::default() }],
        opens_at: Some(clock::timestamp(in_hours(-1))),
        closes_at: Some(clock::timestamp(in_hours(48))),
        ..Sale::default()
    };
    world.client().send(PutSaleRequest { sale: Some(sale), ..Default::default() }).await?;

    let switches = world.fakes().switches();
    switches.set(refusal(toss::NAME, 403, "EXCEED_MAX_REFUND_DUE").call("cancel")).await?;
    Gift { id: REJECTED.into(), ..Gift::new(0) }.reserve(world, in_hours(48)).await?;
    world.client().cancel_gift(CancelGiftRequest { gift_id: REJECTED.into(), ..Default::default() }).await?;
    buy_and_cancel(world, REJECTED, 2).await?;
    wait::until("rejection of two refunds", PATIENCE, || async {
        ensure!(!gifts_in_review(world).await?.is_empty() && order(world, REJECTED).await?.attention);
        Ok(())
    })
    .await?;

    switches.set(refusal(toss::NAME, 403, "EXCEED_CANCEL_LIMIT").call("cancel")).await?;
    for (id, units) in LIMITED {
        buy_and_cancel(world, id, units).await?;
    }
    Ok(())
}

async fn buy_and_cancel(world: &World, id: &str, units: u32) -> Result<()> {
    let client = world.client();
    let request = PlaceOrderRequest {
        sale_id: SALE.into(),
        id: id.into(),
        item_id: ITEM.into(),
        user_id: id.into(),
        units: 2,
        ..Default::default()
    };
    let placed = client.send(request).await?.order.unwrap_or_default();
    client.send(world.card(&placed, false)?).await?;
    wait::until("payment of an order", PATIENCE, || async {
        ensure!(order(world, id).await?.state() == OrderState::Completed);
        Ok(())
    })
    .await?;
    let request = CancelOrderRequest {
        sale_id: SALE.into(),
        order_id: id.into(),
        units,
        request_id: format!("cancel-{id}"),
        ..Default::default()
    };
    client.send(request).await?;
    Ok(())
}

async fn order(world: &World, id: &str) -> Result<Order> {
    let page = world.client().send(ListOrdersRequest { sale_id: SALE.into(), ..Default::default() }).await?;
    page.orders.into_iter().find(|order| order.id == id).context("an order is missing")
}

async fn gifts_in_review(world: &World) -> Result<Vec<String>> {
    let page = world.client().send(ListAttentionRequest::default()).await?;
    Ok(page.gifts.into_iter().map(|gift| gift.id).collect())
}

async fn violations(world: &World) -> Result<Vec<Violation>> {
    let mut found = Vec::new();
    let mut add =
        |promise, id: &str, detail| found.push(Violation { promise, trigger: Key::new(NAMESPACE, id), detail });
    let mut has_lost_mail = false;
    let in_review = gifts_in_review(world).await?;
    for gift in (0..BATCHES * BATCH.len()).map(Gift::new) {
        let stored = world.gift(&gift.id).await?;
        let inbox = world.fakes().inbox().at(&gift.address);
        let messages = inbox.iter().filter(|message| !rig::links(message).is_empty()).count();
        match stored.state() {
            // A second push replaces the first.
            _ if messages > 1 && gift.channel != Channel::Push => {
                add(SENT_ONCE, &gift.id, format!("it was sent {messages} times"))
            }
            GiftState::Sent if messages > 0 && !in_review.contains(&gift.id) => {}
            GiftState::SendUnknown if gift.channel == Channel::Mail && messages == 1 && !has_lost_mail => {
                has_lost_mail = true
            }
            state => add(RECOVERS, &gift.id, format!("it is {state:?} after {messages} messages: {}", stored.trouble)),
        }
    }

    let payments = world.fakes().toss().ledger(usize::MAX).payments;
    let mut orders_in_review = 1;
    for (id, units) in LIMITED {
        let order = order(world, id).await?;
        let payment = payments.iter().find(|payment| payment.order_id == order.payment_order_id);
        let refunded_won = payment.map_or(0, |payment| payment.refunded_won);
        orders_in_review += usize::from(order.attention);
        if order.attention || refunded_won != WON * u64::from(units) {
            add(RECOVERS, id, format!("{refunded_won} won of the order were refunded; in review: {}", order.attention));
        }
    }

    let alarms = world.client().cluster_status().await?.review_alarms;
    for (records, count) in [("gifts", in_review.len()), ("orders", orders_in_review)] {
        let expected = format!("{records} of namespace {NAMESPACE} need manual review: {count} ");
        if !alarms.iter().any(|alarm| alarm.starts_with(&expected)) {
            add(ALARMED, records, format!("{count} need manual review, and the alarms are {alarms:?}"));
        }
    }
    Ok(found)
}

impl Gift {
    fn new(number: usize) -> Gift {
        let channel = BATCH[number % BATCH.len()];
        let address = match channel {
            Channel::Kakao | Channel::Sms => format!("010-9000-{number:04}"),
            Channel::Push => format!("device-{number}"),
            Channel::Mail => format!("recipient-{number}@example.com"),
        };
        Gift { id: format!("{channel:?}-{number:04}"), channel, address }
    }

    async fn reserve(self, world: &World, due_ms: i64) -> Result<()> {
        let mut sender = Party { id: self.id.clone(), name: "김보신".into(), ..Party::default() };
        let mut recipient = Party { name: "이민지".into(), ..Party::default() };
        match self.channel {
            Channel::Kakao => recipient.phone = self.address,
            Channel::Sms => {
                // KakaoTalk rejects the number.
                world.fakes().solapi().end_with(&self.address, "ATA", "1029", true).map_err(anyhow::Error::msg)?;
                recipient.phone = self.address;
            }
            // The recipient has no address, so the sender gets the link in a notification.
            Channel::Push => sender.push_token = self.address,
            Channel::Mail => recipient.email = self.address,
        }
        let request = ReserveRequest {
            payment: Some(world.pay(&self.id, WON)?),
            gift_id: self.id,
            product_id: PRODUCT.into(),
            sender: Some(sender),
            recipient: Some(recipient),
            send: Some(SendTime { when: Some(send_time::When::At(clock::timestamp(due_ms))) }),
            ..ReserveRequest::default()
        };
        world.reserve(request).await.map(drop)
    }
}
