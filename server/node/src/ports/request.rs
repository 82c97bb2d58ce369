//! A request body with a deadline, whose bytes are counted by a [`BodyMemoryMeter`].

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use tokio::time::Sleep;
use tonic::Status;
use tower::BoxError;

use super::BodyMemoryMeter;
use super::messages::MessageSplitter;
use super::meter::BodyRejection;

/// Each time this many bytes arrive, the deadline moves by one second, so a large batch may use a slow connection.
const BYTES_PER_EXTRA_SECOND: usize = 64 << 10;

/// Fails with a [`Status`] when the body hits a limit.
///
/// In the body of a gRPC request, each data frame is one whole message that is not compressed, and whose lists are
/// within their limits.
pub struct MeteredBody<B> {
    body: B,
    meter: BodyMemoryMeter,
    /// `None`: the request is not for a gRPC method.
    grpc_splitter: Option<MessageSplitter>,
    /// Set when the handler first has to wait.
    deadline: Option<Pin<Box<Sleep>>>,
    /// Received bytes that have not yet extended the deadline.
    bytes_since_extension: usize,
}

impl<B> MeteredBody<B> {
    pub fn new(body: B, path: &str, meter: BodyMemoryMeter, message_bytes_max: usize) -> MeteredBody<B> {
        MeteredBody {
            body,
            meter,
            grpc_splitter: MessageSplitter::for_path(path, message_bytes_max),
            deadline: None,
            bytes_since_extension: 0,
        }
    }

    fn is_between_messages_of_stream(&self) -> bool {
        self.grpc_splitter.as_ref().is_some_and(|messages| messages.is_stream() && !messages.has_partial_message())
    }

    /// Returns the next gRPC message among the received bytes.
    fn next_message(&mut self) -> Result<Option<Bytes>, Status> {
        let Some(messages) = &mut self.grpc_splitter else { return Ok(None) };
        let message = messages.next(&self.meter)?;
        if message.is_some() && messages.is_stream() {
            self.deadline = None;
            self.bytes_since_extension = 0;
        }
        Ok(message)
    }

    fn poll_deadline(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if self.is_between_messages_of_stream() {
            return Poll::Pending;
        }
        let deadline = self.deadline.get_or_insert_with(|| Box::pin(tokio::time::sleep(self.meter.body_timeout())));
        if self.bytes_since_extension >= BYTES_PER_EXTRA_SECOND {
            let later =
                deadline.deadline() + Duration::from_secs((self.bytes_since_extension / BYTES_PER_EXTRA_SECOND) as u64);
            deadline.as_mut().reset(later);
            self.bytes_since_extension %= BYTES_PER_EXTRA_SECOND;
        }
        deadline.as_mut().poll(cx)
    }
}

impl<B: Body<Data = Bytes, Error: Into<BoxError>> + Unpin> Body for MeteredBody<B> {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let this = self.get_mut();
        let failed = |status: Status| Poll::Ready(Some(Err(status.into())));
        // A handler asks for the next message only when it has dealt with the previous one, or has kept it counted with
        // `BodyMemoryMeter::keep_newest_message_counted`. So the meter can release that message now. It holds up the
        // stream while the retained messages take too much memory.
        if this.is_between_messages_of_stream() {
            ready!(this.meter.poll_ready_for_next_message(cx));
        }
        loop {
            if let Some(message) = this.next_message()? {
                return Poll::Ready(Some(Ok(Frame::data(message))));
            }
            let Poll::Ready(frame) = Pin::new(&mut this.body).poll_frame(cx) else {
                ready!(this.poll_deadline(cx));
                return failed(this.meter.record_rejection(BodyRejection::TooSlow).into());
            };
            let data = match frame.transpose().map_err(Into::<BoxError>::into)?.map(Frame::into_data) {
                Some(Ok(data)) => data,
                _ if this.grpc_splitter.as_ref().is_some_and(MessageSplitter::has_partial_message) => {
                    return failed(Status::internal("expected a complete message before the end of the request"));
                }
                Some(Err(trailers)) => return Poll::Ready(Some(Ok(trailers))),
                None => return Poll::Ready(None),
            };
            this.bytes_since_extension += data.len();
            let Some(messages) = &mut this.grpc_splitter else {
                this.meter.charge_body_bytes(data.len()).map_err(Status::from)?;
                return Poll::Ready(Some(Ok(Frame::data(data))));
            };
            messages.feed_bytes(data);
        }
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream() && self.grpc_splitter.as_ref().is_none_or(MessageSplitter::is_empty)
    }

    fn size_hint(&self) -> SizeHint {
        // Decompression changes the size.
        if self.grpc_splitter.is_some() { SizeHint::default() } else { self.body.size_hint() }
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use futures::channel::mpsc;
    use http_body_util::{BodyExt, StreamBody};
    use tokio::time::timeout;

    use super::*;
    use crate::ports::connections::tests::port;
    use crate::ports::messages::tests::{framed, padding};
    use crate::ports::{CallerTrust, ConnectionSlot};

    type Part = Result<Frame<Bytes>, Infallible>;

    const STREAM: &str = "/bosingak.v1.SchedulerService/ScheduleStream";
    const HOUR: Duration = Duration::from_secs(3_600);

    struct Upload {
        sender: mpsc::UnboundedSender<Part>,
        body: MeteredBody<StreamBody<mpsc::UnboundedReceiver<Part>>>,
        slot: ConnectionSlot,
    }

    impl Upload {
        async fn new(path: &str, trust: CallerTrust) -> Upload {
            let slot = port(16, 16).acquire_connection_slot().await;
            let (sender, receiver) = mpsc::unbounded();
            let meter = BodyMemoryMeter::new(slot.connection.clone());
            meter.set_trust(trust);
            Upload { sender, body: MeteredBody::new(StreamBody::new(receiver), path, meter, 4 << 20), slot }
        }

        fn send(&self, bytes: &[u8]) {
            self.sender.unbounded_send(Ok(Frame::data(Bytes::copy_from_slice(bytes)))).expect("open");
        }

        /// Returns the next message, or `None` if there is none within a second.
        async fn next(&mut self) -> Option<Bytes> {
            let frame = timeout(Duration::from_secs(1), self.body.frame()).await.ok()?;
            frame.expect("open").expect("admitted").into_data().ok()
        }

        async fn wait(&mut self, time: Duration) -> Option<BodyRejection> {
            let frame = timeout(time, self.body.frame()).await;
            assert_eq!(matches!(frame, Ok(Some(Err(_)))), self.body.meter.rejection().is_some());
            self.body.meter.rejection()
        }

        fn budgeted_bytes(&self) -> usize {
            self.slot.connection.port.body_budget.used_bytes()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_may_pause_between_messages_but_not_within_one() {
        let mut upload = Upload::new(STREAM, CallerTrust::Essential).await;
        let message = framed(0, &padding(100_000));
        // Together they exceed the budget.
        for _ in 0..20 {
            upload.send(&message[..50]);
            assert_eq!(upload.next().await, None);
            upload.send(&message[50..]);
            assert_eq!(upload.next().await.expect("complete"), message);
            assert_eq!((upload.wait(HOUR).await, upload.budgeted_bytes()), (None, 0));
        }
        upload.send(&framed(0, &[0; 95])[..10]);
        assert_eq!((upload.wait(HOUR).await, upload.budgeted_bytes()), (Some(BodyRejection::TooSlow), 100));
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_waits_while_its_handler_retains_too_much() {
        let mut upload = Upload::new(STREAM, CallerTrust::ApiKey).await;
        upload.send(&framed(0, &padding(30_000)).repeat(3));
        let mut retained = Vec::new();
        while upload.next().await.is_some() {
            retained.push(upload.body.meter.keep_newest_message_counted());
        }
        assert_eq!((retained.len(), upload.wait(HOUR).await, upload.budgeted_bytes() / 30_000), (2, None, 2));
        let (third, ()) = tokio::join!(biased; upload.body.frame(), async { retained.clear() });
        assert!(matches!(third, Some(Ok(_))));
        assert_eq!((upload.next().await, upload.budgeted_bytes()), (None, 0));
    }

    #[tokio::test]
    async fn a_body_must_not_end_within_a_message() {
        let mut upload = Upload::new(STREAM, CallerTrust::ApiKey).await;
        upload.send(&framed(0, &[0; 95])[..10]);
        upload.sender.close_channel();
        assert!(matches!(upload.body.frame().await, Some(Err(_))));
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_upload_gets_more_time_but_a_trickle_does_not() {
        for (part_bytes, expected) in [(BYTES_PER_EXTRA_SECOND, None), (1, Some(BodyRejection::TooSlow))] {
            let mut upload = Upload::new("/v1/upload", CallerTrust::ApiKey).await;
            let mut rejection = upload.wait(Duration::from_secs(25)).await;
            for _ in 0..10 {
                if rejection.is_none() {
                    upload.send(&vec![0; part_bytes]);
                    upload.wait(HOUR).await;
                    rejection = upload.wait(Duration::from_secs(1)).await;
                }
            }
            assert_eq!(rejection, expected);
        }
    }
}
