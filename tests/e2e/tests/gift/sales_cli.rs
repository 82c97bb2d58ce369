//! The commands for sales, orders and vouchers against a real node.

use std::sync::Arc;

use e2e::cli;
use harness::record::Recorder;
use harness::worker::{Act, Setup, Worker};
use rig::{Options, World};
use serde_json::Value;

const TIMES: &str = "--opens 2020-01-01T00:00:00Z --closes 2090-01-01T00:00:00Z";

struct Terminal(World);

impl Terminal {
    async fn start() -> Terminal {
        Terminal(World::start(Options { nodes: 1, executors: 1, ..Options::default() }).await.expect("started"))
    }

    /// Runs a command and checks its exit code. Returns its standard output and error. `INPUT | COMMAND` feeds it.
    async fn exits(&self, code: i32, line: &str) -> String {
        let (input, command) = line.split_once(" | ").unwrap_or(("", line));
        let mut command = cli::command(&format!("bosingak --address {} {command}", self.0.addresses()[0]));
        let printed = cli::run(command.env_remove("CI"), input, e2e::PATIENCE).await;
        assert_eq!(printed.code, code, "{line}: {}", printed.text());
        printed.text()
    }

    async fn prints(&self, code: i32, line: &str, parts: &[&str]) {
        let printed = self.exits(code, line).await;
        assert!(parts.iter().all(|part| printed.contains(part)), "{line}: expected {parts:?} in {printed}");
    }

    async fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.exits(0, &format!("{line} -o json")).await).expect(line)
    }

    /// Orders for kim, and pays from the wallet. Returns the code of the first voucher.
    async fn buy(&self, order: &str, options: &str) -> String {
        self.exits(0, &format!("wallet charge kim --amount 200000 --id {order}")).await;
        self.exits(0, &format!("order place s {order} --user kim {options}")).await;
        let paid = self.json(&format!("order pay s {order} --wallet")).await;
        paid["order"]["vouchers"][0]["code"].as_str().unwrap_or_else(|| panic!("{paid}")).to_owned()
    }
}

/// Fails if raising the stock removes the price or the line, or a put reopens a sale without a warning.
#[tokio::test(flavor = "multi_thread")]
async fn a_sale_keeps_the_settings_that_a_command_leaves_out() {
    let t = Terminal::start().await;
    let (bare, terms) = (format!("sale put s --item a --stock 100 {TIMES}"), "--price 55000 --line 10 --fee 1000");
    t.exits(0, &format!("{bare} {terms} --create-only")).await;
    t.prints(4, &format!("{bare} --create-only"), &["ALREADY_EXISTS"]).await;
    // Without orders a put replaces everything.
    t.prints(0, &bare, &["warning", "--price"]).await;
    t.exits(0, &format!("{bare} {terms}")).await;
    t.exits(0, "line join s --user kim").await;
    t.exits(0, "line enter s --user kim").await;
    t.buy("order-1", "--item a").await;

    // Neither the server's defaults nor its counters are settings that a put leaves out.
    let repeated = t.exits(0, &format!("{bare} {terms}")).await;
    assert!(!repeated.contains("left out"), "{repeated}");
    t.prints(2, &bare, &["--price", "--line", "--fee", "--yes", "sale update"]).await;
    let sale = t.json("sale update s --stock 200").await;
    assert_eq!((&sale["items"][0]["stock"], &sale["line"]["activeMax"]), (&200.into(), &10.into()), "{sale}");
    t.prints(0, "sale get s", &["55,000 won", "fee 1,000 won"]).await;

    t.exits(0, "sale close s").await;
    assert_eq!(t.json("sale update s --title Spring").await["state"], "SALE_STATE_CLOSED");
    t.prints(0, &format!("{bare} {terms}"), &["open again", "--title"]).await;
    assert!(t.json("sale update s --remove line,fee").await["line"].is_null());
    t.exits(0, "sale close s").await;
    let warnings = [r#"{"warning":"left out"#, r#"{"warning":"the sale was closed"#];
    t.prints(0, &format!("{bare} --yes -o json"), &warnings).await;
    assert_eq!(t.json("sale get s").await["items"][0]["priceWon"], "0");
    t.exits(0, "sale update s --price 1000").await;
    assert_eq!(t.json(&format!("{bare} --price 0")).await["items"][0]["priceWon"], "0");
    t.0.end().await.expect("ends");
}

/// Fails if a repeated command refunds twice, or `refund-all` announces or refunds the spent part of a gift card.
#[tokio::test(flavor = "multi_thread")]
async fn a_gift_card_is_refunded_once_and_only_its_balance() {
    let t = Terminal::start().await;
    t.exits(0, &format!("sale put s --item card --gift-card --price 50000 --stock 2 {TIMES}")).await;
    let code = t.buy("order-1", "--item card").await;
    t.exits(0, &format!("{code} | voucher use --amount 45000 --shop jongno --id receipt-1")).await;
    t.exits(0, &format!("{code} | voucher use --amount 3000 --id receipt-2")).await;
    t.prints(0, &format!("{code} | voucher return --number 2"), &["5,000 won of 50,000 won"]).await;
    t.prints(0, &format!("{code} | voucher uses"), &["jongno", "45,000 won", "3,000 won"]).await;
    t.prints(0, "sale get s", &["45,000 won"]).await;
    t.prints(0, "order export s --reason settlement", &[",1,45000,"]).await;

    let until = jiff::Timestamp::now() + jiff::SignedDuration::from_hours(1_000 * 24);
    t.exits(0, &format!("voucher extend s order-1 --until {until:.0} --reason ill --operator lee --yes")).await;
    t.prints(0, "voucher list --user kim", &[&code[..4], &format!("{until:.0}")]).await;

    let refund = "order refund s order-1 --amount 1000 --operator lee";
    t.prints(2, &format!("{refund} --id a --reason late"), &["1,000 won to kim", "--yes"]).await;
    t.prints(0, &format!("{refund} --id a --reason late --yes"), &["Refunds: 1,000 won"]).await;
    t.prints(0, &format!("{refund} --id a --reason delay --yes"), &["Refunds: 1,000 won", "used before"]).await;
    t.prints(0, &format!("{refund} --id b --reason late --yes"), &["Refunds: 2,000 won"]).await;

    t.prints(2, "sale refund-all s --item card", &["1 used voucher", "refunding 3,000 won"]).await;
    assert_eq!(t.json("sale refund-all s --item card --yes").await["refundWon"], 3_000);
    assert_eq!(t.json("order get s order-1").await["refundWon"], "5000");
    t.0.end().await.expect("ends");
}

/// Fails if a command with a known id moves money again, or does not warn in one of the output formats.
#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_id_moves_no_money_and_is_reported() {
    let t = Terminal::start().await;
    t.exits(0, &format!("sale put s --item card --gift-card --price 50000 --stock 2 {TIMES}")).await;
    let code = t.buy("order-1", "--item card").await;
    for line in [
        "order refund s order-1 --amount 100 --id a --reason r --operator lee --yes",
        "wallet charge choi --amount 900 --id a",
        "wallet debit choi --amount 100 --id b --reason r --yes",
        "wallet payout choi --amount 100 --id c --reason r --yes",
    ] {
        assert!(!t.exits(0, line).await.contains("warning"), "{line}");
        t.prints(0, line, &["warning: the id"]).await;
        t.prints(0, &format!("{line} -o json"), &[r#"{"warning":"the id"#]).await;
    }
    let spend = format!("{code} | voucher use --amount 100 --id a");
    t.exits(0, &spend).await;
    t.prints(0, &spend, &["warning: the id a", "49,800 won of 50,000 won"]).await;
    assert_eq!(t.json("wallet get choi").await["balanceWon"], "700");
    t.0.end().await.expect("ends");
}

/// Fails if a gate accepts a ticket of another show, or `refund-all --show` misses a price class or takes another date.
#[tokio::test(flavor = "multi_thread")]
async fn a_show_is_sold_checked_and_cancelled_across_its_price_classes() {
    let t = Terminal::start().await;
    let hall = "--seats A:1x4 --user-limit 4";
    t.exits(0, &format!("sale put s --item adult --show sat --price 50000 --fee 2000 {hall} {TIMES}")).await;
    t.exits(0, &format!("sale update s --item child --add --show sat --price 20000 {hall}")).await;
    t.exits(0, &format!("sale update s --item late --add --show sun --price 10000 {hall}")).await;
    let code = t.buy("order-1", "--item adult --seat A-1-1,A-1-2").await;
    t.buy("order-2", "--item child --seat A-1-3").await;
    t.buy("order-3", "--item late --seat A-1-1").await;
    t.prints(0, "sale seats s --item child --names", &["A-1-1,A-1-2,A-1-3"]).await;
    t.prints(0, "sale shows s", &["adult 50,000 won (1 free), child 20,000 won (1 free)"]).await;

    t.prints(4, &format!("{code} | voucher use --sale s --show sun"), &["WRONG_ITEM", "the show \"sat\""]).await;
    t.prints(4, &format!("{code} | voucher use --sale s --item child"), &["WRONG_ITEM"]).await;
    t.exits(0, &format!("{code} | voucher use --sale s --show sat")).await;
    t.prints(0, "order quote s order-1 --units 1", &["voucher 2", "48,000 won", "2,000 won"]).await;
    t.prints(4, "order cancel s order-1 --units 1 --expect 50000 --request-id a", &["REFUND_CHANGED"]).await;
    for _ in 0..2 {
        t.prints(0, "order cancel s order-1 --units 1 --expect 48000 --request-id a", &["Refunds: 48,000 won"]).await;
    }

    t.prints(2, "sale refund-all s --item adult", &["--show sat"]).await;
    t.prints(2, "sale refund-all s --show sat", &["2 orders", "1 used voucher", "70,000 won"]).await;
    t.prints(0, "sale refund-all s --show sat --yes", &["2 orders", "70,000 won"]).await;
    assert_eq!(t.json("order get s order-3").await["state"], "ORDER_STATE_COMPLETED");
    let listed = t.json("sale shows s --available").await;
    assert_eq!((&listed["shows"][0]["id"], listed["shows"].get(1)), (&"sun".into(), None), "{listed}");
    t.0.end().await.expect("ends");
}

/// Fails if an order that awaits approval is shown as one to be paid, or a rejection is shown without its reason.
#[tokio::test(flavor = "multi_thread")]
async fn an_order_shows_that_it_awaits_approval_or_was_rejected() {
    let t = Terminal::start().await;
    t.exits(0, &format!("sale put s --item a --stock 1 --approval-topic check {TIMES}")).await;
    let placed = t.exits(0, "order place s order-1 --item a --user kim").await;
    assert!(placed.contains("awaiting approval") && !placed.contains("payment provider"), "{placed}");
    let setup = Setup {
        name: "checker".into(),
        namespace: "default".into(),
        topics: vec!["check".into()],
        max_in_flight: 1,
        endpoints: vec![format!("http://{}", t.0.addresses()[0])],
        script: Arc::new(|_| Act::Fail),
        sink: Arc::new(Recorder::default()),
    };
    let worker = Worker::start(setup).await.expect("started");
    t.prints(0, "order watch s order-1", &["failed: Rejected: "]).await;
    t.prints(0, "order get s order-1", &["for kim: rejected: "]).await;
    t.prints(0, "sale get s", &["(1 rejected)"]).await;
    drop(worker);
    t.0.end().await.expect("ends");
}
