//! Answers the stream on which another node forwards its calls. [`node::cluster::forward`] is the sending side.
//!
//! Each call runs in a task of its own, with the checks and limits of a unary call. If this node cannot start a call,
//! it closes the stream. The sender then makes that call as a unary one, and gets the usual error.
//!
//! An **item** of the stream starts or cancels one call. A **reply** carries a response, or a part of a large one.
//!
//! This node also closes the stream when its connection drains, its memory budget for request bodies is full, the
//! stream's node secret was removed, or it has left the cluster. The closing notice names the last call that it
//! started, and it still answers the calls up to that one.

use std::collections::{HashMap, VecDeque};
use std::future::{pending, ready};
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;

use axum::Router;
use bytes::Bytes;
use futures::{StreamExt, stream};
use http::HeaderValue;
use http::header::AUTHORIZATION;
use node::Node;
use node::call::CallContext;
use node::cluster::forward::{CALLS_IN_FLIGHT_MAX, ForwardedCall, ForwardedReply};
use node::error::Error;
use node::ports::meter::body_memory_full_error;
use node::ports::{BodyMemoryMeter, FORWARD_PATH};
use node::security::api_keys::{CallerIdentity, intern_key_id};
use prost::Message;
use tokio::task::{AbortHandle, JoinError, JoinSet};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};
use tokio_util::task::TaskTracker;
use tonic::{Request, Status};

use crate::address::client_address_of;
use crate::auth::caller::Caller;
use crate::authenticate::body_owner;
use crate::calls::{CallHandler, MessageStream};
use crate::gateway::Gateway;
use crate::grpc;

/// If this many calls are still running, the stream yields before a reply, so that the replies which become ready
/// meanwhile can be sent together.
const COALESCE_REPLIES_FROM_CALLS: usize = 4;

/// The handlers of the unary calls, by gRPC path.
type HandlersByPath = HashMap<&'static [u8], Arc<CallHandler>>;

/// A request extension with which a stream takes part in the graceful shutdown of its connection.
#[derive(Clone, Default)]
pub(crate) struct ConnectionDrain {
    /// Cancelled when the connection begins to close.
    pub shutdown_begun: CancellationToken,
    /// The calls for which the connection waits.
    pub running_calls: TaskTracker,
}

/// Returns the route of the stream.
pub fn router(gateway: &Arc<Gateway>) -> Router {
    let handlers: Arc<HandlersByPath> = Arc::new(
        gateway.handlers.iter().map(|handler| (handler.declaration.path.as_bytes(), handler.clone())).collect(),
    );
    let gateway: Arc<Gateway> = gateway.clone();
    grpc::bidi_stream_router(FORWARD_PATH, move |request: Request<MessageStream<ForwardedCall>>| {
        ready(
            ForwardedStream::open(gateway.clone(), handlers.clone(), request)
                .map(ForwardedStream::into_replies)
                .map_err(Status::from),
        )
    })
}

/// One stream. Dropping it cancels its calls.
struct ForwardedStream {
    /// The checkpoint that all calls pass on their way from a transport to their handlers.
    gateway: Arc<Gateway>,
    handlers: Arc<HandlersByPath>,
    /// The header with the sender's node secret. `None` if the sender needs no key.
    node_authorization: Option<HeaderValue>,
    address: Option<IpAddr>,
    /// Charges the stream's items to the memory budget for request bodies.
    meter: BodyMemoryMeter,
    drain_begun: Pin<Box<WaitForCancellationFutureOwned>>,
    connection_calls: TaskTracker,
    /// `None` after the last item.
    items: Option<MessageStream<ForwardedCall>>,
    /// The id of the newest call that was started.
    last_started_id: u64,
    is_closing: bool,
    running: JoinSet<ForwardedReply>,
    abort_handles: HashMap<u64, AbortHandle>,
    /// Large responses are sent in parts, so that they do not delay small ones. Their remainders take turns here.
    unsent_remainders: VecDeque<ForwardedReply>,
}

impl ForwardedStream {
    fn open(
        gateway: Arc<Gateway>,
        handlers: Arc<HandlersByPath>,
        request: Request<MessageStream<ForwardedCall>>,
    ) -> Result<ForwardedStream, Error> {
        let (metadata, mut extensions, items) = request.into_parts();
        let mut headers: http::HeaderMap = metadata.into_headers();
        let node_authorization: Option<HeaderValue> = match Caller::from_extensions(&extensions) {
            Caller::Node(_) => headers.remove(AUTHORIZATION),
            Caller::NoKeyRequired => None,
            // The calls on the stream are not authorized or audited again, so not even an operator may send them.
            _ => return Err(Error::ResourceDenied { why: "only a node may forward calls".into() }),
        };
        let (Some(meter), Some(drain)) =
            (extensions.remove::<BodyMemoryMeter>(), extensions.remove::<ConnectionDrain>())
        else {
            return Err(Error::Internal("a stream of forwarded calls has not passed the listener".into()));
        };
        Ok(ForwardedStream {
            address: client_address_of(&gateway.node, &extensions, &headers),
            gateway,
            handlers,
            node_authorization,
            meter,
            drain_begun: Box::pin(drain.shutdown_begun.cancelled_owned()),
            connection_calls: drain.running_calls,
            items: Some(items),
            last_started_id: 0,
            is_closing: false,
            running: JoinSet::new(),
            abort_handles: HashMap::new(),
            unsent_remainders: VecDeque::new(),
        })
    }

    fn into_replies(self) -> MessageStream<Bytes> {
        Box::pin(stream::unfold(Box::new(self), |mut forwarded: Box<ForwardedStream>| async move {
            let reply: ForwardedReply = forwarded.next_reply().await?;
            Some((Ok::<Bytes, Status>(reply.encode_to_vec().into()), forwarded))
        }))
    }

    /// Starts and cancels calls until there is a reply. Returns `None` after the last one.
    async fn next_reply(&mut self) -> Option<ForwardedReply> {
        while !(self.is_closing && self.running.is_empty() && self.unsent_remainders.is_empty()) {
            let reply: Option<ForwardedReply> = match self.running.try_join_next() {
                Some(result) => self.finish_call(result),
                None => tokio::select! {
                    biased;
                    () = self.drain_begun.as_mut(), if !self.is_closing => self.begin_closing(),
                    item = next_item(&mut self.items) => self.handle_item(item),
                    Some(result) = self.running.join_next() => {
                        if self.running.len() >= COALESCE_REPLIES_FROM_CALLS {
                            tokio::task::yield_now().await;
                        }
                        self.finish_call(result)
                    }
                    () = ready(()), if !self.unsent_remainders.is_empty() => {
                        self.unsent_remainders.pop_front().map(|rest| self.next_part(rest))
                    }
                },
            };
            if reply.is_some() {
                return reply;
            }
        }
        None
    }

    fn handle_item(&mut self, item: Option<ForwardedCall>) -> Option<ForwardedReply> {
        let Some(item) = item else {
            self.items = None;
            return self.begin_closing();
        };
        if item.is_cancellation {
            match self.abort_handles.remove(&item.id) {
                Some(task) => task.abort(),
                None => self.unsent_remainders.retain(|rest| rest.id != item.id),
            }
        } else if !self.is_closing && self.try_start_call(item).is_none() {
            return self.begin_closing();
        }
        None
    }

    /// Starts a call, or returns `None` if this stream cannot take it.
    fn try_start_call(&mut self, item: ForwardedCall) -> Option<()> {
        let node: &Node = &self.gateway.node;
        if !node.is_cluster_member() || self.running.len() + self.unsent_remainders.len() >= CALLS_IN_FLIGHT_MAX {
            return None;
        }
        let handler: Arc<CallHandler> = self.handlers.get(&item.path[..])?.clone();
        // `check_repeated_field_limits` returns the memory that decoding adds. A request whose lists are too long is
        // charged 0 bytes for it, because the gateway rejects that request before decoding.
        let meter: BodyMemoryMeter = self
            .meter
            .move_message_to_own_meter(
                node::ports::check_repeated_field_limits(handler.declaration.request, &item.request).unwrap_or(0),
            )
            .ok()?;
        let caller: Caller = self.caller_of(&item)?;
        let call: CallContext = CallContext::from_forwarded(&item, node.config().call_timeout);
        // If one key has exceeded its share of the memory, only its call fails. The stream carries other keys too.
        let owner = body_owner(node, &caller, handler.declaration.path);
        let meter: Option<BodyMemoryMeter> = owner.is_none_or(|owner| meter.set_owner(owner).is_ok()).then_some(meter);
        let is_rejected: bool = meter.is_none();
        let guards = (meter, self.connection_calls.token());
        let (gateway, address, ForwardedCall { id, request, .. }) = (self.gateway.clone(), self.address, item);
        let task: AbortHandle = self.running.spawn(async move {
            let _guards = guards;
            if is_rejected {
                return ForwardedReply::new(id, Err(body_memory_full_error().into()));
            }
            ForwardedReply::new(id, grpc::answer_encoded(&gateway, &handler, caller, address, request, call).await)
        });
        self.abort_handles.insert(id, task);
        self.last_started_id = id;
        Some(())
    }

    /// Returns the caller of an item: the sending node, on behalf of the original caller's API key. Returns `None` if
    /// the stream's secret has been removed from the keys file.
    fn caller_of(&self, item: &ForwardedCall) -> Option<Caller> {
        let keys = self.gateway.node.api_keys();
        let Some(secret) = &self.node_authorization else {
            if keys.has_keys_file() {
                node::metrics::increment(node::metrics::CALLS_WITHOUT_KEY);
            }
            return Some(Caller::NoKeyRequired);
        };
        matches!(keys.identify_caller(Some(secret.as_bytes())), Ok(CallerIdentity::Node))
            .then(|| Caller::Node(intern_key_id(&item.api_key_id)))
    }

    /// Returns the first reply of a call that has ended, unless the call was cancelled.
    fn finish_call(&mut self, result: Result<ForwardedReply, JoinError>) -> Option<ForwardedReply> {
        let reply: ForwardedReply = match result {
            Ok(reply) => reply,
            Err(error) if error.is_panic() => {
                let (id, _) = self.abort_handles.iter().find(|(_, task)| task.id() == error.id())?;
                ForwardedReply::new(
                    *id,
                    Err(Error::OutcomeUnknown { reason: "the leader's handler failed".into() }.into()),
                )
            }
            Err(_) => return None,
        };
        self.abort_handles.remove(&reply.id)?;
        Some(self.next_part(reply))
    }

    /// Returns the next part of a reply, and queues the rest.
    fn next_part(&mut self, mut reply: ForwardedReply) -> ForwardedReply {
        let Some(part) = reply.split_off_first_part() else { return reply };
        self.unsent_remainders.push_back(reply);
        part
    }

    /// Stops starting calls. Returns the notice for the sender, unless it has been sent.
    fn begin_closing(&mut self) -> Option<ForwardedReply> {
        let was_closing: bool = std::mem::replace(&mut self.is_closing, true);
        (!was_closing).then(|| ForwardedReply {
            id: self.last_started_id,
            is_closing: true,
            ..ForwardedReply::default()
        })
    }
}

/// Returns the next item, or `None` when the items end or hit a limit. It never resolves once they have been dropped.
async fn next_item(items: &mut Option<MessageStream<ForwardedCall>>) -> Option<ForwardedCall> {
    let Some(items) = items else { return pending().await };
    items.next().await?.ok()
}
