//! The final state of the sold-out concert: the seat map, the waiting line and the ledger.

use anyhow::{Result, ensure};
use checkers::sales::Seen;
use client::amount::format_with_commas;
use rig::World;

use crate::story::{self, ROWS, SALE, SEATS_PER_ROW};

/// Prints the final state, and fails unless it is consistent.
pub async fn print(world: &World, seen: &Seen) -> Result<()> {
    let (end, books) = (world.sound_sale(SALE, seen).await?, world.books().await?);
    let full_hall = || async {
        let seats = story::plan(world).await?.seats;
        ensure!(seats == "s".repeat((ROWS * SEATS_PER_ROW) as usize), "it is {seats}");
        Ok(seats)
    };
    let seats = harness::wait::until("sold-out seat map", std::time::Duration::from_secs(30), full_hall).await?;
    println!("\nSeat map (. free, h held, s sold)");
    for (row, seats) in (1..).zip(seats.as_bytes().chunks(SEATS_PER_ROW as usize)) {
        println!("  A-{row}  {}", String::from_utf8_lossy(seats));
    }
    let line = end.sale.line.unwrap_or_default();
    println!(
        "Waiting line\n  {} users were admitted and placed {} orders; {} were still waiting",
        line.entered,
        end.orders.len(),
        line.waiting
    );
    let [ours, theirs] = [books.ours.total.unwrap_or_default().delivered_won, books.theirs.0 - books.theirs.1]
        .map(|won| format_with_commas(won.unsigned_abs()));
    println!("Ledger\n  {ours} won for tickets in the ledger, {theirs} won at the provider");
    ensure!(books.differences().is_empty() && ours == theirs, "the ledgers differ: {:?}", books.differences());
    println!("\nGOOD: every seat has one owner, and no money was kept without a ticket.");
    Ok(())
}
