//! Reads the standard error and standard output of a command.

use std::io;
use std::process::Stdio;
use std::time::Duration;

use futures::FutureExt;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::process::{ChildStderr, ChildStdout, Command};
use tokio::sync::Notify;

use crate::outcome::OUTPUT_BYTES_MAX;

/// How much of the end of standard error is kept for the error text.
const STDERR_TAIL_BYTES: usize = 2_048;
/// The usual capacity of a pipe, so that one read empties it.
const CHUNK_BYTES: usize = 65_536;
/// How long the pipe is still read after the command has ended. A filter such as `tee` may have the last lines.
const READ_AFTER_EXIT: Duration = Duration::from_millis(200);

/// Copies standard error to that of the executor, and returns its end.
pub(super) async fn relay_stderr_keeping_tail(pipe: ChildStderr, command_ended: impl Future) -> Vec<u8> {
    let keep_tail = |captured: &mut Vec<u8>| drop(captured.drain(..captured.len().saturating_sub(STDERR_TAIL_BYTES)));
    copy_and_capture(pipe, write_to_stderr, command_ended, keep_tail).await
}

/// Ignores errors: a command must not fail because the executor's standard error is closed.
async fn write_to_stderr(bytes: Vec<u8>) {
    #[cfg(feature = "log-queue")]
    if logging::has_queue() {
        // The queue limits the number of writes, so their size limits its memory.
        for piece in bytes.chunks(4_096) {
            let _ = io::Write::write_all(&mut logging::Stderr, piece);
        }
        return;
    }
    let mut stderr = tokio::io::stderr();
    let _ = stderr.write_all(&bytes).await;
    let _ = stderr.flush().await;
}

/// Returns standard output. If it is too large, this notifies `too_large`, and keeps one byte more than the limit.
pub(super) async fn collect_stdout(
    pipe: Option<ChildStdout>,
    command_ended: impl Future,
    too_large: &Notify,
) -> Option<Vec<u8>> {
    let shorten = |captured: &mut Vec<u8>| {
        if captured.len() > OUTPUT_BYTES_MAX {
            captured.truncate(OUTPUT_BYTES_MAX + 1);
            too_large.notify_one();
        }
    };
    Some(copy_and_capture(pipe?, |_| async {}, command_ended, shorten).await)
}

/// Copies a pipe to `output` until it closes, or until shortly after `command_ended`. Also collects the bytes and
/// returns them; `shorten` trims that buffer after each read.
async fn copy_and_capture<Written: Future<Output = ()>>(
    mut pipe: impl AsyncRead + TryInto<Stdio, Error = io::Error> + Unpin,
    output: impl Fn(Vec<u8>) -> Written,
    command_ended: impl Future,
    shorten: impl Fn(&mut Vec<u8>),
) -> Vec<u8> {
    let grace = async {
        command_ended.await;
        tokio::time::sleep(READ_AFTER_EXIT).await;
    };
    tokio::pin!(grace);
    let mut chunk = Vec::with_capacity(CHUNK_BYTES);
    let mut captured = Vec::new();
    let mut is_open = true;
    let mut is_grace_over = false;
    while is_open && !is_grace_over {
        chunk.clear();
        let read = tokio::select! {
            biased;
            () = &mut grace => {
                is_grace_over = true;
                // If the executor's standard error is slow, the command's last lines are still in the pipe.
                pipe.read_buf(&mut chunk).now_or_never()
            }
            read = pipe.read_buf(&mut chunk) => Some(read),
        };
        is_open = !matches!(read, Some(Ok(0) | Err(_)));
        if !chunk.is_empty() {
            captured.extend_from_slice(&chunk);
            shorten(&mut captured);
            output(chunk.clone()).await;
        }
    }
    if is_open && let Err(error) = pipe.try_into().and_then(spawn_background_reader) {
        tracing::warn!(%error, "could not keep a pipe open for the background programs of a command");
    }
    captured
}

/// Passes the pipe to a process that copies it until the last background program has closed it. Without a reader, such
/// a program would die of SIGPIPE. A task is not enough, because the program may outlive the executor.
fn spawn_background_reader(input: Stdio) -> io::Result<()> {
    Command::new("sh")
        // The second `cat` takes over when the executor's standard error no longer has a reader.
        .args(["-c", "cat >&2 || exec cat 2>/dev/null"])
        .stdin(input)
        .stdout(Stdio::null())
        // Ctrl-C at the executor's terminal must not reach it.
        .process_group(0)
        .spawn()
        // Tokio reaps the process after its handle is dropped.
        .map(drop)
}
