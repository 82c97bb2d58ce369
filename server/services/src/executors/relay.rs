//! Relays an executor's stream, in both directions, to the node that leads its partition.

use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt};
use futures::{FutureExt, TryFutureExt};
use node::cluster::forward;
use node::concurrent::spawn;
use node::error::Error;
use node::partition::Partition;
use prost::Message as _;
use proto::v1;
use proto::v1::executor_service_client::ExecutorServiceClient;
use proto::v1::work_request::Message;
use rpc::calls::MessageStream;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Response, Status, Streaming};

use super::service::BUFFERED_RESPONSES;
use super::{ExecutorHandler, responses};

impl ExecutorHandler {
    /// Opens a stream to the leader, which will not forward it again.
    pub(super) async fn open_stream_to(
        &self,
        leader: &str,
        requests: BoxStream<'static, v1::WorkRequest>,
    ) -> Result<Streaming<v1::WorkResponse>, Status> {
        let channel = self.node.forwarder().channel(leader)?;
        let mut client = ExecutorServiceClient::new(channel).max_decoding_message_size(forward::RESPONSE_BYTES_MAX);
        // Boxed, or the compiler cannot see that it is `Send`.
        let opened = client.work(forward::forwarded_stream_request(requests)).boxed().await;
        opened.map(Response::into_inner)
    }

    /// Relays the stream of an executor to the leader.
    pub(super) async fn relay_stream_to_leader(
        &self,
        partition: Partition,
        leader: &str,
        hello: v1::Hello,
        inbound: MessageStream<v1::WorkRequest>,
    ) -> Result<MessageStream<Bytes>, Error> {
        let opening =
            self.open_stream_to(leader, requests_for_leader(hello, inbound)).map_err(forward::error_from_status);
        // The wait fails soon after the leader changes, or this node is cut off from it.
        let mut leader_responses = match self.node.fitness().await_unless_leader_lost(&partition, opening).await {
            Ok(leader_responses) => leader_responses,
            // `GoAway` without a leader's address makes the executor reconnect and find the next leader.
            Err(Error::OutcomeUnknown { reason }) => {
                let message = responses::encode_go_away(reason, None);
                return Ok(Box::pin(stream::once(async { Ok(message) })));
            }
            Err(error) => return Err(error),
        };
        let (sender, stream) = mpsc::channel(BUFFERED_RESPONSES);
        let node = self.node.clone();
        spawn(async move {
            let relay = async {
                while let Some(response) = leader_responses.message().await.map_err(forward::error_from_status)? {
                    if sender.send(Ok(response.encode_to_vec().into())).await.is_err() {
                        break;
                    }
                }
                Ok(())
            };
            tokio::select! {
                ended = node.fitness().await_unless_leader_lost(&partition, relay) => {
                    if let Err(error) = ended {
                        let _ = sender.send(final_response(error)).await;
                    }
                }
                () = sender.closed() => {}
                () = node.lifecycle().wait_until_stopping() => {
                    let _ = sender.send(Ok(responses::encode_go_away("the node is shutting down".into(), None))).await;
                }
            }
        });
        Ok(Box::pin(ReceiverStream::new(stream)))
    }
}

/// Returns the requests for the leader. They end when the executor's requests end or fail.
fn requests_for_leader(
    hello: v1::Hello,
    inbound: MessageStream<v1::WorkRequest>,
) -> BoxStream<'static, v1::WorkRequest> {
    let hello = v1::WorkRequest { message: Some(Message::Hello(hello)) };
    stream::iter([hello]).chain(tokio_stream::StreamExt::map_while(inbound, Result::ok)).boxed()
}

/// Passes a rejection by the leader to the executor. If the leader is unreachable, makes the executor reconnect
/// instead.
fn final_response(error: Error) -> Result<Bytes, Status> {
    match error {
        Error::OutcomeUnknown { reason } => Ok(responses::encode_go_away(reason, None)),
        error => Err(error.into()),
    }
}
