//! **Declared calls**: the unary methods whose .proto file states their route, roles and partition, with the options of
//! `bosingak/call/v1/call.proto`.
//!
//! A service implements [`LeaderHandler`] or [`AnyNodeHandler`] for the request of each call. This module does the rest
//! for all of them: it validates the namespace, forwards to the leader, and applies the timeout. `grpc` and
//! `http::declared` have the transports. A declared call without an implementation does not compile.

mod call_handler;
mod unary;

use std::sync::Arc;

use bytes::Bytes;
use node::Node;
use node::call::CallContext;
use node::error::Error;
use node::partition::{Partition, Replica};
use node::validate::Violations;
use proto::calls::{Call, Place, Request};

pub use call_handler::{CallHandler, ResponseFuture};
pub use unary::{MessageStream, answer_unary_grpc, answer_within_deadline};

/// Answers the calls of one or more services. [`handler!`](crate::handler) implements it.
pub trait Handler: Clone + Send + Sync + 'static {
    fn node(&self) -> &Node;

    /// Returns the declared calls of the services.
    fn calls(&self) -> Vec<Arc<CallHandler>>;

    /// Returns the partition of the record with this code. Services without codes keep this default.
    fn partition_of_code(&self, _code: &str) -> Result<&Partition, Error> {
        Err(Error::Internal("this service has no codes".into()))
    }

    /// The same for the token in a record's secret URL.
    fn partition_of_link(&self, _namespace: &str, _token: &str) -> Result<&Partition, Error> {
        Err(Error::Internal("this service has no links".into()))
    }
}

/// Answers a call about one partition, on the node that leads it.
pub trait LeaderHandler<R: Request>: Handler {
    /// Handles the request on the leader.
    fn handle_on_leader(
        &self,
        context: LeaderContext<'_>,
        message: R,
    ) -> impl Future<Output = Result<R::Response, Error>> + Send;

    /// Returns the feature level that the request's fields need. A leader of the previous release would ignore new
    /// fields. `handle_on_leader` must also call `require_feature_level`.
    fn feature_level_needed(_message: &R) -> u32 {
        scheduler::upgrade::PREVIOUS_RELEASE_LEVEL
    }

    /// Makes the call: locally if this node leads the partition, and otherwise by forwarding it to the leader.
    ///
    /// This is compiled once for each call, so its steps are functions that do not depend on `R`.
    fn handle_or_forward_to_leader(
        &self,
        mut message: R,
        call: CallContext,
    ) -> impl Future<Output = Result<R::Response, Error>> + Send {
        async move {
            let namespace = validated_namespace(R::CALL, message.namespace())?;
            generate_id_if_empty(message.drawn_id());
            let level = Self::feature_level_needed(&message);
            let partition = route(self, R::CALL, &namespace, message.place(), level)?;
            if let Some(answer) = self.node().forward_unless_leader(partition, &message, call).await? {
                return Ok(answer);
            }
            let replica = ready_replica(partition, call).await?;
            self.handle_on_leader(LeaderContext { replica: &replica, namespace: &namespace, call }, message).await
        }
    }
}

/// Answers a call that has no partition of its own, with queries (`Node::query_partition`) or by forwarding it.
pub trait AnyNodeHandler<R: Request>: Handler {
    /// Handles the request on this node. `namespace` has been validated.
    fn handle_on_any_node(
        &self,
        namespace: &str,
        message: R,
        call: CallContext,
    ) -> impl Future<Output = Result<R::Response, Error>> + Send;
}

/// The context of a call on the leader of its partition.
#[derive(Clone, Copy)]
pub struct LeaderContext<'a> {
    /// The replica of the partition. This node leads it, or has only just lost the leadership.
    pub replica: &'a Replica,
    /// The validated namespace.
    pub namespace: &'a str,
    /// The deadline and the metadata of the call.
    pub call: CallContext,
}

pub fn decode_request<R: Request>(message: Bytes) -> Result<R, Error> {
    R::decode(message).map_err(|error| Error::invalid("request", format!("expected a {}: {error}", R::CALL.request)))
}

/// Returns the validated namespace of a request. The request is not changed.
fn validated_namespace(declaration: &Call, field: Option<&mut String>) -> Result<String, Error> {
    let given = field.cloned().unwrap_or_default();
    if given == scheduler::record::EVERY_NAMESPACE && declaration.service == "bosingak.v1.NamespaceService" {
        return Ok(given);
    }
    Violations::run_checks(|v| v.check_namespace_or_default("namespace", given))
}

/// Generates the id of a new record before the call is routed, because the partition depends on the id.
fn generate_id_if_empty(id: Option<&mut String>) {
    if let Some(id) = id.filter(|id| id.is_empty()) {
        *id = uuid::Uuid::now_v7().to_string();
    }
}

/// Returns the partition of a call, if all nodes support the feature level that the call needs.
fn route<'a>(
    handler: &'a impl Handler,
    declaration: &Call,
    namespace: &str,
    place: Place<'_>,
    level: u32,
) -> Result<&'a Partition, Error> {
    let partition = match place {
        Place::Record(id) => handler.node().partition_of(namespace, id),
        Place::Code(code) => handler.partition_of_code(code)?,
        Place::Link(token) => handler.partition_of_link(namespace, token)?,
        Place::Settings => handler.node().partition(0)?,
        Place::Anywhere => return Err(Error::Internal(format!("{} has no partition", declaration.path))),
    };
    handler.node().check_all_nodes_support_level(partition, level)?;
    Ok(partition)
}

/// Waits until a new leader knows the partition's time, but keeps a tenth of the timeout to return an error.
async fn ready_replica(partition: &Partition, call: CallContext) -> Result<Replica, Error> {
    partition.wait_until_leader_ready_within(call.time_left() * 9 / 10).await?;
    partition.require_local_replica()
}

/// Returns the descriptor of the method `/package.Service/Method`, which must exist.
pub fn method_descriptor(path: &str) -> protojson::prost_reflect::MethodDescriptor {
    let (service, name) = path[1..].split_once('/').expect("a method's path");
    let service = protojson::DESCRIPTOR_POOL.get_service_by_name(service).expect("described");
    service.methods().find(|method| method.name() == name).expect("described")
}
