//! A request body with a deadline, whose bytes are counted by a [`Meter`].

use std::io::Read;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use tokio::time::Sleep;
use tonic::Status;
use tower::BoxError;

use super::Meter;
use super::meter::Rejection;

/// Each time this many bytes arrive, the deadline moves by one second, so a large batch may use a slow link.
const BYTES_PER_EXTRA_SECOND: usize = 64 << 10;
/// A gRPC message begins with a compression flag and its length.
const PREFIX_BYTES: usize = 5;
/// The methods whose callers send a stream. Their limits apply to each message, and they may pause between messages.
const CLIENT_STREAMS: [&str; 4] = [
    "/bosingak.v1.ExecutorService/Work",
    "/bosingak.v1.SchedulerService/ScheduleStream",
    "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
    "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
];

/// Fails with the [`Status`] of a [`Rejection`] when the body hits a limit.
pub struct MeteredBody<B> {
    body: B,
    meter: Meter,
    /// `None`: the request is not for a gRPC method.
    messages: Option<Messages>,
    is_stream: bool,
    /// Set when the handler first has to wait.
    deadline: Option<Pin<Box<Sleep>>>,
    /// Received bytes that have not yet extended the deadline.
    credit_bytes: usize,
}

impl<B> MeteredBody<B> {
    pub fn new(body: B, path: &str, meter: Meter, message_bytes_max: usize) -> MeteredBody<B> {
        // The path decides, because tonic decodes a request whatever its content type.
        let is_grpc = path.starts_with("/bosingak.") || path.starts_with("/grpc.");
        MeteredBody {
            body,
            meter,
            messages: is_grpc.then(|| Messages { bytes_max: message_bytes_max, ..Messages::default() }),
            is_stream: CLIENT_STREAMS.contains(&path),
            deadline: None,
            credit_bytes: 0,
        }
    }

    fn count(&mut self, data: &[u8]) -> Result<(), Rejection> {
        self.credit_bytes += data.len();
        let Some(messages) = &mut self.messages else { return self.meter.add(data.len()) };
        if messages.count(data, &self.meter)? && self.is_stream {
            (self.deadline, self.credit_bytes) = (None, 0);
        }
        Ok(())
    }

    fn poll_deadline(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if self.is_stream && self.messages.as_ref().is_some_and(|messages| messages.prefix_bytes == 0) {
            return Poll::Pending;
        }
        let deadline = self.deadline.get_or_insert_with(|| Box::pin(tokio::time::sleep(self.meter.body_timeout())));
        if self.credit_bytes >= BYTES_PER_EXTRA_SECOND {
            let later = deadline.deadline() + Duration::from_secs((self.credit_bytes / BYTES_PER_EXTRA_SECOND) as u64);
            deadline.as_mut().reset(later);
            self.credit_bytes %= BYTES_PER_EXTRA_SECOND;
        }
        deadline.as_mut().poll(cx)
    }
}

impl<B: Body<Data = Bytes, Error: Into<BoxError>> + Unpin> Body for MeteredBody<B> {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let failed = |rejection: Rejection| Some(Err(Status::from(rejection).into()));
        // tonic asks for more only when it has passed on every complete message.
        if let Some(messages) = self.messages.as_ref().filter(|_| self.is_stream) {
            self.meter.keep_only(messages.counted_bytes);
        }
        match Pin::new(&mut self.body).poll_frame(cx) {
            Poll::Pending => self.poll_deadline(cx).map(|()| failed(self.meter.reject(Rejection::TooSlow))),
            Poll::Ready(Some(Ok(frame))) => match frame.data_ref().map(|data| self.count(data)) {
                Some(Err(rejection)) => Poll::Ready(failed(rejection)),
                _ => Poll::Ready(Some(Ok(frame))),
            },
            Poll::Ready(ended) => Poll::Ready(ended.map(|result| result.map_err(Into::into))),
        }
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// Follows the framing of gRPC. A message counts as soon as it is announced: tonic then reserves its memory, and two
/// half-received messages cannot keep each other from finishing.
#[derive(Default)]
struct Messages {
    bytes_max: usize,
    prefix: [u8; PREFIX_BYTES],
    /// 0 between messages.
    prefix_bytes: usize,
    missing_bytes: usize,
    /// The bytes that the meter has counted for the current message.
    counted_bytes: usize,
    /// A copy of the current message if it is compressed.
    compressed: Option<Vec<u8>>,
}

impl Messages {
    /// Returns whether `data` completed a message.
    fn count(&mut self, mut data: &[u8], meter: &Meter) -> Result<bool, Rejection> {
        let mut has_completed = false;
        while !data.is_empty() {
            if self.prefix_bytes < PREFIX_BYTES {
                self.prefix[self.prefix_bytes] = data[0];
                (self.prefix_bytes, data) = (self.prefix_bytes + 1, &data[1..]);
                if self.prefix_bytes < PREFIX_BYTES {
                    continue;
                }
                self.begin(meter)?;
            }
            let (part, rest) = data.split_at(data.len().min(self.missing_bytes));
            if let Some(compressed) = &mut self.compressed {
                compressed.extend_from_slice(part);
            }
            (self.missing_bytes, data) = (self.missing_bytes - part.len(), rest);
            if self.missing_bytes == 0 {
                if let Some(compressed) = self.compressed.take() {
                    let bytes_max = meter.anonymous_bytes_max().unwrap_or(self.bytes_max);
                    meter.add(decompressed_bytes(&compressed, bytes_max).saturating_sub(compressed.len()))?;
                }
                (self.prefix_bytes, self.counted_bytes, has_completed) = (0, 0, true);
            }
        }
        Ok(has_completed)
    }

    fn begin(&mut self, meter: &Meter) -> Result<(), Rejection> {
        let [flag, length @ ..] = self.prefix;
        self.missing_bytes = u32::from_be_bytes(length) as usize;
        // tonic rejects such a message at once, with an error that names the limit.
        if self.missing_bytes > self.bytes_max && meter.anonymous_bytes_max().is_none() {
            return Ok(());
        }
        self.compressed = (flag == 1).then(Vec::new);
        self.counted_bytes = PREFIX_BYTES + self.missing_bytes;
        meter.add(self.counted_bytes)
    }
}

/// Measures a gzip message, up to `bytes_max`, before tonic allocates memory for it. tonic reports invalid data.
fn decompressed_bytes(compressed: &[u8], bytes_max: usize) -> usize {
    let mut limited = flate2::read::GzDecoder::new(compressed).take(bytes_max as u64);
    let _ = std::io::copy(&mut limited, &mut std::io::sink());
    bytes_max - limited.limit() as usize
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::io::Write;

    use futures::channel::mpsc;
    use http_body_util::{BodyExt, StreamBody};
    use prost::Message;
    use tokio::time::timeout;

    use super::*;
    use crate::ports::connections::tests::port;
    use crate::ports::{Slot, Trust};

    type Part = Result<Frame<Bytes>, Infallible>;

    const UNARY: &str = "/bosingak.v1.SchedulerService/BatchSchedule";
    const HOUR: Duration = Duration::from_secs(3_600);

    struct Upload {
        sender: mpsc::UnboundedSender<Part>,
        body: MeteredBody<StreamBody<mpsc::UnboundedReceiver<Part>>>,
        slot: Slot,
    }

    impl Upload {
        async fn new(path: &str, trust: Trust) -> Upload {
            let (slot, (sender, receiver)) = (port(16, 16).admit().await, mpsc::unbounded());
            let meter = Meter::new(slot.connection.clone());
            meter.set_trust(trust);
            Upload { sender, body: MeteredBody::new(StreamBody::new(receiver), path, meter, 4 << 20), slot }
        }

        async fn send(&mut self, bytes: &[u8]) -> Option<Rejection> {
            self.sender.unbounded_send(Ok(Frame::data(Bytes::copy_from_slice(bytes)))).expect("open");
            self.wait(HOUR).await
        }

        async fn wait(&mut self, time: Duration) -> Option<Rejection> {
            let frame = timeout(time, self.body.frame()).await;
            assert_eq!(matches!(frame, Ok(Some(Err(_)))), self.body.meter.rejection().is_some());
            self.body.meter.rejection()
        }

        fn budgeted_bytes(&self) -> usize {
            self.slot.connection.port.bodies.used()
        }
    }

    fn message(flag: u8, content: &[u8]) -> Vec<u8> {
        [&[flag][..], &(content.len() as u32).to_be_bytes(), content].concat()
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_may_pause_between_messages_but_not_within_one() {
        let mut upload = Upload::new(CLIENT_STREAMS[0], Trust::Essential).await;
        // Together they exceed the budget.
        for _ in 0..20 {
            let bytes = [message(0, &[]), message(0, &[0; 100_000])].concat();
            for part in [&bytes[..2], &bytes[2..7], &bytes[7..50], &bytes[50..]] {
                assert_eq!(upload.send(part).await, None);
            }
            assert_eq!((upload.wait(HOUR).await, upload.budgeted_bytes()), (None, 0));
        }
        assert_eq!(upload.send(&message(0, &[0; 95])[..10]).await, None);
        assert_eq!((upload.wait(HOUR).await, upload.budgeted_bytes()), (Some(Rejection::TooSlow), 100));
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_upload_gets_more_time_but_a_trickle_does_not() {
        for (part_bytes, expected) in [(BYTES_PER_EXTRA_SECOND, None), (1, Some(Rejection::TooSlow))] {
            let mut upload = Upload::new("/v1/upload", Trust::Key).await;
            let mut rejection = upload.wait(Duration::from_secs(25)).await;
            for _ in 0..10 {
                if rejection.is_none() {
                    upload.send(&vec![0; part_bytes]).await;
                    rejection = upload.wait(Duration::from_secs(1)).await;
                }
            }
            assert_eq!(rejection, expected);
        }
    }

    #[tokio::test]
    async fn a_message_counts_when_it_is_announced_and_when_it_is_decompressed() {
        let plain = message(0, &vec![0; 1 << 20]);
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::default());
        encoder.write_all(&plain).expect("compressed");
        let compressed = message(1, &encoder.finish().expect("compressed"));
        for bytes in [&plain[..PREFIX_BYTES], &compressed[..]] {
            let too_large = Rejection::TooLarge { bytes_max: 64 << 10 };
            assert_eq!(Upload::new(UNARY, Trust::Anonymous).await.send(bytes).await, Some(too_large));
            assert_eq!(Upload::new(UNARY, Trust::Key).await.send(bytes).await, Some(Rejection::BudgetFull));
        }
    }

    #[test]
    fn every_client_stream_of_the_protocol_is_listed() {
        for file in prost_types::FileDescriptorSet::decode(proto::DESCRIPTORS).expect("descriptors").file {
            for service in &file.service {
                for method in &service.method {
                    let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                    assert!(path.starts_with("/bosingak."), "{path}");
                    assert_eq!(CLIENT_STREAMS.contains(&path.as_str()), method.client_streaming(), "{path}");
                }
            }
        }
    }
}
