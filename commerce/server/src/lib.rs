//! The node's side of commerce: its calls and its leaders' tasks. [`Commerce`] composes them. Each module is named
//! after the module of the crate `commerce_rules` that holds its rules. The workers' side is `commerce_handlers`.
//!
//! # Invariants
//!
//! - A handler validates and normalizes input, and generates redemption codes and links (the secret URLs of gifts).
//!   Every state change is decided in apply.
//! - Codes and links are stored encrypted, are found by keyed hashes, and are never logged.
//! - A node may lack the replica of a partition. Only a leader's handlers read rows directly. Other handlers use a
//!   query (`node::cluster::queries`), or ask the leader if no replica on this node has the partition's data.
//!
//! # Modules, in reading order
//!
//! - `wallet`: the smallest example.
//! - `payment`: payments, refunds and the ledger.
//! - `product`, `shop`: the products of gifts, and the terminals that redeem them.
//! - `gift`, `notification`: gifts, the recipient's page, and the messages about them.
//! - `sale`: sales, orders, vouchers and waiting lines.
//! - `users`: accounts, sessions, and the rights of a signed-in user.
//! - [`steps`]: cross-partition steps, which are requests from one partition to another.
//! - Shared by gifts and sales: `subscription` waits for changes of a record, `watch` streams them to a client, and
//!   `collisions` retries a command whose generated code or link is taken. `times` converts stored times.
//!   `codes` generates and parses codes, and `commands` proposes the older style of commands.
//! - `stored_secrets` checks the gift key against the data, at a start and in a restore.
//! - The connections to the scheduler: `extension` for the node, `hooks` for the gateway, [`health`] and [`restore`].

/// Converts an enum value to the variant of the same name in another enum. Like a `match`, it must list all variants.
macro_rules! same_variant {
    ($value:expr, $from:ty => $to:ty, [$($variant:ident),+ $(,)?]) => {{
        type Source = $from;
        match $value {
            $(Source::$variant => <$to>::$variant,)+
        }
    }};
}

pub mod codes;
mod collisions;
mod commands;
mod extension;
mod gift;
pub mod health;
mod hooks;
mod notification;
mod payment;
mod product;
pub mod restore;
mod sale;
mod shop;
pub mod steps;
mod stored_secrets;
mod subscription;
mod times;
mod users;
mod wallet;
mod watch;

use std::sync::Arc;

use axum::Router;
use futures::FutureExt;
use futures::future::BoxFuture;
use node::Node;
use node::metrics::gauges::MetricsPage;
use node::partition::Replica;
use rpc::calls::{CallHandler, Handler};
use rpc::gateway::CallHooks;
use rpc::http::HttpState;
use rpc::{pagination, routes};

pub use extension::CommerceExtension;
use gift::{GiftHandler, KakaoDirectory};
use notification::NotificationHandler;
use payment::PaymentHandler;
use product::ProductHandler;
use sale::SaleHandler;
use shop::ShopHandler;
use steps::StepHandler;
use steps::fences::StepFences;
use users::UserHandler;
use wallet::WalletHandler;

/// All commerce handlers of one node. Clones share their in-memory state.
#[derive(Clone)]
pub struct Commerce {
    node: Node,
    gifts: GiftHandler,
    sales: SaleHandler,
    users: UserHandler,
    steps: StepHandler,
}

impl Commerce {
    /// Creates the handlers. Fails if the file `gift.kakao_directory`, which maps KakaoTalk users to their addresses,
    /// is unreadable or malformed.
    pub fn new(node: &Node) -> anyhow::Result<Commerce> {
        stored_secrets::check_unrecorded_key(node);
        // The vault holds the gift key. Without `gift.key_file`, the directory is not read.
        let directory =
            node.config().kakao_address_book_file.as_deref().filter(|_| node.require_commerce_vault().is_ok());
        let directory = KakaoDirectory::open(directory)?;
        let sales = SaleHandler { node: node.clone(), in_memory_state: Arc::default() };
        let memory = Arc::new(users::UserMemory::new(node.partitions().len()));
        gift::register_queries(node);
        payment::register_queries(node);
        sale::register_queries(node);
        users::register_queries(node);
        pagination::register_list_query::<product::ProductList>(node);
        pagination::register_list_query::<shop::ShopList>(node);
        node.queries().register::<subscription::NextChangeQuery>();
        Ok(Commerce {
            node: node.clone(),
            gifts: GiftHandler {
                node: node.clone(),
                kakao_address_directory: directory,
                products: ProductHandler { node: node.clone() },
            },
            users: UserHandler { node: node.clone(), in_memory_state: memory, sales: sales.clone() },
            steps: StepHandler { node: node.clone(), fences: Arc::default() },
            sales,
        })
    }

    /// Returns the tasks that must run for as long as the node serves.
    pub fn background_tasks(&self) -> Vec<BoxFuture<'static, ()>> {
        let mut tasks = vec![health::manual_review::keep_counts_current(self.node.clone()).boxed()];
        let overdue_messages = gift::OverdueMessages::new(self.node.clone());
        for partition in self.node.partitions() {
            tasks.push(steps::send_while_leader(self.steps.clone(), partition.clone()).boxed());
            tasks.push(users::run_session_checks_and_erasures(self.users.clone(), partition.clone()).boxed());
            // Deletes ended gifts after their retention.
            tasks.push(gift::delete_ended(self.gifts.clone(), partition.clone()).boxed());
            // Stores links and codes in advance for the minutes in which many gifts are due.
            tasks.push(gift::prepare_bursts(self.node.clone(), partition.clone()).boxed());
            // Merges the second row of each prepared gift into the gift's row, after it was sent.
            tasks.push(gift::settle_sent(partition.clone(), overdue_messages.clone()).boxed());
            // Adds the gifts that earlier releases stored to the indexes.
            tasks.push(gift::backfill_older_gifts(partition.clone()).boxed());
            // Replaces a failed partial refund from before feature level 4, and the refund that waits behind it, with
            // one full refund.
            tasks.push(payment::merge_refunds(partition.clone()).boxed());
        }
        tasks
    }

    /// Writes the metrics that are read at scrape time. `led_replicas` has the partitions that the node leads.
    pub fn write_metrics<'a>(
        page: &'a mut MetricsPage,
        node: &'a Node,
        led_replicas: &'a [Replica],
    ) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            gift::write_gauges(page, node);
            sale::write_gauges(page, led_replicas);
            health::manual_review::write_gauges(page, led_replicas);
            health::provider_errors::write_gauge(page, node);
            sale::write_payment_metrics(page, led_replicas);
            sale::write_open_and_upcoming_metrics(page, node).await;
            wallet::write_gauges(page, led_replicas);
            steps::write_gauges(page, led_replicas);
        })
    }

    /// Returns the unary calls that the .proto files declare.
    pub fn calls(&self) -> Vec<Arc<CallHandler>> {
        let node = || self.node.clone();
        [
            self.gifts.calls(),
            self.gifts.products.calls(),
            self.sales.calls(),
            self.users.calls(),
            self.steps.calls(),
            ShopHandler { node: node() }.calls(),
            PaymentHandler { node: node() }.calls(),
            NotificationHandler { node: node() }.calls(),
            WalletHandler { node: node() }.calls(),
        ]
        .concat()
    }

    /// Returns the gRPC routes of the streams.
    pub fn grpc_stream_routes(&self) -> Router {
        self.gifts.clone().watch_route().merge(sale::watch_routes(&self.sales))
    }

    /// Returns the HTTP routes that are written by hand, which are those of the streams.
    pub fn handwritten_http_routes(&self, api: &HttpState) -> Router {
        let sales = api.with_handler(&self.sales);
        routes::WATCH_GIFT
            .router(gift::http::watch, &api.with_handler(&self.gifts))
            .merge(routes::WATCH_ORDER.router(sale::http::watch_order, &sales))
            .merge(routes::WATCH_PLACE_IN_LINE.router(sale::http::watch_place, &sales))
            .merge(routes::WATCH_PLACE_SOCKET.router(sale::http::watch_place_over_websocket, &sales))
    }

    /// Returns the routes of the web pages.
    pub fn page_routes(&self) -> Router {
        let config = self.node.config();
        let waiting_room = sale::line::waiting_room::router(&config.waiting_room, &config.seller_name);
        let pages = gift::page::router(self.gifts.clone()).merge(waiting_room);
        if config.serves_trial_page { pages.merge(sale::trial::router()) } else { pages }
    }

    /// Returns the part of commerce in the authorization and auditing of calls. A node needs one.
    pub fn call_hooks(&self) -> Box<dyn CallHooks> {
        Box::new(hooks::CommerceHooks::new(self.node.clone(), self.users.clone()))
    }

    /// Returns the locks with which a backup blocks cross-partition steps.
    pub fn step_fences(&self) -> Arc<StepFences> {
        self.steps.fences.clone()
    }

    pub fn reload_kakao_directory(&self) {
        let reloaded = self.gifts.kakao_address_directory.reload();
        self.node.cluster().warning_reports.lock().is_kakao_directory_rejected = reloaded.is_err();
        if let Err(error) = reloaded {
            tracing::error!(%error, "the Kakao directory is rejected; the previous one stays in use");
        }
    }
}
