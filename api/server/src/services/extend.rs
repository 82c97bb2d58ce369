//! Leases renewed by unary calls.

use std::collections::BTreeMap;

use proto::v1;
use proto::v1::executor_service_client::ExecutorServiceClient;
use scheduler::dispatcher::HeldLease;
use tokio::sync::oneshot;

use super::{Call, Services};
use crate::convert;
use crate::dispatch::Event;
use crate::error::Error;
use crate::keys::Caller;
use crate::validate::Violations;

impl Services {
    pub(crate) async fn extend_all(
        &self,
        message: v1::ExtendLeasesRequest,
        caller: &Caller,
        call: Call,
    ) -> Result<v1::ExtendLeasesResponse, Error> {
        caller.check_namespace(&message.namespace)?;
        let mut v = Violations::new();
        v.executor("executor", &message.executor);
        let namespace = v.namespace("namespace", message.namespace);
        v.not_reserved_namespace("namespace", &namespace);
        v.batch("leases", message.leases.len());
        v.finish(())?;
        let mut answer = v1::ExtendLeasesResponse::default();
        let mut of_partition: BTreeMap<u32, Vec<HeldLease>> = BTreeMap::new();
        for (place, mut lease) in message.leases.into_iter().enumerate() {
            let field = format!("leases[{place}]");
            if !lease.namespace.is_empty() && lease.namespace != namespace {
                return Err(Error::invalid(format!("{field}.namespace"), format!("expected {namespace:?} or nothing")));
            }
            lease.namespace.clone_from(&namespace);
            let held = convert::held_of(lease.clone(), &field)?;
            match self.may_work_on(caller, &namespace, &lease.id, lease.generation).await {
                Ok(true) => {
                    of_partition.entry(self.node.partition_of(&namespace, &lease.id).number()).or_default().push(held);
                }
                Ok(false) => answer.lost.push(lease),
                // Nobody could tell its topic now.
                Err(_) => {}
            }
        }
        // A partition that does not answer must not take the answers of the others with it.
        let parts = of_partition.into_iter().map(|(partition, leases)| {
            tokio::time::timeout(
                call.left() / 2,
                self.extend_in(partition, &message.executor, &namespace, leases, message.not_started, call),
            )
        });
        for part in futures::future::join_all(parts).await {
            if let Ok(Some(part)) = part {
                answer.extended.extend(part.extended);
                answer.lost.extend(part.lost);
            }
        }
        Ok(answer)
    }

    /// `None`: the partition has no leader that answers.
    async fn extend_in(
        &self,
        number: u32,
        executor: &str,
        namespace: &str,
        leases: Vec<HeldLease>,
        not_started: bool,
        call: Call,
    ) -> Option<v1::ExtendLeasesResponse> {
        let named = |leases: Vec<HeldLease>| -> Vec<v1::HeldLease> { leases.into_iter().map(convert::lease).collect() };
        match self.node.partition(number).ok()?.ready().await {
            Ok(dispatcher) => {
                let (reply, answer) = oneshot::channel();
                let event = Event::ExtendByCall {
                    executor: executor.into(),
                    namespace: namespace.into(),
                    leases,
                    not_started,
                    reply,
                };
                dispatcher.tell(number, event).await.ok()?;
                let answer = answer.await.ok()?;
                Some(v1::ExtendLeasesResponse { extended: named(answer.extended), lost: named(answer.lost) })
            }
            Err(error) => {
                let channel = self.node.forwarder().channel(&call.pass_on_to(&error)?).ok()?;
                let message = v1::ExtendLeasesRequest {
                    executor: executor.into(),
                    namespace: namespace.into(),
                    leases: named(leases),
                    not_started,
                };
                Some(
                    ExecutorServiceClient::new(channel).extend_leases(call.passed_on(message)).await.ok()?.into_inner(),
                )
            }
        }
    }
}
