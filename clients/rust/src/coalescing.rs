//! A TCP stream that coalesces writes.
//!
//! Tokio runs a woken task right after the task that woke it. If 25 calls complete together, each one wakes the HTTP/2
//! connection task, which writes that single response. The result is 25 system calls and packets, and the peer replies
//! in the same pattern. [`CoalescingStream`] instead buffers writes until all ready tasks have run, and then sends them
//! in one system call. There is no timer: if no other task is ready, the bytes are sent at once.
//!
//! A flush does not mean that the kernel has the bytes. HTTP/2 does not need that. A shutdown waits for the buffer, and
//! a dropped connection keeps sending it for a second.

use std::io;
use std::net::SocketAddr;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::Notify;
use tonic::transport::server::{Connected, TcpConnectInfo};

/// The maximum number of buffered bytes. Further writes wait.
const BUFFERED_BYTES_MAX: usize = 256 << 10;
/// The largest buffer that an idle connection keeps.
const IDLE_BUFFER_BYTES_MAX: usize = 16 << 10;
/// How long buffered bytes may take to be sent after the stream is dropped or shut down.
const LINGER: Duration = Duration::from_secs(1);

/// A TCP stream that coalesces the writes of tasks that are ready at the same time.
///
/// A flush returns before the bytes reach the kernel, but a shutdown waits for them. A write error is returned by the
/// next write, flush or shutdown. If the stream is dropped without a shutdown, it keeps sending its buffer for up to a
/// second.
#[derive(Debug)]
pub struct CoalescingStream {
    read: OwnedReadHalf,
    outbox: Arc<Outbox>,
    local: Option<SocketAddr>,
    remote: Option<SocketAddr>,
}

/// The buffer between the stream and its sending task.
#[derive(Debug, Default)]
struct Outbox {
    /// The wrapper keeps the public stream unwind safe.
    state: AssertUnwindSafe<Mutex<OutboxState>>,
    wake_sending_task: Notify,
}

#[derive(Debug, Default)]
struct OutboxState {
    buffered: Vec<u8>,
    /// The task that waits for buffer space, the shutdown or an error. Only one task owns a connection.
    writer_waker: Option<Waker>,
    closing: bool,
    /// The result of the sending task, once it has ended.
    send_result: Option<Result<(), io::ErrorKind>>,
}

impl Outbox {
    fn close(&self) {
        self.state.lock().closing = true;
        self.wake_sending_task.notify_one();
    }

    fn finish_sending(&self, outcome: Result<(), io::ErrorKind>) {
        let writer_waker = {
            let mut state = self.state.lock();
            state.send_result = Some(outcome);
            state.buffered = Vec::new();
            state.writer_waker.take()
        };
        if let Some(writer_waker) = writer_waker {
            writer_waker.wake();
        }
    }

    /// Swaps the buffered bytes for an empty buffer. Returns `None` if the stream is closing and nothing is left.
    fn take_buffered(&self, empty: Vec<u8>) -> Option<Vec<u8>> {
        let (bytes, writer_waker) = {
            let mut state = self.state.lock();
            if state.buffered.is_empty() && state.closing {
                return None;
            }
            (std::mem::replace(&mut state.buffered, empty), state.writer_waker.take())
        };
        if let Some(writer_waker) = writer_waker {
            writer_waker.wake();
        }
        Some(bytes)
    }
}

impl CoalescingStream {
    /// Wraps a connection and spawns its sending task. Must be called within a tokio runtime.
    pub fn new(stream: TcpStream) -> CoalescingStream {
        let local = stream.local_addr().ok();
        let remote = stream.peer_addr().ok();
        let (read, write) = stream.into_split();
        let outbox = Arc::<Outbox>::default();
        tokio::spawn(send_until_closed(outbox.clone(), write));
        CoalescingStream { read, outbox, local, remote }
    }

    /// Buffers as many of the bytes as fit.
    fn buffer_slices(&self, cx: &Context<'_>, slices: &mut dyn Iterator<Item = &[u8]>) -> Poll<io::Result<usize>> {
        let mut state = self.outbox.state.lock();
        match state.send_result {
            Some(Err(kind)) => return Poll::Ready(Err(kind.into())),
            Some(Ok(())) => return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into())),
            None => {}
        }
        let free_bytes = BUFFERED_BYTES_MAX - state.buffered.len();
        if free_bytes == 0 {
            state.writer_waker = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let was_empty = state.buffered.is_empty();
        let mut added = 0;
        for slice in slices {
            let part = &slice[..slice.len().min(free_bytes - added)];
            state.buffered.extend_from_slice(part);
            added += part.len();
        }
        drop(state);
        if was_empty && added > 0 {
            self.outbox.wake_sending_task.notify_one();
        }
        Poll::Ready(Ok(added))
    }
}

impl Drop for CoalescingStream {
    fn drop(&mut self) {
        self.outbox.close();
    }
}

/// Sends buffered bytes until the connection is closed or breaks.
async fn send_until_closed(outbox: Arc<Outbox>, mut write: OwnedWriteHalf) {
    let outcome = async {
        let mut chunk = Vec::new();
        loop {
            if chunk.capacity() > IDLE_BUFFER_BYTES_MAX {
                chunk = Vec::new();
            }
            outbox.wake_sending_task.notified().await;
            loop {
                // Let the other ready tasks run first, since they may write more.
                tokio::task::yield_now().await;
                chunk.clear();
                match outbox.take_buffered(chunk) {
                    None => return write.shutdown().await,
                    Some(bytes) => chunk = bytes,
                }
                if chunk.is_empty() {
                    break;
                }
                tokio::select! {
                    sent = write.write_all(&chunk) => sent?,
                    () = wait_after_close(&outbox, LINGER) => return Err(io::ErrorKind::TimedOut.into()),
                }
            }
        }
    };
    let outcome = outcome.await;
    outbox.finish_sending(outcome.map_err(|error: io::Error| error.kind()));
}

/// Waits until the stream begins to close, and then for `delay`.
async fn wait_after_close(outbox: &Outbox, delay: Duration) {
    // Consuming notifications here is safe: `send_until_closed` checks the outbox again before it waits for one.
    while !outbox.state.lock().closing {
        outbox.wake_sending_task.notified().await;
    }
    tokio::time::sleep(delay).await;
}

impl AsyncRead for CoalescingStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.read).poll_read(cx, buffer)
    }
}

impl AsyncWrite for CoalescingStream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.buffer_slices(cx, &mut std::iter::once(bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.buffer_slices(cx, &mut slices.iter().map(|slice| &**slice))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        let send_result = self.outbox.state.lock().send_result;
        match send_result {
            Some(Err(kind)) => Poll::Ready(Err(kind.into())),
            _ => Poll::Ready(Ok(())),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        {
            let mut state = self.outbox.state.lock();
            if let Some(outcome) = state.send_result {
                return Poll::Ready(outcome.map_err(io::Error::from));
            }
            state.writer_waker = Some(cx.waker().clone());
        }
        self.outbox.close();
        Poll::Pending
    }
}

impl Connected for CoalescingStream {
    type ConnectInfo = TcpConnectInfo;

    fn connect_info(&self) -> TcpConnectInfo {
        TcpConnectInfo { local_addr: self.local, remote_addr: self.remote }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;
    use tokio::net::TcpListener;

    use super::*;

    async fn pair() -> (CoalescingStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let ours = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (theirs, _) = listener.accept().await.unwrap();
        (CoalescingStream::new(ours), theirs)
    }

    /// Fails if `send_until_closed` does not yield before it takes the buffer.
    #[test]
    fn writes_of_tasks_that_are_ready_together_arrive_together() {
        // Keep the worker from polling for I/O in the middle of the test, as it otherwise does at intervals.
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).event_interval(1 << 20).enable_all().build();
        runtime.unwrap().block_on(written_together());
    }

    async fn written_together() {
        let (ours, mut theirs) = pair().await;
        // Spawn from the worker, as a server does. Tasks spawned from outside would wait in another queue.
        let writers = tokio::spawn(async move {
            let ours = Arc::new(tokio::sync::Mutex::new(ours));
            for byte in 0..25 {
                let ours = ours.clone();
                tokio::spawn(async move { ours.lock().await.write_all(&[byte]).await });
            }
            ours
        });
        let mut got = [0; 64];
        let count = theirs.read(&mut got).await.unwrap();
        // The tasks may run in any order.
        got[..count].sort_unstable();
        assert_eq!(&got[..count], (0..25).collect::<Vec<u8>>());
        drop(writers.await.unwrap());
    }

    /// Fails if `take` loses bytes or does not wake the writer, or if a shutdown does not wait for the buffer.
    #[tokio::test]
    async fn everything_arrives_in_order_also_when_the_reader_is_slow() {
        let (mut ours, mut theirs) = pair().await;
        let sent: Vec<u8> = (0..4_000_003u32).map(|n| (n.wrapping_mul(2_654_435_761) >> 24) as u8).collect();
        let copy = sent.clone();
        let writer = tokio::spawn(async move {
            for part in copy.chunks(77_777) {
                ours.write_all(part).await.unwrap();
            }
            ours.shutdown().await.unwrap();
            ours
        });
        let mut got = Vec::new();
        theirs.read_to_end(&mut got).await.unwrap();
        assert!(got == sent, "{} of {} bytes, or other ones", got.len(), sent.len());
        drop(writer.await.unwrap());
    }

    /// Fails if `buffer_slices` exceeds the buffer limit.
    #[tokio::test]
    async fn a_writer_waits_for_a_stalled_reader() {
        let (mut ours, theirs) = pair().await;
        let chunk = vec![0; 64 << 10];
        let mut taken = 0;
        // The kernel's buffers accept some bytes. After that, every write must stay pending.
        let mut stuck = 0;
        while stuck < 100 {
            let polled = futures::poll!(std::pin::pin!(ours.write(&chunk)));
            match polled {
                Poll::Ready(count) => {
                    taken += count.unwrap();
                    stuck = 0;
                }
                Poll::Pending => stuck += 1,
            }
            assert!(taken < 1 << 30, "nobody reads and everything is taken");
            tokio::task::yield_now().await;
        }
        assert!(ours.outbox.state.lock().buffered.len() <= BUFFERED_BYTES_MAX);
        drop(theirs);
    }

    /// Fails if `finish_sending` does not record the error.
    #[tokio::test]
    async fn a_broken_connection_is_reported_to_the_writer() {
        let (mut ours, theirs) = pair().await;
        // Closing a socket with unread bytes resets the connection.
        ours.write_all(b"unread").await.unwrap();
        while theirs.readable().await.is_err() {}
        drop(theirs);
        let error = loop {
            if let Err(error) = ours.write_all(&[0; 1024]).await {
                break error;
            }
            tokio::task::yield_now().await;
        };
        assert!(matches!(error.kind(), io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset), "{error}");
        assert!(ours.flush().await.is_err() && ours.shutdown().await.is_err());
    }

    #[tokio::test]
    async fn bytes_written_before_a_drop_arrive() {
        let (mut ours, mut theirs) = pair().await;
        ours.write_all(b"last words").await.unwrap();
        drop(ours);
        let mut got = Vec::new();
        theirs.read_to_end(&mut got).await.unwrap();
        assert_eq!(got, b"last words");
    }
}
