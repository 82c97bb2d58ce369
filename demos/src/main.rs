//! `bosingak-demo`: a short story for each built-in business, and a shop for the console.
//!
//! Each story checks its own result, and fails if a check does. The modules, in reading order:
//!
//! - `sales`: coupons, a flash sale, a gift card and a concert.
//! - `gift`: a burst at midnight, and eight gifts from reservation to the ledger.
//! - `console`: sample data for every screen of the console.
//! - `keep`: the addresses and variables that `--keep` prints.

mod console;
mod gift;
mod keep;
mod sales;

use std::io::IsTerminal;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use clap::{Parser, Subcommand};
use rig::{Options, World};
use tokio::signal::unix::{SignalKind, signal};

/// The time limit of a call with its retries. A demo often shares its machine with a compiler.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Shows one of Bosingak's built-in businesses.
///
/// Starts three nodes on a virtual clock, two executors and fake providers. Each story kills all nodes halfway through,
/// and checks its result at the end.
///
/// Exits with 1 if a check fails. All processes that it started end with it.
#[derive(Parser)]
#[command(name = "bosingak-demo", version)]
struct Args {
    #[command(subcommand)]
    demo: Demo,
    /// Keep everything running until Ctrl-C, and print the variables for the guide's example on standard error.
    #[arg(long, global = true)]
    keep: bool,
}

#[derive(Clone, Copy, Subcommand)]
enum Demo {
    /// Send 2,000 gifts at one midnight in real time, then follow eight from payment to redemption or refund.
    Gift {
        /// Print one JSON document instead of text, and leave out the 2,000 gifts.
        #[arg(long)]
        json: bool,
    },
    /// Issue 500 coupons to the first of 1,500 users.
    Coupon,
    /// Sell 100 units by card, and sell the unpaid ones again.
    FlashSale,
    /// Spend a gift card at several tills, and refund the rest.
    GiftCard,
    /// Sell 50 seats to a waiting line of 2,000 users.
    Concert,
    /// Start a shop at five minutes to midnight for the web console. Implies --keep.
    Console,
}

impl Demo {
    fn guide(self) -> &'static str {
        match self {
            Demo::Gift { .. } => "docs/commerce/gift.md#reserve-a-gift",
            Demo::Coupon => "docs/commerce/sales.md#a-coupon-campaign",
            Demo::FlashSale => "docs/commerce/sales.md#a-flash-sale",
            Demo::GiftCard => "docs/commerce/vouchers.md#gift-cards",
            Demo::Concert => "docs/commerce/tickets.md#a-concert",
            Demo::Console => "docs/operations/console.md",
        }
    }
}

#[tokio::main]
async fn main() -> Result<ExitCode> {
    let args = Args::parse();
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    // Dropping the world stops every process that it has started, even halfway through a story.
    tokio::select! {
        result = run(&args) => result.map(|()| ExitCode::SUCCESS),
        _ = interrupt.recv() => Ok(ExitCode::from(130)),
        _ = terminate.recv() => Ok(ExitCode::from(143)),
        // The condition keeps `nohup` working, because it redirects the output.
        result = wait_for_hangup(), if std::io::stdout().is_terminal() => result.map(|()| ExitCode::from(129)),
    }
}

async fn wait_for_hangup() -> Result<()> {
    signal(SignalKind::hangup())?.recv().await;
    Ok(())
}

async fn run(args: &Args) -> Result<()> {
    if matches!(args.demo, Demo::Gift { json: false }) {
        gift::burst::play(CALL_TIMEOUT).await?;
    }
    let mut world = World::start(Options { call_timeout: CALL_TIMEOUT, ..Options::default() }).await?;
    match args.demo {
        Demo::Gift { json } => {
            let mut story = gift::Story::begin(&mut world, !json).await?;
            story.play().await?.report(json)?;
            if args.keep {
                eprintln!("\nA gift for you to open: {}", story.send_extra_gift().await?);
            }
        }
        Demo::Coupon => sales::coupon::play(&mut world).await?,
        Demo::FlashSale => sales::flash_sale::play(&mut world).await?,
        Demo::GiftCard => sales::gift_card::play(&mut world).await?,
        Demo::Concert => {
            sales::concert::play(&mut world).await?;
            if args.keep {
                eprintln!("\nBuy tickets in your browser: http://{}/try", world.addresses()[0]);
            }
        }
        Demo::Console => console::fill(&world).await?,
    }

    if args.keep || matches!(args.demo, Demo::Console) {
        keep::print_instructions(&world, args.demo.guide()).await?;
        std::future::pending::<()>().await;
    }
    world.end().await
}
