//! Calls that are declared in their .proto files (`bosingak/call/v1/call.proto`).
//!
//! A service implements [`Lead`] or [`Anywhere`] for the request of each call. The rest is here and the same for all: the namespace, the way
//! to the leader, time-outs, and gRPC ([`grpc`]). `http::declared` has their HTTP/JSON side. The compiler names a declared call that nobody
//! implements.

mod grpc;

use std::net::IpAddr;

use bytes::Bytes;
use futures::future::BoxFuture;
use prost::Message;
use proto::calls::{Place, Request};

pub(crate) use grpc::router;

use crate::audit;
use crate::error::Error;
use crate::keys::Caller;
use crate::partition::Partition;
use crate::services::{Call, Services};
use crate::validate::Violations;

/// Answers a call about one partition, on the node that leads it.
pub(crate) trait Lead<R: Request> {
    /// Answers it.
    fn lead(&self, at: At<'_>, message: R) -> impl Future<Output = Result<R::Response, Error>> + Send;

    /// Returns the feature level that the request's fields need. An older leader would ignore them.
    fn level_needed(_message: &R) -> u32 {
        scheduler::upgrade::LEVEL_FIRST
    }
}

/// Answers a call that has no partition of its own: from this node's replicas, or by asking others.
pub(crate) trait Anywhere<R: Request> {
    /// Answers it. `namespace` has been checked.
    fn anywhere(
        &self,
        namespace: &str,
        message: R,
        call: Call,
    ) -> impl Future<Output = Result<R::Response, Error>> + Send;
}

/// Where a call is answered.
#[derive(Clone, Copy)]
pub(crate) struct At<'a> {
    /// This node leads it, or did a moment ago.
    pub partition: &'a Partition,
    /// Has been checked.
    pub namespace: &'a str,
    /// What is known about the call beside its message.
    pub call: Call,
}

/// A declared call and what answers it: a request and a response as they are sent.
#[derive(Clone, Copy)]
pub(crate) struct Served {
    /// What is declared.
    pub call: &'static proto::calls::Call,
    answer: for<'a> fn(&'a Services, Bytes, Call) -> BoxFuture<'a, Result<Bytes, Error>>,
    namespace: fn(Bytes) -> Result<Option<String>, Error>,
}

impl Served {
    /// Answers a request, if the caller may make it.
    pub async fn answer(
        &self,
        services: &Services,
        caller: &Caller,
        address: Option<IpAddr>,
        mut message: Bytes,
        call: Call,
    ) -> Result<Bytes, Error> {
        caller.check_scope(self, &message)?;
        if caller.is_customer() {
            message = Box::pin(services.confine(caller, self.call.name, message)).await?;
        }
        let purchase = services.users.rates.count_purchase(caller, self.call.name)?;
        let answer = self.answer_allowed(services, caller, address, message, call).await;
        if let Some(purchase) = purchase {
            purchase.settle(&answer);
        }
        answer
    }

    async fn answer_allowed(
        &self,
        services: &Services,
        caller: &Caller,
        address: Option<IpAddr>,
        message: Bytes,
        call: Call,
    ) -> Result<Bytes, Error> {
        if !audit::is_audited(self.call, caller, call) {
            return (self.answer)(services, message, call.by(caller)).await;
        }
        let audited = async move {
            let mut entry = services.audit_entry(caller, address, self.call.name, self.call.request, message.clone());
            services.name_voucher(&mut entry, self.call.request, message.clone(), call).await;
            services.audited(entry, call, (self.answer)(services, message, call.by(caller))).await
        };
        Box::pin(audited).await
    }

    /// The field `namespace` of a request, if it has one.
    pub fn namespace(&self, message: &Bytes) -> Result<Option<String>, Error> {
        (self.namespace)(message.clone())
    }
}

fn namespace_field<R: Request>(message: Bytes) -> Result<Option<String>, Error> {
    Ok(decoded::<R>(message)?.namespace().map(std::mem::take))
}

macro_rules! serve {
    ([$($led:ty),* $(,)?] [$($anywhere:ty),* $(,)?]) => {
        /// Every declared call.
        pub(crate) const SERVED: &[Served] = &[
            $(Served { call: <$led as Request>::CALL, answer: led::<$led>, namespace: namespace_field::<$led> },)*
            $(Served { call: <$anywhere as Request>::CALL, answer: anywhere::<$anywhere>, namespace: namespace_field::<$anywhere> },)*
        ];
    };
}
proto::declared_calls!(serve);

fn led<R: Request>(services: &Services, message: Bytes, call: Call) -> BoxFuture<'_, Result<Bytes, Error>>
where
    Services: Lead<R>,
{
    Box::pin(async move { Ok(services.ask(decoded::<R>(message)?, call).await?.encode_to_vec().into()) })
}

fn anywhere<R: Request>(services: &Services, message: Bytes, call: Call) -> BoxFuture<'_, Result<Bytes, Error>>
where
    Services: Anywhere<R>,
{
    Box::pin(async move {
        let mut message = decoded::<R>(message)?;
        let namespace = namespace(&mut message)?;
        Ok(services.anywhere(&namespace, message, call).await?.encode_to_vec().into())
    })
}

pub(crate) fn decoded<R: Request>(message: Bytes) -> Result<R, Error> {
    R::decode(message).map_err(|error| Error::invalid("request", format!("expected a {}: {error}", R::CALL.request)))
}

/// The namespace that a request is about. What the request says of it stays as it is.
fn namespace<R: Request>(message: &mut R) -> Result<String, Error> {
    let given = message.namespace().cloned().unwrap_or_default();
    if given == scheduler::record::EVERY_NAMESPACE && R::CALL.service == "bosingak.v1.NamespaceService" {
        return Ok(given);
    }
    let mut v = Violations::new();
    let namespace = v.namespace("namespace", given);
    v.finish(namespace)
}

impl Services {
    /// Makes a call, here or at the leader.
    pub(crate) async fn ask<R: Request>(&self, mut message: R, call: Call) -> Result<R::Response, Error>
    where
        Services: Lead<R>,
    {
        let namespace = namespace(&mut message)?;
        // The partition depends on the id, so one that is drawn here goes with the message.
        if let Some(id) = message.drawn_id().filter(|id| id.is_empty()) {
            *id = uuid::Uuid::now_v7().to_string();
        }
        let partition = match message.place() {
            Place::Record(id) => self.node.partition_of(&namespace, id),
            Place::Code(code) => {
                let code = crate::codes::read(code)?;
                self.node.partition_of_slot(code.slot)
            }
            Place::Link(token) => self.partition_of_link(&namespace, token)?,
            Place::Settings => self.node.partition(0)?,
            Place::Anywhere => return Err(Error::Internal(format!("{} has no partition", R::CALL.path))),
        };
        let level = <Services as Lead<R>>::level_needed(&message);
        if level > scheduler::upgrade::LEVEL_FIRST && self.node.levels().has_build_below(level) {
            return Err(Error::UpgradeUnfinished { partition: partition.number() });
        }
        match self.elsewhere(partition, &message, call).await? {
            Some(answer) => Ok(answer),
            None => self.lead(At { partition, namespace: &namespace, call }, message).await,
        }
    }

    /// The answer of the leader of a partition; `None`: that is this node.
    pub(crate) async fn elsewhere<R: Request>(
        &self,
        partition: &Partition,
        message: &R,
        call: Call,
    ) -> Result<Option<R::Response>, Error> {
        if partition.proposer().is_leading() {
            return Ok(None);
        }
        let error = partition.not_leader();
        let Some(leader) = call.pass_on_to(&error) else { return Err(error) };
        let channel = self.node.forwarder().channel(&leader)?;
        let request = call.passed_on(message.encode_to_vec().into());
        // Passing on is rare and its future is kilobytes: those who are answered here do not carry it.
        let answer = Box::pin(grpc::pass_on(channel, R::CALL.path, request)).await.map_err(|error| match error {
            Error::Passed(status) if status.code() == tonic::Code::Unimplemented => {
                Error::UpgradeUnfinished { partition: partition.number() }
            }
            error => error,
        })?;
        let unreadable = |error| Error::Internal(format!("the leader's answer to {}: {error}", R::CALL.name));
        R::Response::decode(answer).map(Some).map_err(unreadable)
    }
}
