//! Keeps scrapes from adding to an overload, and from failing because of one.
//!
//! Prometheus abandons a slow scrape, starts the next, and counts the node as down. So a port renders one page at a
//! time and rests after a slow one. A scrape that would wait too long gets the latest page.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use node::concurrent::spawn;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until, timeout};

/// How long a scrape waits for a new page if it could have an older one.
const WAIT_MAX: Duration = Duration::from_secs(2);
/// A page that took longer than [`WAIT_MAX`] is followed by a pause of this length.
const REST: Duration = Duration::from_secs(15);
/// An older page is not served, so that a node that hangs does count as down.
const PAGE_AGE_MAX: Duration = Duration::from_secs(60);

/// Clones share the state.
#[derive(Clone, Default)]
pub(crate) struct ScrapePacer {
    /// Locked while a page is being rendered.
    rest_until: Arc<tokio::sync::Mutex<Option<Instant>>>,
    latest: Arc<Mutex<Option<RenderedPage>>>,
}

#[derive(Clone)]
struct RenderedPage {
    text: String,
    finished_at: Instant,
}

impl ScrapePacer {
    /// Returns the result of `render`, or a recent page if that takes too long. Returns `None` if `render` panics, or
    /// if the process stops.
    pub async fn page(&self, render: impl Future<Output = String> + Send + 'static) -> Option<String> {
        let mut new_page = pin!(self.render_in_turn(render));
        if let Ok(text) = timeout(WAIT_MAX, &mut new_page).await {
            return text;
        }
        let latest = self.latest.lock().clone();
        match latest {
            Some(page) if page.finished_at.elapsed() <= PAGE_AGE_MAX => Some(page.text),
            _ => new_page.await,
        }
    }

    async fn render_in_turn(&self, render: impl Future<Output = String> + Send + 'static) -> Option<String> {
        let mut rest_until = self.rest_until.clone().lock_owned().await;
        if let Some(end) = *rest_until {
            sleep_until(end).await;
        }
        let latest = self.latest.clone();
        // The task outlives an abandoned scrape, so that the next one has a page.
        let rendering = spawn(async move {
            let started_at = Instant::now();
            let text = render.await;
            let finished_at = Instant::now();
            *rest_until = (finished_at - started_at > WAIT_MAX).then_some(finished_at + REST);
            *latest.lock() = Some(RenderedPage { text: text.clone(), finished_at });
            text
        });
        rendering.await.ok()
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{advance, sleep};

    use super::*;

    async fn render(text: &str, seconds: u64) -> String {
        sleep(Duration::from_secs(seconds)).await;
        text.to_owned()
    }

    #[tokio::test(start_paused = true)]
    async fn scrapes_get_the_latest_page_while_a_slow_one_renders_and_rests() {
        let pacer = ScrapePacer::default();
        assert_eq!(pacer.page(render("first", 1)).await.unwrap(), "first");
        assert_eq!(pacer.page(render("second", 1)).await.unwrap(), "second");
        assert_eq!(pacer.page(render("slow", 5)).await.unwrap(), "second");
        assert_eq!(pacer.page(render("during the slow one", 0)).await.unwrap(), "second");
        assert_eq!(pacer.page(render("during the rest", 0)).await.unwrap(), "slow");
        advance(REST).await;
        assert_eq!(pacer.page(render("rested", 0)).await.unwrap(), "rested");
    }

    #[tokio::test(start_paused = true)]
    async fn a_panic_fails_only_its_own_scrape() {
        let pacer = ScrapePacer::default();
        assert_eq!(pacer.page(async { panic!("a defect") }).await, None);
        assert_eq!(pacer.page(render("next", 0)).await.unwrap(), "next");
    }

    #[tokio::test(start_paused = true)]
    async fn an_old_page_is_not_served() {
        let pacer = ScrapePacer::default();
        pacer.page(render("old", 0)).await;
        advance(PAGE_AGE_MAX).await;
        assert_eq!(pacer.page(render("slow", 5)).await.unwrap(), "slow");
    }
}
