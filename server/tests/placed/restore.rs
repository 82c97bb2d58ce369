//! A restore that combines the data directories of surviving nodes with a backup of the lost partition.

use std::path::{Path, PathBuf};

use node::config::Config;
use proto::admin::v1::AuditEntry;
use proto::sale::v1 as sale;
use proto::v1;
use proto::wallet::v1 as wallet;
use scheduler::time::Delay;
use serde_json::{Value, json};
use server::restore::{Options, PlacementOptions};

use super::backup::{restored, take};
use super::{PARTITIONS, Placed, plan, replicas};
use crate::support::{One, until};
use crate::world::NOON_BEFORE;

/// Fails if a partition that survived is taken from the backup, if the lost one keeps its old settings, if a wallet
/// that disagrees with an order is not reported or is reported again later, or if foreign sources are combined.
#[tokio::test(flavor = "multi_thread")]
async fn only_the_lost_partition_comes_from_the_backup() {
    let dir = tempfile::tempdir().expect("a directory");
    let (key, backup) = (dir.path().join("gift.key"), dir.path().join("backup"));
    let old = Placed::new(&key).await;
    let [lost, kept] = [0, 1].map(|at| replicas(old.others[at].server.node())[1] as usize);
    let [lost_sale, kept_sale] = [lost, kept].map(|partition| old.id_in(partition, "sale"));
    let [lost_user, kept_user] = [lost, kept].map(|partition| old.id_in(partition, "user"));
    let trades = [(&lost_sale, &kept_user), (&kept_sale, &lost_user)];
    for (sale, user) in trades {
        open(&old, sale, user).await;
        buy(&old, sale, user, "intact").await;
        buy(&old, sale, user, "cancelled").await;
    }
    let manifest = take(&old, &backup).await;
    old.world.until_midnight_less(0).await;
    for (sale, user) in trades {
        buy(&old, sale, user, "recent").await;
        cancel(&old, sale, "cancelled").await;
    }
    old.send(v1::PauseTopicRequest { name: "mail".into(), ..Default::default() }).await;
    let (old_name, clock) = (old.node().config().cluster_name.clone(), old.node().clock().clone());
    let stopped = old.stop().await;
    let survivors = unlocked(&stopped[1..]).await;
    let all = [survivors.clone(), vec![backup.clone()]].concat();
    // An audit entry that was waiting for partition 0.
    let waiting = AuditEntry { time: Some(prost_types::Timestamp { seconds: 9, nanos: 0 }), ..Default::default() };
    let waiting_file = "audit/000000000009.000000000-0";
    std::fs::create_dir_all(survivors[1].join("audit")).expect("a folder");
    std::fs::write(survivors[1].join(waiting_file), prost::Message::encode_to_vec(&waiting)).expect("written");

    let settings = ["cluster.name=restored", "cluster.replicas=1", "storage.log_segment=4MiB"];
    let planned = plan(&key, &settings).await;
    let now = clock.wall_time().after(Delay::from_secs(1));
    let placed = Options { placement: Some(PlacementOptions { time: now, zones: Vec::new() }), ..Options::default() };
    let difference = |kind: &str, user: &str, sale: &str, order: &str| json!({ "kind": kind, "namespace": "default", "user": user, "sale": sale, "order": order, "won": 100 });
    for node in &planned {
        let report = restored(&all, &node.config, placed.clone(), now).await.expect("restored");
        assert!(!node.config.data_dir.join("CLUSTER").exists() && node.config.data_dir.join(waiting_file).exists());
        let partitions = report["partitions"].as_array().expect("a list");
        let from_backup: Vec<_> = partitions.iter().filter(|it| it["from_backup"] == true).collect();
        assert_eq!(from_backup, [&partitions[lost]]);
        let backup_ms = manifest["partitions"][lost]["time_ms"].as_u64().expect("a time");
        assert_eq!(partitions[lost]["age_ms"], now.as_millis() - backup_ms);
        assert_eq!((&partitions[kept]["age_ms"], &partitions[kept]["from"]), (&json!(1_000), &json!(survivors[0])));
        let mut differences = report["wallet_differences"].as_array().expect("a list").clone();
        differences.sort_by_key(|it| it["kind"].to_string());
        let expected = [
            difference("CANCELLATION_MISSING", &kept_user, &lost_sale, "cancelled"),
            difference("DEBIT_MISSING", &lost_user, &kept_sale, "recent"),
            difference("ORDER_MISSING", &kept_user, &lost_sale, "recent"),
            difference("REFUND_MISSING", &lost_user, &kept_sale, "cancelled"),
        ];
        assert_eq!(differences, expected);
    }

    let config = planned[0].config.clone();
    let new = Placed::start(planned, &clock).await;
    let topics = new.leader(lost).await.server.node().partitions()[lost].local_replica().expect("a replica");
    until(async || {
        topics.published_state().topics().iter().any(|it| it.name == "mail" && it.settings.paused).then_some(())
    })
    .await;
    drop(topics);
    new.send(v1::ResumeNamespaceRequest { namespace: "*".into() }).await;
    // The wallet has got this refund already.
    cancel(&new, &lost_sale, "cancelled").await;
    let found = new.send(wallet::GetWalletRequest { user_id: kept_user, ..Default::default() }).await;
    assert_eq!(found.wallet.expect("a wallet").balance_won, 800);
    let stopped_again = new.stop().await;
    let later = unlocked(&stopped_again).await;

    // Two more restores give the cluster its first name back.
    let target = |name: &str, cluster: &str| Config {
        data_dir: dir.path().join(name),
        cluster_name: cluster.into(),
        ..config.clone()
    };
    for (name, partitions) in [("renamed", None), ("doubled", Some(8))] {
        let report =
            restored(&later, &target(name, &old_name), Options { partitions, ..Options::default() }, now).await;
        assert_eq!(report.expect("restored")["wallet_differences"], Value::Array(Vec::new()));
    }
    let namesake =
        One::start_with(|it| (it.cluster_name, it.partition_count) = (old_name.clone(), PARTITIONS as u32)).await;
    let namesake = [namesake.stop().await];
    let with_backup = |other: &Path| vec![backup.clone(), other.to_owned()];
    for (from, planned, words) in [
        (survivors, false, format!("a copy of partition {lost}:")),
        (all, true, "--planned: expected a backup alone".into()),
        (with_backup(&backup), false, "at most one backup".into()),
        (with_backup(&later[0]), false, format!("the cluster names {old_name:?} and \"restored\"")),
        (with_backup(&unlocked(&namesake).await[0]), false, "the cluster ids".into()),
        (with_backup(&dir.path().join("renamed")), false, "a restore lies between them".into()),
        (with_backup(&dir.path().join("doubled")), false, "have 4 and 8 partitions".into()),
    ] {
        let config = target("rejected", "another");
        let error = restored(&from, &config, Options { planned, ..Options::default() }, now).await.expect_err(&words);
        assert!(error.contains(&words) && !config.data_dir.exists(), "{words}: {error}");
    }
}

/// Returns the data directories of stopped nodes. Each stays locked until the last task of its node has ended.
async fn unlocked(stopped: &[tempfile::TempDir]) -> Vec<PathBuf> {
    let dirs: Vec<_> = stopped.iter().map(|dir| dir.path().join("data")).collect();
    for dir in &dirs {
        crate::support::unlocked(dir).await;
    }
    dirs
}

/// Opens a sale of tea for 100 won, and gives a user 1,000 won.
async fn open(placed: &Placed, sale: &str, user: &str) {
    let at = |days: i64| Some(prost_types::Timestamp { seconds: NOON_BEFORE as i64 / 1_000 + days * 86_400, nanos: 0 });
    let (id, name) = ("tea".into(), "녹차".into());
    let tea = sale::Item { id, name, price_won: 100, stock: 10, user_limit: 10, ..Default::default() };
    let sale =
        sale::Sale { id: sale.into(), opens_at: at(-1), closes_at: at(7), items: vec![tea], ..Default::default() };
    placed.send(sale::PutSaleRequest { sale: Some(sale), ..Default::default() }).await;
    let (user_id, charge_id) = (user.into(), "first".into());
    placed.send(wallet::ChargeWalletRequest { user_id, charge_id, amount_won: 1_000, ..Default::default() }).await;
}

async fn buy(placed: &Placed, sale: &str, user: &str, order: &str) {
    let (sale_id, id, item_id, user_id) = (sale.into(), order.into(), "tea".into(), user.into());
    placed.send(sale::PlaceOrderRequest { sale_id, id, item_id, user_id, ..Default::default() }).await;
    let (sale_id, order_id, provider) = (sale.into(), order.into(), "wallet".into());
    placed.send(sale::PayOrderRequest { sale_id, order_id, provider, amount_won: 100, ..Default::default() }).await;
    until_state(placed, sale, order, sale::OrderState::Completed).await;
}

async fn cancel(placed: &Placed, sale: &str, order: &str) {
    let (sale_id, order_id) = (sale.into(), order.into());
    placed.send(sale::CancelOrderRequest { sale_id, order_id, in_full: true, ..Default::default() }).await;
    until_state(placed, sale, order, sale::OrderState::Refunded).await;
}

async fn until_state(placed: &Placed, sale: &str, order: &str, state: sale::OrderState) {
    let request = sale::GetOrderRequest { sale_id: sale.into(), order_id: order.into(), ..Default::default() };
    until(async || placed.send(request.clone()).await.order.filter(|order| order.state() == state)).await;
}
