//! Relays an executor's stream, in both directions, to the node that leads its partition.

use bytes::Bytes;
use futures::FutureExt;
use futures::stream::{self, BoxStream, StreamExt};
use node::cluster::forward;
use node::error::Error;
use prost::Message as _;
use proto::v1;
use proto::v1::executor_service_client::ExecutorServiceClient;
use proto::v1::work_request::Message;
use rpc::calls::Answers;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Response, Status, Streaming};

use super::service::ANSWERS_AHEAD;
use super::{ExecutorHandler, responses};

impl ExecutorHandler {
    /// Opens a stream to the leader, which will not forward it again.
    pub(super) async fn work_at(
        &self,
        leader: &str,
        requests: BoxStream<'static, v1::WorkRequest>,
    ) -> Result<Streaming<v1::WorkResponse>, Error> {
        let channel = self.node.forwarder().channel(leader)?;
        let mut client = ExecutorServiceClient::new(channel).max_decoding_message_size(forward::ANSWER_BYTES_MAX);
        // Boxed, or the compiler cannot see that it is `Send`.
        let answers = client.work(forward::forwarded_stream(requests)).boxed().await;
        answers.map(Response::into_inner).map_err(forward::failed)
    }

    /// Relays the stream of an executor to the leader.
    pub(super) async fn relay_work(
        &self,
        leader: &str,
        hello: v1::Hello,
        inbound: Answers<v1::WorkRequest>,
    ) -> Result<Answers<Bytes>, Error> {
        let mut there = match self.work_at(leader, requests(hello, inbound)).await {
            Ok(there) => there,
            // The executor reconnects and finds the next leader.
            Err(Error::OutcomeUnknown { reason }) => {
                let message = responses::go_away(reason, None);
                return Ok(Box::pin(stream::once(async { Ok(message) })));
            }
            Err(error) => return Err(error),
        };
        let (answers, stream) = mpsc::channel(ANSWERS_AHEAD);
        let node = self.node.clone();
        tokio::spawn(async move {
            let relay = async {
                while let Some(answer) = there.message().await.transpose() {
                    let last = answer.is_err();
                    let answer = answer.map(|answer| answer.encode_to_vec().into());
                    if answers.send(answer.or_else(lost)).await.is_err() || last {
                        return;
                    }
                }
            };
            tokio::select! {
                () = relay => {}
                () = answers.closed() => {}
                () = node.stopping() => {
                    let _ = answers.send(Ok(responses::go_away("the node is shutting down".into(), None))).await;
                }
            }
        });
        Ok(Box::pin(ReceiverStream::new(stream)))
    }
}

/// Returns the requests for the leader. They end when the executor's requests end or fail.
fn requests(hello: v1::Hello, inbound: Answers<v1::WorkRequest>) -> BoxStream<'static, v1::WorkRequest> {
    let hello = v1::WorkRequest { message: Some(Message::Hello(hello)) };
    stream::iter([hello]).chain(tokio_stream::StreamExt::map_while(inbound, Result::ok)).boxed()
}

/// Passes a rejection by the leader to the executor. If the leader is unreachable, makes the executor reconnect
/// instead.
fn lost(status: Status) -> Result<Bytes, Status> {
    match forward::failed(status) {
        Error::OutcomeUnknown { reason } => Ok(responses::go_away(reason, None)),
        error => Err(error.into()),
    }
}
