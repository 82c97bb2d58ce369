//! TLS for load tests, which use one cluster per process.

use std::time::SystemTime;

use tls::Connector;
use tls::folder::{SecretsFolder, TLS_OPTIONS_AND_FILES};

use super::{Cluster, Options};
use crate::caller::CONNECTOR;
use crate::{Error, Result};

impl Cluster {
    /// Like [`Self::start`], with nodes that accept only TLS. From now on, every channel of this process uses TLS and
    /// trusts their CA. A second call in the same process fails.
    pub async fn start_with_tls(options: Options) -> Result<Self> {
        let settings = TLS_OPTIONS_AND_FILES.into_iter().chain([("tls.mode", "on")]);
        let mut cluster =
            Self::prepare(settings.fold(options, |options, (key, value)| options.with(key, &format!("{value:?}"))))?;
        let connector = cluster.certify().map_err(|error| Error(error.to_string()))?;
        CONNECTOR.set(connector).map_err(|_| Error::new("this process has a cluster with TLS already"))?;
        for id in cluster.ids() {
            cluster.spawn(id)?;
        }
        cluster.ready().await?;
        Ok(cluster)
    }

    /// Writes certificates next to the configuration of each node.
    fn certify(&self) -> Result<Connector, tls::Error> {
        let mut folder = SecretsFolder::open(self.root(), SystemTime::now())?;
        for node in self.nodes() {
            folder.write_node_certificate(node.id, &[node.client.ip().to_string()], false)?;
        }
        Connector::new(Some(folder.ca()), None)
    }
}
