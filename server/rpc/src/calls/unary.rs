//! Gives a unary call its deadline, counts it, and turns its error into a status.

use std::time::Instant;

use node::Node;
use node::call::CallContext;
use node::error::Error;
use tonic::{Request, Response, Status};

/// A stream of gRPC messages.
pub type MessageStream<T> = std::pin::Pin<Box<dyn futures::Stream<Item = Result<T, Status>> + Send>>;

/// Answers a unary gRPC call.
pub async fn answer_unary_grpc<T, R>(
    node: &Node,
    method: &'static str,
    request: Request<T>,
    handle: impl AsyncFnOnce(T, CallContext) -> Result<R, Error>,
) -> Result<Response<R>, Status> {
    let (metadata, _, message) = request.into_parts();
    let call = CallContext::new(&metadata, node.config().call_timeout);
    answer_within_deadline(method, message, call, handle).await.map(Response::new)
}

/// Runs a unary call of either transport within its deadline, counts it under the name of the gRPC method, and converts
/// its error to a status.
pub async fn answer_within_deadline<T, R>(
    method: &'static str,
    message: T,
    call: CallContext,
    handle: impl AsyncFnOnce(T, CallContext) -> Result<R, Error>,
) -> Result<R, Status> {
    let started = Instant::now();
    let result = match tokio::time::timeout(call.time_left(), handle(message, call)).await {
        Ok(result) => result,
        Err(_) => Err(Error::OutcomeUnknown { reason: format!("not answered within {:?}", call.timeout) }),
    };
    let result = result.map_err(Status::from);
    let code = result.as_ref().map_or_else(Status::code, |_| tonic::Code::Ok);
    node::metrics::record_call(method, code, started.elapsed());
    result
}
