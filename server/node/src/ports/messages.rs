//! Splits the body of a gRPC request into messages, and admits each one before any decoder sees it.
//!
//! The option `limits.body_budget` limits the memory of all request bodies, and each request's [`BodyMemoryMeter`]
//! charges it. A message counts in full as soon as its length prefix arrives. Otherwise two half-received messages
//! could fill the budget, and neither could finish. A complete message is decompressed, and the lengths of its lists
//! (repeated fields) are checked.

use std::io::{self, Read};

use bytes::Bytes;
use proto::limits::{self, Exceeded, Method};
use tonic::Status;

use super::BodyMemoryMeter;
use crate::error::Error;

/// The method of the stream on which a node forwards calls. It is not a part of the public API.
pub const FORWARD_PATH: &str = "/bosingak.internal.ForwardService/Forward";
/// A gRPC message begins with a compression flag and its length.
pub const GRPC_PREFIX_BYTES: usize = 5;
/// A message up to this size takes little memory when it is decoded, so only its handler checks its lists.
const UNCHECKED_MESSAGE_BYTES_MAX: usize = 128;
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

/// Rejects an encoded request whose lists exceed their limits. Returns the estimated memory that decoding adds.
pub fn check_repeated_field_limits(message_name: &str, bytes: &[u8]) -> Result<usize, Error> {
    if bytes.len() <= UNCHECKED_MESSAGE_BYTES_MAX {
        Ok(0)
    } else {
        limits::check(message_name, bytes).map_err(list_limit_error)
    }
}

/// Converts an exceeded limit to the error of an invalid field.
pub fn list_limit_error(limit: Exceeded) -> Error {
    Error::invalid(limit.field, limit.expected)
}

/// The messages of one request.
pub(super) struct MessageSplitter {
    /// `None` for health checks, reflection and the methods between nodes. Their requests have no lists.
    method: Option<&'static Method>,
    /// `limits.message_bytes_max`.
    bytes_max: usize,
    is_stream: bool,
    has_returned_message: bool,
    /// Received bytes that have not been looked at.
    unread: Bytes,
    /// The start of a message that did not arrive in one piece.
    partial: Vec<u8>,
    /// The size of the current message with its prefix, once it has been admitted.
    announced_size: Option<usize>,
}

impl MessageSplitter {
    /// Returns `None` if the path is not that of a gRPC method. The path decides, because tonic decodes a request
    /// whatever its content type.
    pub fn for_path(path: &str, bytes_max: usize) -> Option<MessageSplitter> {
        if !path.starts_with("/bosingak.") && !path.starts_with("/grpc.") {
            return None;
        }
        let method = limits::method(path);
        let is_other_stream = || path == FORWARD_PATH || path.starts_with("/grpc.reflection.");
        let is_stream = method.map_or_else(is_other_stream, |method| method.is_stream);
        let unread = Bytes::new();
        let partial = Vec::new();
        Some(MessageSplitter {
            method,
            bytes_max,
            is_stream,
            has_returned_message: false,
            unread,
            partial,
            announced_size: None,
        })
    }

    /// Returns whether the caller sends a stream. Its limits apply to each message, and it may pause between them.
    pub fn is_stream(&self) -> bool {
        self.is_stream
    }

    /// Returns whether a message has begun and is not complete.
    pub fn has_partial_message(&self) -> bool {
        !self.partial.is_empty()
    }

    /// Returns whether all received bytes have been passed on.
    pub fn is_empty(&self) -> bool {
        self.partial.is_empty() && self.unread.is_empty()
    }

    /// Takes more bytes, after [`next`](Self::next) has returned `None`.
    pub fn feed_bytes(&mut self, data: Bytes) {
        self.unread = data;
    }

    /// Returns the next message, uncompressed and with its prefix, or `None` if more bytes are needed.
    pub fn next(&mut self, meter: &BodyMemoryMeter) -> Result<Option<Bytes>, Status> {
        let size = match self.announced_size {
            Some(size) => size,
            None => {
                let Some(length) = self.read_prefix()? else { return Ok(None) };
                if self.has_returned_message && !self.is_stream {
                    return Err(Status::internal("expected only one message in a request of this method"));
                }
                self.check_size(length, meter, |max| {
                    Status::out_of_range(format!("expected a message of at most {max} bytes, got {length}"))
                })?;
                meter.charge_body_bytes(GRPC_PREFIX_BYTES + length)?;
                *self.announced_size.insert(GRPC_PREFIX_BYTES + length)
            }
        };
        let mut message = if self.partial.is_empty() && self.unread.len() >= size {
            self.unread.split_to(size)
        } else if self.fill_partial(size) {
            std::mem::take(&mut self.partial).into()
        } else {
            return Ok(None);
        };
        self.announced_size = None;
        self.has_returned_message = true;
        // The first byte is the compression flag.
        if message[0] == 1 {
            message = self.decompress(&message[GRPC_PREFIX_BYTES..], meter)?;
        }
        if let Some(method) = self.method {
            // `method.request` is the name of the request's message type.
            meter.charge_decoded_bytes(check_repeated_field_limits(method.request, &message[GRPC_PREFIX_BYTES..])?)?;
        }
        Ok(Some(message))
    }

    /// Returns the length of the next message, if its prefix has arrived.
    fn read_prefix(&mut self) -> Result<Option<usize>, Status> {
        let start = if self.partial.is_empty() && self.unread.len() >= GRPC_PREFIX_BYTES {
            &self.unread[..]
        } else if !self.unread.is_empty() && self.fill_partial(GRPC_PREFIX_BYTES) {
            &self.partial[..]
        } else {
            return Ok(None);
        };
        if start[0] > 1 {
            return Err(Status::internal(format!("expected the compression flag 0 or 1, got {}", start[0])));
        }
        Ok(Some(u32::from_be_bytes([start[1], start[2], start[3], start[4]]) as usize))
    }

    /// Moves unread bytes to `partial` until it has `size` bytes. Returns whether there were enough.
    fn fill_partial(&mut self, size: usize) -> bool {
        let missing = size - self.partial.len();
        self.partial.reserve_exact(missing);
        self.partial.extend_from_slice(&self.unread.split_to(missing.min(self.unread.len())));
        self.partial.len() == size
    }

    /// Rejects a message that is too large for the node or for its method. `too_large` is the error for the former.
    fn check_size(
        &self,
        size: usize,
        meter: &BodyMemoryMeter,
        too_large: impl FnOnce(usize) -> Status,
    ) -> Result<(), Status> {
        // A caller without an API key has a lower limit. Above it, leave the rejection to the meter, whose error names
        // that limit.
        if meter.anonymous_bytes_max().is_some_and(|max| size > max) {
            return Ok(());
        }
        if size > self.bytes_max {
            return Err(too_large(self.bytes_max));
        }
        // `is_large` marks the methods that may exceed this limit.
        if size > limits::REQUEST_BYTES_MAX && !self.method.is_some_and(|method| method.is_large) {
            let expected = format!("expected at most {} bytes, got {size}", limits::REQUEST_BYTES_MAX);
            return Err(Error::invalid("request", expected).into());
        }
        Ok(())
    }

    /// Returns a decompressed message with its prefix. gzip data ends with its original size, so a message that is too
    /// large is rejected before it costs memory or time.
    fn decompress(&self, compressed: &[u8], meter: &BodyMemoryMeter) -> Result<Bytes, Status> {
        let Some(trailer) = compressed.last_chunk().filter(|_| compressed.starts_with(&GZIP_MAGIC)) else {
            return Err(Status::internal("expected gzip data in a message with the compression flag"));
        };
        let length = u32::from_le_bytes(*trailer);
        self.check_size(length as usize, meter, |max| {
            Status::resource_exhausted(format!("expected at most {max} bytes after decompression, got {length}"))
        })?;
        meter.charge_body_bytes((length as usize).saturating_sub(compressed.len()))?;
        let mut message = vec![0; GRPC_PREFIX_BYTES + length as usize];
        message[1..GRPC_PREFIX_BYTES].copy_from_slice(&length.to_be_bytes());
        inflate(compressed, &mut message[GRPC_PREFIX_BYTES..])
            .map_err(|error| Status::internal(format!("expected gzip data: {error}")))?;
        Ok(message.into())
    }
}

/// Decompresses data that must fill `output` exactly.
fn inflate(compressed: &[u8], output: &mut [u8]) -> io::Result<()> {
    let mut decoder = flate2::bufread::GzDecoder::new(compressed);
    decoder.read_exact(output)?;
    // The read that reaches the end also verifies the checksum.
    if decoder.read(&mut [0])? == 0 { Ok(()) } else { Err(io::Error::other("longer than its trailer states")) }
}

#[cfg(test)]
pub(super) mod tests {
    use std::io::Write;

    use prost::Message;
    use tonic::Code;

    use super::*;
    use crate::ports::CallerTrust;
    use crate::ports::connections::tests::port;

    const BATCH: &str = "/bosingak.v1.SchedulerService/BatchSchedule";
    const SINGLE: &str = "/bosingak.v1.SchedulerService/Schedule";
    const STREAM: &str = "/bosingak.v1.SchedulerService/ScheduleStream";
    const MIB: usize = 1 << 20;

    /// Returns a message that has only one unknown field of this size.
    pub fn padding(size: usize) -> Vec<u8> {
        let mut bytes = Vec::new();
        prost::encoding::bytes::encode(99, &vec![0_u8; size], &mut bytes);
        bytes
    }

    pub fn framed(flag: u8, content: &[u8]) -> Vec<u8> {
        [&[flag][..], &(content.len() as u32).to_be_bytes(), content].concat()
    }

    fn gzip(content: &[u8]) -> Vec<u8> {
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        encoder.write_all(content).expect("in memory");
        encoder.finish().expect("in memory")
    }

    /// Returns a compressed message whose trailer states this size, which is wrong.
    fn gzip_claiming_size(size: usize) -> Vec<u8> {
        let data = gzip(&padding(1_000));
        framed(1, &[&data[..data.len() - 4], &(size as u32).to_le_bytes()].concat())
    }

    fn prefix(size: usize) -> Vec<u8> {
        [&[0][..], &(size as u32).to_be_bytes()].concat()
    }

    /// Reads a body in parts, with a budget of 1 MiB. Returns its messages, and the used part of the budget.
    async fn read(
        path: &str,
        trust: CallerTrust,
        body: &[u8],
        part_bytes: usize,
    ) -> Result<(Vec<Bytes>, usize), Status> {
        let slot = port(16, 16).acquire_connection_slot().await;
        let meter = BodyMemoryMeter::new(slot.connection.clone());
        meter.set_trust(trust);
        let mut messages = MessageSplitter::for_path(path, 8 * MIB).expect("gRPC");
        let mut found = Vec::new();
        for part in body.chunks(part_bytes) {
            messages.feed_bytes(Bytes::copy_from_slice(part));
            while let Some(message) = messages.next(&meter)? {
                found.push(message);
            }
        }
        Ok((found, slot.connection.port.body_budget.used_bytes()))
    }

    #[tokio::test]
    async fn messages_are_passed_on_whole_and_decompressed_however_they_arrive() {
        let contents = [Vec::new(), padding(300), Vec::new(), padding(7)];
        let expected: Vec<_> = contents.iter().map(|content| framed(0, content)).collect();
        let compressed: Vec<u8> = contents.iter().flat_map(|content| framed(1, &gzip(content))).collect();
        for body in [expected.concat(), compressed] {
            for part_bytes in (1..20).chain([body.len()]) {
                assert_eq!(read(STREAM, CallerTrust::ApiKey, &body, part_bytes).await.expect("valid").0, expected);
            }
        }
    }

    #[tokio::test]
    async fn a_message_is_rejected_before_it_is_passed_on() {
        let key = CallerTrust::ApiKey;
        let items = b"\x0a\0".repeat(1_001);
        for (path, trust, body, code, text) in [
            (BATCH, key, prefix(8 * MIB + 1), Code::OutOfRange, "at most 8388608 bytes"),
            (BATCH, key, gzip_claiming_size(8 * MIB + 1), Code::ResourceExhausted, "8388608 bytes after decompression"),
            (SINGLE, key, prefix(4 * MIB + 1), Code::InvalidArgument, "at most 4194304 bytes"),
            (SINGLE, key, gzip_claiming_size(4 * MIB + 1), Code::InvalidArgument, "at most 4194304 bytes"),
            (BATCH, key, prefix(4 * MIB + 1), Code::ResourceExhausted, "memory for request bodies"),
            (BATCH, key, gzip_claiming_size(MIB), Code::ResourceExhausted, "memory for request bodies"),
            (BATCH, CallerTrust::Anonymous, prefix(9 * MIB), Code::ResourceExhausted, "without an API key"),
            (BATCH, CallerTrust::Anonymous, gzip_claiming_size(MIB), Code::ResourceExhausted, "without an API key"),
            (BATCH, key, gzip_claiming_size(10), Code::Internal, "expected gzip data"),
            (BATCH, key, gzip_claiming_size(2_000), Code::Internal, "expected gzip data"),
            (BATCH, key, framed(1, b"plain text"), Code::Internal, "expected gzip data"),
            (BATCH, key, framed(0, &[]).repeat(2), Code::Internal, "only one message"),
            (BATCH, key, framed(2, &[]), Code::Internal, "compression flag"),
            (BATCH, key, framed(0, &items), Code::InvalidArgument, "items: expected at most 1000"),
            (BATCH, key, framed(1, &gzip(&items)), Code::InvalidArgument, "items: expected at most 1000"),
        ] {
            let status = read(path, trust, &body, MIB).await.expect_err(text);
            assert!(status.code() == code && status.message().contains(text), "{text}: {status:?}");
        }
    }

    #[tokio::test]
    async fn the_decoded_form_counts_but_never_exceeds_the_budget_of_an_idle_node() {
        let labels = (0..16).map(|number| (number.to_string(), String::new())).collect();
        let item = proto::v1::ScheduleRequest { labels, ..Default::default() };
        for (count, expected) in [(100, 200_000..400_000), (1_000, MIB / 2..MIB * 3 / 4)] {
            let batch = proto::v1::BatchScheduleRequest { items: vec![item.clone(); count] }.encode_to_vec();
            let (_, used) = read(BATCH, CallerTrust::ApiKey, &framed(0, &batch), MIB).await.expect("admitted");
            assert!(expected.contains(&used), "{count} items: {used} bytes");
        }
        let small = framed(0, &b"\x0a\0".repeat(1_000));
        read(BATCH, CallerTrust::Anonymous, &small, MIB).await.expect("anonymous_body_max limits only the bytes");
    }
}
