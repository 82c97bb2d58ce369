//! `bosingak-concert-demo`: a ticket sale from the waiting line to the books, on a virtual clock.

mod ending;
mod story;

use anyhow::{Result, bail};
use clap::Parser;
use tokio::signal::unix::{SignalKind, signal};

use story::Story;

/// Starts three nodes on a virtual clock, executors and a stand-in for the payment provider. 2,000 users line up for 50 seats, the nodes
/// are killed at the opening, some users let their seat go, some cards are declined, and the provider is down for five minutes.
///
/// Exits with 1 when a promise is broken. Everything that was started ends with it.
#[derive(Parser)]
#[command(name = "bosingak-concert-demo", version)]
struct Args {
    /// Leave everything running until Ctrl-C, and say where it is.
    #[arg(long)]
    keep: bool,
}

#[tokio::main]
async fn main() -> Result<()> {
    let args = Args::parse();
    let mut terminate = signal(SignalKind::terminate())?;
    // Whatever a story has started ends when it is dropped.
    tokio::select! {
        told = tell(&args) => told,
        _ = tokio::signal::ctrl_c() => bail!("interrupted"),
        _ = terminate.recv() => bail!("terminated"),
    }
}

async fn tell(args: &Args) -> Result<()> {
    let mut story = Story::begin().await?;
    story.tell().await?;
    ending::tell(&story.world, &story.seen).await?;
    if args.keep {
        let (node, provider) = (story.world.addresses()[0], story.world.fakes().addr());
        println!("\nIt runs until Ctrl-C. Time stands still until `bosingak clock advance` moves it.");
        println!("  export BOSINGAK_ADDRESS={node} PROVIDER=http://{provider}\n  http://{node}/try");
        std::future::pending::<()>().await;
    }
    story.world.end().await
}
