//! The businesses and backups on nodes that have only some partitions.

pub(crate) mod backup;
mod campaigns;
mod flood;
mod links;
mod restore;
mod stories;

use std::path::Path;

use client::Client;
use client::retry::Policy;
use futures::future::join_all;
use node::Node;
use node::config::{Config, OptionValues};
use node::security::gift_vault::GiftVault;
use node::time::clock::Clock;
use proto::calls::Request;
use proto::gift::v1 as gift;
use proto::payment::v1 as payment;
use proto::product::v1 as product;
use scheduler::time::Timestamp;
use server::start::{Listeners, Server};

use crate::support::{One, PATIENCE, Work, all_pages, channel, until, within};
use crate::world::{NOON_BEFORE, World, play, reservation};

const NODES: u64 = 4;
const PARTITIONS: usize = 4;

/// A node that has not started yet.
struct Planned {
    config: Config,
    listeners: Listeners,
    dir: tempfile::TempDir,
}

/// Returns the configurations of a cluster, with bound ports. `key` is the file of the gift key.
async fn plan(key: &Path, settings: &[&str]) -> Vec<Planned> {
    GiftVault::from_key_file(key, true).expect("a key");
    let (mut nodes, mut members) = (Vec::new(), Vec::new());
    for node in 1..=NODES {
        let dir = tempfile::tempdir().expect("a directory");
        let mut values = OptionValues::defaults();
        let own = [
            format!("node.id={node}"),
            format!("node.data={}", dir.path().join("data").display()),
            format!("cluster.partitions={PARTITIONS}"),
            format!("gift.key_file={}", key.display()),
        ];
        let common = [
            "listen.client=127.0.0.1:0",
            "listen.peers=127.0.0.1:0",
            "listen.admin=127.0.0.1:0",
            "storage.free_space_min=0B",
            "gift.link_base=https://gift.test/g/",
            "wallet.enabled=true",
        ];
        for setting in own.iter().map(String::as_str).chain(common).chain(settings.iter().copied()) {
            values.set_from_flag(setting).expect("an option");
        }
        let config = Config::from_options(&values).expect("valid");
        let listeners = Listeners::bind(&config).await.expect("free ports");
        let bound = listeners.addresses().expect("bound");
        members.push(raft::Member {
            node,
            client_endpoint: bound.client.to_string(),
            peer_endpoint: bound.peers.to_string(),
        });
        nodes.push(Planned { config, listeners, dir });
    }
    nodes.iter_mut().for_each(|planned| planned.config.initial_members.clone_from(&members));
    nodes
}

/// A cluster whose nodes share a clock.
struct Placed {
    /// The node with the fewest replicas. `client` calls only this node.
    world: World,
    client: Client,
    others: Vec<One>,
}

impl Placed {
    /// Starts a cluster with one replica of each partition, in which one node has only partition 0.
    async fn new(key: &Path) -> Placed {
        let clock = Clock::virtual_starting_at(Timestamp::from_millis(NOON_BEFORE));
        let placed = Placed::start(plan(key, &["cluster.replicas=1"]).await, &clock).await;
        assert_eq!(replicas(placed.node()), [0]);
        placed.work().await;
        placed
    }

    async fn start(planned: Vec<Planned>, clock: &Clock) -> Placed {
        let starting = planned.into_iter().map(async |Planned { config, listeners, dir }| {
            let server = Server::start(config, listeners, clock.clone()).await.expect("starts");
            server.node().wait_until_ready().await;
            One { channel: channel(&server.addresses().client.to_string()), server, dir, holder: None }
        });
        let mut others = within(join_all(starting)).await;
        Node::register_nodes_in_process(&others.iter().map(|one| one.server.node().clone()).collect::<Vec<_>>());
        others.sort_by_key(|one| replicas(one.server.node()).len());
        let one = others.remove(0);
        Placed { client: connect(&one).await, world: World { one, script: Default::default() }, others }
    }

    /// Starts the executors of gifts, with streams to the present leaders.
    async fn work(&self) {
        for partition in 0..PARTITIONS {
            let leader = self.leader(partition).await;
            for topic in ["payment.confirm", "payment.refund", "gift.send"] {
                let work = Work::open(leader.executor(), topic, topic, partition as u32, Vec::new()).await;
                tokio::spawn(play(work, self.world.one.channel.clone(), self.world.script.clone()));
            }
        }
    }

    fn node(&self) -> &Node {
        self.world.one.server.node()
    }

    fn all(&self) -> impl Iterator<Item = &One> {
        self.others.iter().chain([&self.world.one])
    }

    async fn leader(&self, partition: usize) -> &One {
        until(async || self.all().find(|one| one.server.node().partitions()[partition].dispatcher().is_some())).await
    }

    /// Returns an id with this prefix that belongs to a partition.
    fn id_in(&self, partition: usize, prefix: &str) -> String {
        let is_there = |id: &String| self.node().partition_of("default", id).number() as usize == partition;
        (0..).map(|number| format!("{prefix}-{number}")).find(is_there).expect("an id")
    }

    async fn send<R: Request>(&self, request: R) -> R::Response {
        self.client.send(request).await.unwrap_or_else(|error| panic!("{}: {error}", R::CALL.name))
    }

    /// Reserves two gifts of 4,500 won in each partition, of a product in another one. Returns their ids in the order
    /// of the partitions.
    async fn reserve_gifts(&self) -> Vec<String> {
        let mut ids = Vec::new();
        for partition in 0..PARTITIONS {
            let product_id = self.id_in((partition + 1) % PARTITIONS, "coffee");
            let (id, name, brand) = (product_id.clone(), "아메리카노".into(), "별다방".into());
            let product = product::Product { id, name, brand, price_won: 4_500, on_sale: true, ..Default::default() };
            self.send(product::PutProductRequest { product: Some(product), ..Default::default() }).await;
            for id in ["gift-a", "gift-b"].map(|prefix| self.id_in(partition, prefix)) {
                self.send(gift::ReserveRequest { product_id: product_id.clone(), ..reservation(&id) }).await;
                self.world.until_state(&id, gift::GiftState::Reserved).await;
                ids.push(id);
            }
        }
        ids
    }

    /// Lists the gifts in pages of three, sorted by id.
    async fn gifts(&self) -> Vec<gift::Gift> {
        let mut gifts = all_pages(async |page_token| {
            let request =
                gift::ListGiftsRequest { sender_id: "kim".into(), page_size: 3, page_token, ..Default::default() };
            let page = self.send(request).await;
            (page.gifts, page.next_page_token)
        })
        .await;
        gifts.sort_by(|one, other| one.id.cmp(&other.id));
        gifts
    }

    /// Returns the ledger with everything that has happened so far. Every node must report the same.
    async fn ledger(&self) -> payment::ReconcileResponse {
        self.world.reconciled().await;
        let report = self.send(payment::ReconcileRequest::default()).await;
        for other in &self.others {
            let request = payment::ReconcileRequest { as_of: report.as_of, ..Default::default() };
            assert_eq!(connect(other).await.send(request).await.expect("reconciled"), report);
        }
        report
    }

    async fn stop(self) -> Vec<tempfile::TempDir> {
        join_all(self.others.into_iter().chain([self.world.one]).map(One::stop)).await
    }
}

/// Returns a client that calls only this node.
async fn connect(one: &One) -> Client {
    let client = Client::builder().endpoints([one.server.addresses().client.to_string()]).routing(false).connect();
    client.await.expect("connected").with_policy(Policy { total: PATIENCE, attempt: PATIENCE, ..Policy::default() })
}

/// Returns the partitions of which a node has a replica.
pub fn replicas(node: &Node) -> Vec<u32> {
    node.partitions().iter().filter_map(|partition| partition.local_replica()).map(|replica| replica.number()).collect()
}
