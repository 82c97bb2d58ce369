//! NamespaceService: pauses of whole namespaces. Partition 0 decides about them, as about settings of topics.

use std::collections::{BTreeMap, BTreeSet};

use proto::v1;
use scheduler::command::Pause;
use scheduler::read;
use scheduler::record::{EVERY_NAMESPACE, Namespace};

use super::Services;
use crate::calls::{At, Lead};
use crate::error::Error;
use crate::settings::Change;
use crate::validate::{RESERVED_NAMESPACE, Violations};
use crate::work::pause;

impl Lead<v1::PauseNamespaceRequest> for Services {
    async fn lead(&self, at: At<'_>, message: v1::PauseNamespaceRequest) -> Result<v1::PauseNamespaceResponse, Error> {
        let change = self.set_pause(at, |before| pause::noted(at, &message.reason, before).map(Some)).await?;
        let (outstanding, unconfirmed) = self.confirm_pause(at, "", &change).await;
        Ok(v1::PauseNamespaceResponse { namespace: Some(self.namespace(at).await?), outstanding, unconfirmed })
    }
}

impl Lead<v1::ResumeNamespaceRequest> for Services {
    async fn lead(&self, at: At<'_>, _: v1::ResumeNamespaceRequest) -> Result<v1::ResumeNamespaceResponse, Error> {
        self.set_pause(at, |_| Ok(None)).await?.spread(&self.node).await;
        Ok(v1::ResumeNamespaceResponse { namespace: Some(self.namespace(at).await?) })
    }
}

impl Lead<v1::ListNamespacesRequest> for Services {
    async fn lead(&self, at: At<'_>, _: v1::ListNamespacesRequest) -> Result<v1::ListNamespacesResponse, Error> {
        let stored = at.partition.read(read::namespaces).await?;
        let topics = self.topic_names();
        let paused = stored.iter().filter(|one| one.pause.is_some()).map(|one| &one.namespace);
        let names: BTreeSet<_> = topics.keys().chain(paused).collect();
        Ok(v1::ListNamespacesResponse {
            namespaces: names.into_iter().map(|name| shown(name, &stored, &topics)).collect(),
        })
    }
}

/// Names of topics, by namespace.
type TopicNames = BTreeMap<String, BTreeSet<String>>;

impl Services {
    /// Changes the pause of a namespace in partition 0.
    async fn set_pause(
        &self,
        at: At<'_>,
        pause: impl Fn(Option<Pause>) -> Result<Option<Pause>, Error>,
    ) -> Result<Change, Error> {
        let mut v = Violations::new();
        v.not_reserved_namespace("namespace", at.namespace);
        v.finish(())?;
        // A change that comes in between takes the version. Then this one is made again on top of it.
        loop {
            let stored = at.partition.read(|rows| read::namespace(rows, at.namespace)).await?;
            let pause = pause(stored.pause.clone())?;
            if pause == stored.pause {
                return Ok(stored.into());
            }
            let wanted = Namespace { version: stored.version + 1, pause, ..stored };
            Change::from(wanted.clone()).propose(at.partition)?.answer().await?.accepted(0)?;
            if at.partition.read(|rows| read::namespace(rows, at.namespace)).await? == wanted {
                return Ok(wanted.into());
            }
        }
    }

    async fn namespace(&self, at: At<'_>) -> Result<v1::Namespace, Error> {
        Ok(shown(at.namespace, &at.partition.read(read::namespaces).await?, &self.topic_names()))
    }

    fn topic_names(&self) -> TopicNames {
        let mut names = TopicNames::new();
        for partition in self.node.partitions() {
            for topic in partition.feed().topics().iter().filter(|topic| topic.namespace != RESERVED_NAMESPACE) {
                names.entry(topic.namespace.clone()).or_default().insert(topic.name.clone());
            }
        }
        names
    }
}

fn shown(name: &str, stored: &[Namespace], topics: &TopicNames) -> v1::Namespace {
    let pause_of = |name: &str| pause::of_namespace(stored.iter().find(|one| one.namespace == name)?.clone());
    let own = topics.iter().filter(|(namespace, _)| name == EVERY_NAMESPACE || *namespace == name);
    v1::Namespace {
        name: name.to_owned(),
        pause: pause_of(name).or_else(|| pause_of(EVERY_NAMESPACE)),
        topics: own.map(|(_, names)| names.len() as u32).sum(),
    }
}
