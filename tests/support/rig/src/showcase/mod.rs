//! A shop at five minutes to midnight, with something to see on every screen of the console.

mod commerce;
mod work;

use anyhow::Result;
use jiff::{SignedDuration, Timestamp};
use tokio::task::JoinSet;

use crate::world::World;

/// The data of the shop, and the worker of its own topics. Dropping it stops the worker.
pub struct Showcase {
    /// The coming midnight in Korea.
    pub midnight: Timestamp,
    /// The code of the gift `coffee-jiwoo`, which was accepted and is not used yet.
    pub code: String,
    _worker: JoinSet<()>,
}

impl Showcase {
    /// The phone number that has received two gifts.
    pub const PHONE: &str = "010-3333-4444";

    /// Fills a world, and advances its virtual clock to 23:55 of tomorrow.
    pub async fn fill(world: &World) -> Result<Showcase> {
        let today = world.clock().now().await?.in_tz("Asia/Seoul")?.start_of_day()?.timestamp();
        let midnight = today + SignedDuration::from_hours(48);
        let mut worker = JoinSet::new();
        worker.spawn(work::run_worker(world.client().clone()));
        world.clock().advance_to(midnight - SignedDuration::from_hours(2)).await?;
        commerce::reserve_gifts(world, midnight).await?;
        commerce::sell(world, midnight).await?;
        work::schedule(world.client(), midnight).await?;
        world.clock().advance_to(midnight - SignedDuration::from_mins(30)).await?;
        let code = commerce::receive_gifts(world).await?;
        world.clock().advance_to(midnight - SignedDuration::from_mins(5)).await?;
        Ok(Showcase { midnight, code, _worker: worker })
    }
}

/// Returns the time that lies `minutes` after `midnight`.
fn at(midnight: Timestamp, minutes: i64) -> Option<prost_types::Timestamp> {
    Some(prost_types::Timestamp { seconds: midnight.as_second() + minutes * 60, nanos: 0 })
}
