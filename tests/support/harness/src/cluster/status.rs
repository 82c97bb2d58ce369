//! Reads the status of the nodes, and waits until they agree on the leaders.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use proto::admin::v1::{PartitionStatus, StatusRequest, StatusResponse};

use super::{Cluster, PATIENCE};
use crate::{Error, Result, caller, wait};

impl Cluster {
    /// Waits until all running nodes report the same leader for every partition. Fails if a node exits, or after
    /// [`PATIENCE`].
    pub async fn ready(&mut self) -> Result<()> {
        self.ready_within(PATIENCE).await
    }

    /// Like [`Self::ready`], with another timeout.
    pub async fn ready_within(&mut self, within: Duration) -> Result<()> {
        let deadline = std::time::Instant::now() + within;
        loop {
            self.none_exited()?;
            let polled = std::time::Instant::now();
            let seen = match self.agreed().await {
                Ok(_) => return Ok(()),
                Err(seen) => seen,
            };
            if std::time::Instant::now() >= deadline {
                return Err(Error(format!("cluster not ready within {within:?}: {seen}\n{}", self.logs(15))));
            }
            crate::wait::pause_after(polled).await;
        }
    }

    /// Returns the leader of each partition if all running nodes agree. Otherwise the error describes the difference.
    pub async fn agreed(&self) -> Result<BTreeMap<u32, u64>, String> {
        let mut agreed: Option<BTreeMap<u32, (u64, u64)>> = None;
        for node in self.running() {
            let status = self.status(node.id).await.map_err(|error| format!("node {}: {error}", node.id))?;
            let leaders: BTreeMap<u32, (u64, u64)> = status
                .partitions
                .iter()
                .map(|partition| (partition.partition, (partition.leader, partition.term)))
                .collect();
            if leaders.len() != self.options.partitions as usize {
                return Err(format!("node {} knows {} partitions", node.id, leaders.len()));
            }
            if let Some((partition, _)) = leaders.iter().find(|(_, (leader, _))| *leader == 0) {
                return Err(format!("node {} knows no leader of partition {partition}", node.id));
            }
            match &agreed {
                None => agreed = Some(leaders),
                Some(others) if *others == leaders => {}
                Some(others) => {
                    return Err(format!("node {} reports {leaders:?}, others {others:?}", node.id));
                }
            }
        }
        let agreed = agreed.ok_or_else(|| "no node runs".to_owned())?;
        Ok(agreed.into_iter().map(|(partition, (leader, _))| (partition, leader)).collect())
    }

    /// Waits until all running nodes agree, and returns the leader of each partition.
    pub async fn leaders(&mut self) -> Result<BTreeMap<u32, u64>> {
        self.ready().await?;
        wait::until("agreement on leaders", PATIENCE, || self.agreed()).await
    }

    /// Returns the node that leads the most partitions.
    pub async fn busiest_leader(&mut self) -> Result<u64> {
        let leaders = self.leaders().await?;
        let mut counts: BTreeMap<u64, usize> = BTreeMap::new();
        for leader in leaders.values() {
            *counts.entry(*leader).or_default() += 1;
        }
        counts
            .into_iter()
            .max_by_key(|(_, count)| *count)
            .map(|(node, _)| node)
            .ok_or_else(|| Error::new("no partitions"))
    }

    /// Waits until a node responds to a status request, for at most [`PATIENCE`].
    pub async fn answering(&self, id: u64) -> Result<StatusResponse> {
        wait::until("answer to Status", PATIENCE, || self.status(id)).await
    }

    /// Returns one node's view of the cluster.
    pub async fn status(&self, id: u64) -> Result<StatusResponse, tonic::Status> {
        let channel = caller::channel(&self.node(id).endpoint())
            .map_err(|error| tonic::Status::invalid_argument(error.to_string()))?;
        let mut client = caller::cluster(channel);
        let request = caller::request_with_key(StatusRequest {}, self.options.status_key.as_deref());
        tokio::time::timeout(Duration::from_secs(2), client.status(request))
            .await
            .map_err(|_| tonic::Status::deadline_exceeded("no answer to Status"))?
            .map(tonic::Response::into_inner)
    }

    /// Returns the status of every partition, as its leader reports it.
    pub async fn partitions(&mut self) -> Result<Vec<PartitionStatus>> {
        let leaders = self.leaders().await?;
        let mut all = Vec::new();
        for leader in leaders.values().collect::<BTreeSet<_>>() {
            let status = self.status(*leader).await.map_err(|status| Error(status.to_string()))?;
            all.extend(status.partitions.into_iter().filter(|partition| partition.leader == *leader));
        }
        all.sort_by_key(|partition| partition.partition);
        Ok(all)
    }
}
