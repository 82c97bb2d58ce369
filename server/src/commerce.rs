//! The handlers of the businesses' calls.

use std::sync::Arc;

use axum::Router;
use futures::FutureExt;
use futures::future::BoxFuture;
use proto::gift::v1::gift_service_server::GiftServiceServer;
use proto::sale::v1::sale_service_server::SaleServiceServer;
use tonic::service::RoutesBuilder;
use utoipa::openapi::OpenApi;
use utoipa_axum::router::OpenApiRouter;

use crate::calls::{Handler, Served};
use crate::customers::Customers;
use crate::fences::Fences;
use crate::gift::{Directory, GiftHandler, Setting};
use crate::gzip::SMALL_BYTES_MAX;
use crate::http::Api;
use crate::node::Node;
use crate::notification::NotificationHandler;
use crate::payment::PaymentHandler;
use crate::product::ProductHandler;
use crate::remote::StepHandler;
use crate::sale::SaleHandler;
use crate::shop::ShopHandler;
use crate::users::UserHandler;
use crate::wallet::WalletHandler;
use crate::with_gzip;

/// All handlers of the businesses on one node. Clones share their memory.
#[derive(Clone)]
pub struct Commerce {
    node: Node,
    gifts: GiftHandler,
    sales: SaleHandler,
    users: UserHandler,
    steps: StepHandler,
}

impl Commerce {
    /// Fails if the file `gift.kakao_directory` is wrong.
    pub fn new(node: &Node) -> anyhow::Result<Commerce> {
        let config = node.config();
        let setting = match node.gift_vault() {
            Ok(vault) => Some(Arc::new(Setting {
                vault: vault.clone(),
                link_base: config.gift_link_base.clone(),
                directory: Directory::open(config.gift_kakao_directory.as_deref())?,
            })),
            Err(_) => None,
        };
        let sales = SaleHandler { node: node.clone(), memory: Arc::default() };
        let memory = Arc::new(crate::users::Memory::new(node.partitions().len()));
        Ok(Commerce {
            node: node.clone(),
            gifts: GiftHandler { node: node.clone(), setting, products: ProductHandler { node: node.clone() } },
            users: UserHandler { node: node.clone(), memory, sales: sales.clone() },
            steps: StepHandler { node: node.clone(), fences: Arc::default() },
            sales,
        })
    }

    /// Returns the tasks that must run for as long as the node serves.
    pub fn tasks(&self) -> Vec<BoxFuture<'static, ()>> {
        let mut tasks = Vec::new();
        for partition in self.node.partitions() {
            tasks.push(crate::remote::run(self.steps.clone(), partition.clone()).boxed());
            tasks.push(crate::users::run(self.users.clone(), partition.clone()).boxed());
            tasks.push(crate::gift::delete_ended(self.gifts.clone(), partition.clone()).boxed());
        }
        tasks
    }

    /// Returns the declared calls.
    pub(crate) fn calls(&self) -> Vec<Arc<Served>> {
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

    /// Adds the gRPC streams. Users can reach them, and their requests hold only ids, so their size limit is small.
    pub fn add_grpc(&self, routes: &mut RoutesBuilder) {
        routes.add_service(with_gzip!(GiftServiceServer::new(self.gifts.clone()), SMALL_BYTES_MAX));
        routes.add_service(with_gzip!(SaleServiceServer::new(self.sales.clone()), SMALL_BYTES_MAX));
    }

    /// Returns the HTTP routes that are not declared.
    pub(crate) fn http(&self, api: &Api) -> Router {
        let gifts: OpenApiRouter = crate::http::gift_watch::routes().with_state(api.with(&self.gifts));
        gifts.merge(crate::http::sale_watch::routes().with_state(api.with(&self.sales))).into()
    }

    /// Describes the routes of [`http`](Self::http).
    pub fn document() -> OpenApi {
        crate::http::gift_watch::routes().into_openapi().merge_from(crate::http::sale_watch::routes().into_openapi())
    }

    /// Returns the pages for people.
    pub fn pages(&self) -> Router {
        let pages = crate::http::page::router(self.gifts.clone());
        if self.node.config().trial_page { pages.merge(crate::http::trial::router()) } else { pages }
    }

    pub(crate) fn customers(&self) -> Arc<dyn Customers> {
        Arc::new(self.users.clone())
    }

    pub(crate) fn fences(&self) -> Arc<Fences> {
        self.steps.fences.clone()
    }

    /// Reads the Kakao directory again.
    pub fn reload(&self) {
        if let Some(Err(error)) = self.gifts.setting.as_ref().map(|setting| setting.directory.reload()) {
            tracing::error!(%error, "the Kakao directory is rejected; the previous one stays in use");
        }
    }
}
