//! `bosingak-console-demo`: a cluster with data for every screen of the console.

use anyhow::Result;
use clap::Parser;
use proto::v1::{ScheduleRequest, When, when};
use rig::{Midnight, Options, Showcase, World};
use tokio::signal::unix::{SignalKind, signal};

/// Starts a shop at five minutes to midnight, and keeps it running until Ctrl-C.
///
/// Three nodes on a virtual clock hold gifts, sales, triggers and dead letters. A coupon campaign is due at midnight,
/// and its topic has no executor. All processes that it started end with it.
#[derive(Parser)]
#[command(name = "bosingak-console-demo", version)]
struct Args {}

#[tokio::main]
async fn main() -> Result<()> {
    Args::parse();
    let mut terminate = signal(SignalKind::terminate())?;
    // Dropping the world stops every process that it has started.
    tokio::select! {
        failed = run() => failed,
        _ = tokio::signal::ctrl_c() => Ok(()),
        _ = terminate.recv() => Ok(()),
    }
}

async fn run() -> Result<()> {
    println!("Starting three nodes on a virtual clock, and filling them with a shop's data.");
    let world = World::start(Options::default()).await?;
    let shop = Showcase::fill(&world).await?;
    let morning = shop.midnight + jiff::SignedDuration::from_hours(9);
    Midnight::reserve(&world, 150, |_| morning).await?;
    let midnight = prost_types::Timestamp { seconds: shop.midnight.as_second(), nanos: 0 };
    let coupon = |number| ScheduleRequest {
        id: format!("new-year-{number:04}"),
        topic: "coupon.issue".into(),
        when: Some(When { when: Some(when::When::At(midnight)) }),
        labels: [("campaign".to_owned(), "new-year".to_owned())].into(),
        ..Default::default()
    };
    for result in world.client().batch_schedule((0..1_000).map(coupon).collect()).await? {
        result?;
    }
    // The worker has run each of its topics before, and the partner's hook works again.
    for topic in ["cart.reminder", "points.expire", "partner.webhook", "report.daily"] {
        let when = Some(When { when: Some(when::When::After(prost_types::Duration::default())) });
        let request =
            ScheduleRequest { id: format!("{topic}-evening"), topic: topic.into(), when, ..Default::default() };
        world.client().send(request).await?;
    }
    world.clock().advance_to(shop.midnight - jiff::SignedDuration::from_secs(299)).await?;
    let (node, provider) = (world.addresses()[0], world.fakes().addr());
    println!("\n  Console:  http://{node}/console/\n  Messages: http://{provider}/inbox\n");
    println!("It is 23:55 in Seoul, and the campaign of midnight has no executor.");
    println!("Under Customers, search for {} or the user jiwoo.", Showcase::PHONE);
    println!("The clock stands still. Move it with: bosingak --address {node} clock advance 10m");
    println!("Running until Ctrl-C.");
    std::future::pending().await
}
