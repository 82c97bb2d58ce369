//! A declared call, whose .proto file states its route, roles and partition, together with its handler. Requests and
//! responses are encoded bytes here.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use node::Node;
use node::call::CallContext;
use node::error::Error;
use node::fairness::turns::Reader;
use prost::Message;
use proto::calls::{Call, Request};
use scheduler::record::EVERY_NAMESPACE;

use super::{AnyNodeHandler, Handler, LeaderHandler, decode_request, validated_namespace};

/// Implements [`Handler`] for a struct with a field `node`, and names the services that it answers. An optional method
/// after `;` overrides a default method of the trait.
///
/// The compiler reports each declared call of these services that has no [`LeaderHandler`] or [`AnyNodeHandler`].
#[macro_export]
macro_rules! handler {
    ($handler:ty: $($service:ident),+ $(; $method:item)?) => {
        impl $crate::calls::Handler for $handler {
            fn node(&self) -> &node::Node {
                &self.node
            }

            fn calls(&self) -> Vec<std::sync::Arc<$crate::calls::CallHandler>> {
                [$(proto::declared_calls!([$crate::served], $service, self)),+].concat()
            }

            $($method)?
        }
    };
}

/// Builds the `CallHandler`s of one service, from the two lists of request types that `proto::declared_calls!` passes.
#[doc(hidden)]
#[macro_export]
macro_rules! served {
    ($handler:expr; [$($on_leader:ty,)*] [$($on_any_node:ty,)*]) => {
        vec![
            $($crate::calls::CallHandler::on_leader::<$on_leader, _>($handler),)*
            $($crate::calls::CallHandler::on_any_node::<$on_any_node, _>($handler),)*
        ]
    };
}

pub type ResponseFuture<'a> = BoxFuture<'a, Result<Bytes, Error>>;

/// A declared call and its handler.
pub struct CallHandler {
    pub declaration: &'static proto::calls::Call,
    handler: Arc<dyn EncodedHandler>,
    /// Whether the call may read many rows, and so runs in a task of its own. A write to one partition is spared the
    /// cost of that task. If it does scan rows, its handler starts the task itself.
    has_own_task: bool,
    reads_in_turns: bool,
    node: Node,
    decode_namespace: fn(Bytes) -> Result<Option<String>, Error>,
}

/// Hides the types of the handler and the request.
trait EncodedHandler: Send + Sync {
    fn answer(&self, message: Bytes, call: CallContext) -> ResponseFuture<'_>;
}

impl<H: Handler> EncodedHandler for (H, fn(&H, Bytes, CallContext) -> ResponseFuture<'_>) {
    fn answer(&self, message: Bytes, call: CallContext) -> ResponseFuture<'_> {
        self.1(&self.0, message, call)
    }
}

impl CallHandler {
    /// Serves a call that the leader of a partition answers. Only a read runs in a task of its own.
    pub fn on_leader<R: Request, H: LeaderHandler<R>>(handler: &H) -> Arc<CallHandler> {
        let is_read = R::CALL.verb == "GET" || R::CALL.name.starts_with("Preview");
        CallHandler::new::<R, H>(handler, is_read, |handler, message, call| {
            Box::pin(async move {
                Ok(handler
                    .handle_or_forward_to_leader(decode_request::<R>(message)?, call)
                    .await?
                    .encode_to_vec()
                    .into())
            })
        })
    }

    /// Serves a call that any node answers. It always runs in a task of its own.
    pub fn on_any_node<R: Request, H: AnyNodeHandler<R>>(handler: &H) -> Arc<CallHandler> {
        CallHandler::new::<R, H>(handler, true, |handler, message, call| {
            Box::pin(async move {
                let mut message = decode_request::<R>(message)?;
                let namespace = validated_namespace(R::CALL, message.namespace())?;
                Ok(handler.handle_on_any_node(&namespace, message, call).await?.encode_to_vec().into())
            })
        })
    }

    fn new<R: Request, H: Handler>(
        handler: &H,
        has_own_task: bool,
        answer: fn(&H, Bytes, CallContext) -> ResponseFuture<'_>,
    ) -> Arc<CallHandler> {
        let decode_namespace = |message| Ok(decode_request::<R>(message)?.namespace().map(std::mem::take));
        Arc::new(CallHandler {
            declaration: R::CALL,
            handler: Arc::new((handler.clone(), answer)),
            has_own_task,
            reads_in_turns: has_own_task && reads_in_turns(R::CALL),
            node: handler.node().clone(),
            decode_namespace,
        })
    }

    /// Returns the handler of the call whose request is `R`. It must exist.
    pub fn find<R: Request>(calls: &[Arc<CallHandler>]) -> &CallHandler {
        // `path` is the gRPC method, `/package.Service/Method`, and not the HTTP route.
        calls.iter().find(|handler| handler.declaration.path == R::CALL.path).expect("every call has a handler")
    }

    /// Answers a request, without checking its caller.
    pub fn answer_without_caller_check(&self, message: Bytes, call: CallContext) -> ResponseFuture<'_> {
        if !self.has_own_task {
            return self.handler.answer(message, call);
        }
        let handler = self.handler.clone();
        let reader = self.reads_in_turns.then(|| self.reader(&message, call));
        Box::pin(call.spawn_with_deadline(async move {
            let answer = handler.answer(message, call);
            match reader {
                Some(reader) => reader.run(answer).await,
                None => answer.await,
            }
        }))
    }

    /// Returns the reader of a request. Requests about all namespaces share their turns with invalid ones, which the
    /// handler rejects.
    fn reader(&self, message: &Bytes, call: CallContext) -> Reader {
        let given = self.namespace_of_request(message).ok().flatten();
        let namespace = given.and_then(|mut given| validated_namespace(self.declaration, Some(&mut given)).ok());
        self.node.reader(namespace.as_deref().unwrap_or(EVERY_NAMESPACE), call)
    }

    /// Returns the field `namespace` of a request, if it has one.
    pub fn namespace_of_request(&self, message: &Bytes) -> Result<Option<String>, Error> {
        (self.decode_namespace)(message.clone())
    }
}

/// Returns whether a call reads in [turns](node::fairness::turns). Changes, such as a pause, must not wait behind the
/// searches of their namespace, and the status of the cluster must not wait at all.
fn reads_in_turns(declaration: &Call) -> bool {
    // These calls scan rows too, but may have a request body or a handwritten route.
    let is_search = ["List", "Find", "Preview", "ApplyBulk"].iter().any(|start| declaration.name.starts_with(start));
    (declaration.verb == "GET" || is_search) && !declaration.service.starts_with("bosingak.admin.")
}
