//! Backups while one namespace floods the proposers' queues, and another pays for orders across partitions.

use std::cell::Cell;
use std::collections::VecDeque;
use std::path::Path;
use std::time::SystemTime;

use futures::FutureExt;
use futures::future::{join, join_all};
use node::Node;
use node::config::Config;
use node::leadership::proposer::PendingReply;
use node::time::clock::Clock;
use proto::admin::v1::RecordBackupRequest;
use proto::sale::v1 as sale;
use proto::v1;
use proto::wallet::v1 as wallet;
use scheduler::command::{CommandKind, Schedule, When};
use server::restore::Options;

use super::backup::{restored, take};
use super::{PARTITIONS, Placed, connect, plan};
use crate::support::{One, all_pages, until};

const NOISY: &str = "noisy";
/// The number of commands that the flood keeps in each queue. Each fills an entry, and each entry waits for a slow
/// sync, so a backup that overtakes the flood has its checkpoints long before the queue is empty.
const QUEUED_COMMANDS: usize = 32;
const SETTINGS: [&str; 5] = [
    "cluster.replicas=1",
    "storage.log_segment=4MiB",
    "proposer.entry_bytes_max=1KiB",
    "proposer.outstanding_max=1",
    "raft.sync_delay=10ms",
];
const PRICE_WON: u64 = 100;
const STOCK: u32 = 100;

/// Fails if a backup lacks a command that was queued before it began, or a purchase that was complete by then. Also
/// fails if it has a paid order without its debit, or a debit without its order.
#[tokio::test(flavor = "multi_thread")]
async fn backups_during_a_flood_are_consistent() {
    let dir = tempfile::tempdir().expect("a directory");
    let key = dir.path().join("gift.key");
    // A step that times out behind a backup is retried later, which needs a clock that runs.
    let clock = Clock::real();
    let old = Placed::start(plan(&key, &SETTINGS).await, &clock).await;
    let floods: Vec<Flood> = (0..PARTITIONS).map(|partition| Flood::new(&old, partition)).collect();
    let buyers = join_all((0..PARTITIONS).map(|partition| Buyer::open_sale(&old, partition))).await;

    let load = join(
        join_all(floods.iter().map(|flood| flood.run(&old))),
        join_all(buyers.iter().map(|buyer| buyer.run(&old))),
    );
    let take_backups = async {
        let mut backups = Vec::new();
        for number in 1..=2 {
            until(async || buyers.iter().all(|buyer| buyer.bought.get() >= number).then_some(())).await;
            let queued: Vec<String> = floods.iter().map(Flood::last_queued_id).collect();
            let bought: Vec<u32> = buyers.iter().map(|buyer| buyer.bought.get()).collect();
            let folder = dir.path().join(format!("backup-{number}"));
            take(&old, &folder).await;
            backups.push((folder, queued, bought));
        }
        backups
    };
    let backups = tokio::select! {
        _ = load => unreachable!("a flood has no end"),
        backups = take_backups => backups,
    };
    old.stop().await;

    for (folder, queued, bought) in backups {
        let new = restore_and_start(&folder, &key, &clock).await;
        let client = connect(&new).await;
        for id in queued {
            let request = v1::GetRequest { namespace: NOISY.into(), id: id.clone(), ..Default::default() };
            client.send(request).await.unwrap_or_else(|error| panic!("the backup overtook {id}: {error}"));
        }
        for (buyer, bought) in buyers.iter().zip(bought) {
            // The restored node may finish a purchase meanwhile, so the orders are read before the wallet.
            let orders = buyer.orders(&client).await;
            let paid = orders.iter().filter(|order| order.state() == sale::OrderState::Completed).count() as u32;
            let counts = [bought, paid, buyer.debits(&client).await, orders.len() as u32];
            assert!(counts.is_sorted(), "bought before the backup, paid, debited and placed: {counts:?}");
        }
        new.stop().await;
    }
}

/// Fails if the record of a backup waits behind the commands that a namespace has queued.
#[tokio::test(flavor = "multi_thread")]
async fn the_record_of_a_backup_overtakes_a_flood() {
    let dir = tempfile::tempdir().expect("a directory");
    let placed = Placed::start(plan(&dir.path().join("gift.key"), &SETTINGS).await, &Clock::real()).await;
    let leader = placed.leader(0).await.server.node();
    let flood = Flood::new(&placed, 0);
    let mut replies: Vec<PendingReply> = (0..1_000).map(|_| flood.queue_next(leader)).collect();

    let record = RecordBackupRequest { time: Some(SystemTime::now().into()) };
    placed.client.send(record).await.expect("recorded");
    let last_reply = replies.pop().expect("a reply").wait().now_or_never();
    assert!(last_reply.is_none(), "the record waited until the queue was empty");
    placed.stop().await;
}

async fn restore_and_start(backup: &Path, key: &Path, clock: &Clock) -> One {
    let dir = tempfile::tempdir().expect("a directory");
    let config = Config {
        cluster_name: "restored".into(),
        partition_count: PARTITIONS as u32,
        gift_key_file: Some(key.to_owned()),
        wallet_enabled: true,
        ..Config::for_tests(dir.path().join("data"))
    };
    restored(&[backup.to_owned()], &config, Options::default(), clock.wall_time()).await.expect("restored");
    One::single(dir, clock.clone(), |it| *it = config).await
}

/// The commands of the noisy namespace in one partition. They go straight to the proposer, because a caller cannot
/// know when a command has been queued.
struct Flood {
    partition: usize,
    /// The start of each id, which selects the partition.
    tag: String,
    queued: Cell<u64>,
}

impl Flood {
    fn new(placed: &Placed, partition: usize) -> Flood {
        let is_there = |tag: &String| placed.node().partition_of(NOISY, tag).number() as usize == partition;
        let tag = (0..).map(|number| format!("{{{number}}}")).find(is_there).expect("a tag");
        Flood { partition, tag, queued: Cell::new(0) }
    }

    fn last_queued_id(&self) -> String {
        format!("{}-{}", self.tag, self.queued.get())
    }

    fn queue_next(&self, leader: &Node) -> PendingReply {
        self.queued.set(self.queued.get() + 1);
        let schedule = Schedule {
            namespace: NOISY.into(),
            id: self.last_queued_id(),
            topic: "documents".into(),
            when: Some(When::At(leader.clock().wall_time().as_millis() + 86_400_000)),
            payload: vec![0; 1_024].into(),
            ..Default::default()
        };
        leader.partitions()[self.partition].proposer().propose(CommandKind::Schedule(schedule)).expect("queued")
    }

    async fn run(&self, placed: &Placed) {
        let leader = placed.leader(self.partition).await.server.node();
        let mut replies = VecDeque::new();
        loop {
            while replies.len() < QUEUED_COMMANDS {
                replies.push_back(self.queue_next(leader));
            }
            replies.pop_front().expect("a reply").wait().await.expect("applied");
        }
    }
}

/// A user of the default namespace who buys one unit after another. The sale and the wallet are in different
/// partitions.
struct Buyer {
    sale_id: String,
    user_id: String,
    bought: Cell<u32>,
}

impl Buyer {
    async fn open_sale(placed: &Placed, partition: usize) -> Buyer {
        let (sale_id, user_id) = (placed.id_in(partition, "sale"), placed.id_in((partition + 1) % PARTITIONS, "user"));
        let now_s = placed.node().clock().wall_time().as_millis() as i64 / 1_000;
        let at = |days: i64| prost_types::Timestamp { seconds: now_s + days * 86_400, nanos: 0 };
        let tea = sale::Item {
            id: "tea".into(),
            name: "녹차".into(),
            price_won: PRICE_WON,
            stock: STOCK,
            user_limit: STOCK,
            ..Default::default()
        };
        let (opens_at, closes_at) = (Some(at(-1)), Some(at(7)));
        let sale = sale::Sale { id: sale_id.clone(), opens_at, closes_at, items: vec![tea], ..Default::default() };
        placed.send(sale::PutSaleRequest { sale: Some(sale), ..Default::default() }).await;
        let charge = wallet::ChargeWalletRequest {
            user_id: user_id.clone(),
            charge_id: "first".into(),
            amount_won: u64::from(STOCK) * PRICE_WON,
            ..Default::default()
        };
        placed.send(charge).await;
        Buyer { sale_id, user_id, bought: Cell::new(0) }
    }

    async fn run(&self, placed: &Placed) {
        for number in 1..=STOCK {
            let (sale_id, order_id) = (|| self.sale_id.clone(), || format!("order-{number}"));
            let (item_id, user_id) = ("tea".into(), self.user_id.clone());
            let order =
                sale::PlaceOrderRequest { sale_id: sale_id(), id: order_id(), item_id, user_id, ..Default::default() };
            placed.send(order).await;
            let payment = sale::PayOrderRequest {
                sale_id: sale_id(),
                order_id: order_id(),
                provider: "wallet".into(),
                amount_won: PRICE_WON,
                ..Default::default()
            };
            placed.send(payment).await;
            let get = sale::GetOrderRequest { sale_id: sale_id(), order_id: order_id(), ..Default::default() };
            let is_paid = |order: &sale::Order| order.state() == sale::OrderState::Completed;
            until(async || placed.send(get.clone()).await.order.filter(is_paid)).await;
            self.bought.set(number);
        }
    }

    async fn orders(&self, client: &client::Client) -> Vec<sale::Order> {
        all_pages(async |page_token| {
            let request = sale::ListOrdersRequest { sale_id: self.sale_id.clone(), page_token, ..Default::default() };
            let page = client.send(request).await.expect("listed");
            (page.orders, page.next_page_token)
        })
        .await
    }

    async fn debits(&self, client: &client::Client) -> u32 {
        let request = wallet::GetWalletRequest { user_id: self.user_id.clone(), ..Default::default() };
        let balance_won = client.send(request).await.expect("found").wallet.expect("a wallet").balance_won;
        STOCK - (balance_won / PRICE_WON) as u32
    }
}
