//! Limits the processor time of background scans.
//!
//! A node often becomes the leader of many partitions at once, because another node is overloaded. If it scanned them
//! all at full speed, it would answer probes late, become unfit, and hand the partitions to the next node.

use std::sync::Arc;
use std::time::Instant;

use tokio::sync::Mutex;

/// The pause after a read, as a multiple of that read's duration.
const PAUSE_FACTOR: u32 = 3;

/// The scans that share this value use at most a quarter of one thread together.
#[derive(Clone, Default)]
pub(crate) struct ScanPace(Arc<Mutex<()>>);

impl ScanPace {
    /// Waits for this scan's turn, reads one page, and pauses.
    pub(crate) async fn read_page<T>(&self, read: impl FnOnce() -> T) -> T {
        let _turn = self.0.lock().await;
        let started_at = Instant::now();
        let page = read();
        tokio::time::sleep(started_at.elapsed() * PAUSE_FACTOR).await;
        page
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn no_scan_reads_during_the_pause_of_another_unless_that_one_is_cancelled() {
        let pace = ScanPace::default();
        let mut first = Box::pin(pace.read_page(|| std::hint::black_box(vec![1_u8; 100_000])));
        assert!(first.as_mut().now_or_never().is_none());
        let mut has_read = false;
        assert!(pace.clone().read_page(|| has_read = true).now_or_never().is_none());
        assert!(!has_read);
        drop(first);
        assert_eq!(pace.read_page(|| 2).await, 2);
    }
}
