//! A declared call, whose .proto file states its route, roles and partition, together with its handler. Requests and
//! responses are encoded bytes here.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use node::call::CallContext;
use node::error::Error;
use prost::Message;
use proto::calls::Request;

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
    /// Serves a call that the leader of a partition answers. Only a read (`GET`) runs in a task of its own.
    pub fn on_leader<R: Request, H: LeaderHandler<R>>(handler: &H) -> Arc<CallHandler> {
        CallHandler::new::<R, H>(handler, R::CALL.verb == "GET", |handler, message, call| {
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
        Box::pin(call.spawn_with_deadline(async move { handler.answer(message, call).await }))
    }

    /// Returns the field `namespace` of a request, if it has one.
    pub fn namespace_of_request(&self, message: &Bytes) -> Result<Option<String>, Error> {
        (self.decode_namespace)(message.clone())
    }
}
