//! A bounded queue in front of standard error. One thread empties it, and new lines are dropped while it is full.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::{self, Write};
use std::panic::PanicHookInfo;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use std::{fmt, thread};

use tracing_appender::non_blocking::{NonBlocking, NonBlockingBuilder};

/// The capacity of the queue, which allocates 32 bytes for each line in advance.
const LINES_MAX: usize = 20_000;
/// The longest wait at a normal exit, in which a slow reader can catch up.
const EXIT_FLUSH_MS: u32 = 5_000;
/// The longest wait at a forced exit. It is short, because a node that has a fatal error keeps running meanwhile.
const FORCED_EXIT_FLUSH_MS: u32 = 500;
/// A panic may abort the process, so it flushes too. It waits only briefly, because most panics are caught.
const PANIC_FLUSH_MS: u32 = 100;

static QUEUE: OnceLock<NonBlocking> = OnceLock::new();
/// The lines that were passed to the queue and have not been written: those that wait, and all dropped ones.
static UNWRITTEN_LINES: AtomicUsize = AtomicUsize::new(0);

/// Standard error, through the queue if that has been started. Each write counts as one line.
#[derive(Debug)]
pub struct Stderr;

impl Write for Stderr {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let Some(queue) = QUEUE.get() else { return io::stderr().write(line) };
        UNWRITTEN_LINES.fetch_add(1, Ordering::Relaxed);
        queue.clone().write(line)
    }

    /// Writes the text in one piece, so that no other line can split it.
    fn write_fmt(&mut self, text: fmt::Arguments<'_>) -> io::Result<()> {
        self.write_all(text.to_string().as_bytes())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Flushes the queue when `main` returns or panics.
#[derive(Debug)]
#[must_use]
pub struct FlushOnDrop;

impl Drop for FlushOnDrop {
    fn drop(&mut self) {
        flush_within(EXIT_FLUSH_MS);
    }
}

/// Sends all further writes to [`Stderr`], and the messages of panics, through the queue.
pub fn start_queue() -> FlushOnDrop {
    QUEUE.get_or_init(|| {
        let (queue, guard) =
            NonBlockingBuilder::default().buffered_lines_limit(LINES_MAX).finish(QueueOutput::default());
        // If the queue is full, the guard's destructor prints to standard output, which may be blocked too.
        std::mem::forget(guard);
        queue
    });
    std::panic::set_hook(Box::new(print_panic));
    FlushOnDrop
}

/// Returns whether this process has started the queue.
pub fn has_queue() -> bool {
    QUEUE.get().is_some()
}

/// Returns the number of lines that were dropped because the queue was full.
pub fn dropped_lines() -> usize {
    QUEUE.get().map_or(0, |queue| queue.error_counter().dropped_lines())
}

/// Waits briefly until the queue is empty.
pub fn flush() {
    flush_within(FORCED_EXIT_FLUSH_MS);
}

/// Counts sleeps instead of reading the clock, so that a stall of the machine does not use up the time.
fn flush_within(limit_ms: u32) {
    for _ in 0..limit_ms {
        if dropped_lines() == UNWRITTEN_LINES.load(Ordering::Relaxed) {
            return;
        }
        thread::sleep(Duration::from_millis(1));
    }
}

fn print_panic(panic: &PanicHookInfo<'_>) {
    let _ = writeln!(Stderr, "thread '{}' {panic}", thread::current().name().unwrap_or("<unnamed>"));
    let backtrace = Backtrace::capture();
    if backtrace.status() == BacktraceStatus::Captured {
        let _ = write!(Stderr, "stack backtrace:\n{backtrace}");
    }
    flush_within(PANIC_FLUSH_MS);
}

/// The writer of the queue's thread.
#[derive(Default)]
struct QueueOutput {
    reported_drops: usize,
}

impl Write for QueueOutput {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        // A failed write to standard error cannot be reported anywhere.
        let _ = io::stderr().write_all(line);
        UNWRITTEN_LINES.fetch_sub(1, Ordering::Relaxed);
        Ok(line.len())
    }

    /// Reports a gap. The thread calls this whenever it has emptied the queue, so the report finds room there.
    fn flush(&mut self) -> io::Result<()> {
        let lines = dropped_lines() - self.reported_drops;
        if lines > 0 {
            self.reported_drops += lines;
            tracing::warn!(lines, "log lines were dropped, because standard error was not read in time");
        }
        Ok(())
    }
}
