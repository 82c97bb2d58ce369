//! The console demo: a cluster with data for every screen.

use anyhow::Result;
use proto::v1::{ScheduleRequest, When, when};
use rig::{Midnight, Showcase, World};

/// Stores gifts, sales, triggers and dead letters, and advances to five minutes before midnight. A coupon campaign is
/// due at midnight, and its topic has no executor.
pub async fn fill(world: &World) -> Result<()> {
    println!("Filling three nodes on a virtual clock with a shop's data.");
    let shop = Showcase::fill(world).await?;
    let morning = shop.midnight + jiff::SignedDuration::from_hours(9);
    Midnight::reserve(world, 150, |_| morning).await?;
    let midnight = prost_types::Timestamp { seconds: shop.midnight.as_second(), nanos: 0 };
    let coupon = |number| ScheduleRequest {
        id: format!("new-year-{number:04}"),
        topic: "coupon.issue".into(),
        when: Some(When { when: Some(when::When::At(midnight)) }),
        labels: [("campaign".to_owned(), "new-year".to_owned())].into(),
        ..Default::default()
    };
    world.client().batch_schedule((0..1_000).map(coupon).collect()).await?;
    // The worker has run each of its topics before, and the partner's hook works again.
    for topic in ["cart.reminder", "points.expire", "partner.webhook", "report.daily"] {
        let when = Some(When { when: Some(when::When::After(prost_types::Duration::default())) });
        let request =
            ScheduleRequest { id: format!("{topic}-evening"), topic: topic.into(), when, ..Default::default() };
        world.client().send(request).await?;
    }
    world.clock().advance_to(shop.midnight - jiff::SignedDuration::from_secs(299)).await?;
    println!("It is 23:55 in Seoul, and the campaign of midnight has no executor.");
    println!("Under Customers, search for {} or the user jiwoo.", Showcase::PHONE);
    Ok(())
}
