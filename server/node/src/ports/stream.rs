//! The socket of one connection. It keeps the connection's *slot*, which counts it as open, also after an upgrade to
//! WebSocket.
//!
//! A full port may *evict*, or close, an anonymous connection, but not a *protected* one, whose caller it trusts.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep};
use tokio_util::sync::WaitForCancellationFutureOwned;

use super::connections::MemoryCharge;
use super::{CallerTrust, ConnectionSlot, PortLimit};

/// The estimated size of the write buffers of a connection whose caller does not read.
const BLOCKED_WRITE_BYTES: usize = 768 << 10;

/// A stream that fails when its caller stays silent, or when the port evicts it.
pub struct GuardedStream {
    stream: Box<dyn raft::Connection>,
    slot: ConnectionSlot,
    first_bytes: Option<AwaitedFirstBytes>,
    evicted: Pin<Box<WaitForCancellationFutureOwned>>,
    /// The memory of the write buffers, charged while an anonymous caller does not read. The node then reads no further
    /// requests from it.
    blocked_write_charge: Option<MemoryCharge>,
    reader_waker: Option<Waker>,
}

/// The first bytes, which must arrive in time.
struct AwaitedFirstBytes {
    missing_bytes: usize,
    deadline: Pin<Box<Sleep>>,
    earned_trust: CallerTrust,
}

impl GuardedStream {
    /// Expects one byte before `deadline`.
    pub fn new(stream: Box<dyn raft::Connection>, slot: ConnectionSlot, deadline: Instant) -> GuardedStream {
        GuardedStream::expecting_first_bytes(stream, slot, deadline, 1, CallerTrust::Anonymous)
    }

    /// Expects `bytes` before `deadline`, and then gives the connection the trust `earned_trust`.
    pub(super) fn expecting_first_bytes(
        stream: Box<dyn raft::Connection>,
        slot: ConnectionSlot,
        deadline: Instant,
        bytes: usize,
        earned_trust: CallerTrust,
    ) -> GuardedStream {
        GuardedStream {
            stream,
            first_bytes: Some(AwaitedFirstBytes {
                missing_bytes: bytes,
                deadline: Box::pin(tokio::time::sleep_until(deadline)),
                earned_trust,
            }),
            evicted: Box::pin(slot.connection.evicted.clone().cancelled_owned()),
            slot,
            blocked_write_charge: None,
            reader_waker: None,
        }
    }

    fn note_read(&mut self, bytes: usize) {
        let Some(first_bytes) = &mut self.first_bytes else { return };
        first_bytes.missing_bytes = first_bytes.missing_bytes.saturating_sub(bytes);
        if first_bytes.missing_bytes == 0 {
            self.slot.connection.try_protect_from_eviction(first_bytes.earned_trust);
            self.first_bytes = None;
        }
    }

    fn note_write(&mut self, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        let connection = &self.slot.connection;
        if written.is_ready() {
            self.blocked_write_charge = None;
            if let Some(reader) = self.reader_waker.take() {
                reader.wake();
            }
        } else if self.blocked_write_charge.is_none() && !connection.is_protected_from_eviction() {
            self.blocked_write_charge = Some(connection.charge_memory(BLOCKED_WRITE_BYTES));
        }
        written
    }

    /// Resolves when a read should wait no longer.
    fn poll_failure(&mut self, cx: &mut Context<'_>) -> Poll<io::Error> {
        if self.first_bytes.as_mut().is_some_and(|first_bytes| first_bytes.deadline.as_mut().poll(cx).is_ready()) {
            self.first_bytes = None;
            self.slot.connection.port.record_limit_hit(PortLimit::FirstByteTimeout);
            return Poll::Ready(io::ErrorKind::TimedOut.into());
        }
        self.evicted.as_mut().poll(cx).map(|()| io::ErrorKind::ConnectionAborted.into())
    }
}

impl AsyncRead for GuardedStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        if self.blocked_write_charge.is_some() {
            self.reader_waker = Some(cx.waker().clone());
        } else if let Poll::Ready(read) = Pin::new(&mut self.stream).poll_read(cx, buffer) {
            self.note_read(buffer.filled().len() - before);
            return Poll::Ready(read);
        }
        self.poll_failure(cx).map(Err)
    }
}

impl AsyncWrite for GuardedStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.note_write(written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, slices);
        self.note_write(written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::ports::connections::tests::port;

    #[tokio::test]
    async fn an_anonymous_caller_that_does_not_read_is_not_read_from() {
        let port = port(16, 16);
        let (ours, mut theirs) = tokio::io::duplex(4);
        let mut ours = GuardedStream::new(
            Box::new(ours),
            port.acquire_connection_slot().await,
            Instant::now() + port.limits.idle_timeout,
        );
        theirs.write_u8(7).await.expect("written");
        assert!(futures::poll!(pin!(ours.write_all(&[0; 5]))).is_pending());
        assert!(futures::poll!(pin!(ours.read_u8())).is_pending());
        assert_eq!(port.anonymous_budget_used_bytes(), BLOCKED_WRITE_BYTES);

        theirs.read_u32().await.expect("read");
        ours.write_u8(0).await.expect("written");
        assert_eq!((ours.read_u8().await.expect("read"), port.anonymous_budget_used_bytes()), (7, 0));

        ours.slot.connection.evicted.cancel();
        assert_eq!(ours.read_u8().await.expect_err("evicted").kind(), io::ErrorKind::ConnectionAborted);
    }
}
