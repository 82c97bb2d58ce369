//! Finds the topic of a lease, which executors do not send. A lease is renewed several times a second, so its topic is
//! remembered. A generation of a trigger never changes its topic.

use std::num::NonZeroUsize;
use std::sync::Arc;

use lru::LruCache;
use node::call::CallContext;
use node::error::Error;
use node::wire::status::Reason;
use parking_lot::Mutex;
use proto::v1;
use rpc::calls::LeaderHandler;

use super::ExecutorHandler;

const REMEMBERED_LEASES_MAX: NonZeroUsize = NonZeroUsize::new(65_536).unwrap();

/// One generation of a trigger.
#[derive(PartialEq, Eq, Hash)]
pub(super) struct LeasedTrigger {
    pub namespace: String,
    pub id: String,
    pub generation: u64,
}

/// The topics of the leases that were most recently renewed through this node.
#[derive(Clone)]
pub(super) struct LeaseTopics(Arc<Mutex<LruCache<LeasedTrigger, Arc<str>>>>);

impl Default for LeaseTopics {
    fn default() -> Self {
        LeaseTopics(Arc::new(Mutex::new(LruCache::sparse(REMEMBERED_LEASES_MAX))))
    }
}

impl ExecutorHandler {
    /// Returns the topic of a lease that is being renewed, and remembers it. Returns `None` for an unknown trigger.
    pub(super) async fn topic_of_renewal(&self, trigger: LeasedTrigger) -> Result<Option<Arc<str>>, Error> {
        let remembered = self.lease_topics.0.lock().get(&trigger).cloned();
        if remembered.is_some() {
            return Ok(remembered);
        }
        let topic = self.read_topic(&trigger).await?;
        if let Some(topic) = &topic {
            self.lease_topics.0.lock().put(trigger, topic.clone());
        }
        Ok(topic)
    }

    /// Returns the topic of a lease that is ending, and forgets it. Returns `None` for an unknown trigger.
    pub(super) async fn topic_of_outcome(&self, trigger: LeasedTrigger) -> Result<Option<Arc<str>>, Error> {
        let remembered = self.lease_topics.0.lock().pop(&trigger);
        if remembered.is_some() { Ok(remembered) } else { self.read_topic(&trigger).await }
    }

    /// Reads the topic of this generation of a trigger, or of a later one that has replaced it.
    async fn read_topic(&self, trigger: &LeasedTrigger) -> Result<Option<Arc<str>>, Error> {
        let LeasedTrigger { namespace, id, generation } = trigger;
        let replica = self.node.partition_of(namespace, id).local_replica();
        let local_trigger = replica
            .map(|replica| replica.read_few_rows_local(|rows| scheduler::read::get_trigger(rows, namespace, id)));
        // A replica that is behind may have an earlier trigger with this id.
        if let Some(Ok(Some(stored))) = local_trigger
            && stored.generation.number() >= *generation
        {
            return Ok(Some(stored.topic.into()));
        }
        let request = v1::GetRequest { namespace: namespace.clone(), id: id.clone(), with_history: false };
        let call = CallContext::with_timeout(self.node.config().call_timeout);
        match Box::pin(self.triggers.handle_or_forward_to_leader(request, call)).await {
            Ok(response) => {
                Ok(response.trigger.filter(|stored| stored.generation >= *generation).map(|stored| stored.topic.into()))
            }
            Err(error) if Reason::NotFound.matches(&error) => Ok(None),
            Err(error) => Err(error),
        }
    }
}
