//! Lends credit to busy streams, so that the work of one partition can use all handlers.
//!
//! Every stream keeps an equal part of the executor's credit, its *base credit*, so a quiet partition delivers at once.
//! A stream that has used its base credit borrows more while the handlers need work. The busy streams borrow in
//! rotation, and their ended work repays the loans.
//!
//! For example, with `max_in_flight` 256 and 16 partitions, the base credit is 16. Without loans, a single busy
//! partition could use only 16 of 64 handlers.

use std::time::Duration;

use super::Engine;
use super::streams::HELLO_LEASES_MAX;

/// Loans stop when the executor holds or expects this many deliveries for each handler.
const DELIVERIES_PER_HANDLER: usize = 2;

impl Engine {
    /// Lends at most `budget` credit in total to the streams that have none left.
    pub(super) fn lend_credit(&mut self, now: Duration, budget: usize) {
        let unused_loan_credits =
            self.partitions.values().map(|partition| partition.credit_window.unused_loan_credit() as usize);
        let held_or_expected = self.deliveries_needing_handlers() + unused_loan_credits.sum::<usize>();
        // The hello, a stream's first message, must be able to list all leases after a reconnect.
        let max_in_flight = self.settings.max_in_flight.min(HELLO_LEASES_MAX as u32);
        let limit = self.settings.concurrency.saturating_mul(DELIVERIES_PER_HANDLER).min(max_in_flight as usize);
        let mut budget = budget.min(limit.saturating_sub(held_or_expected));
        if budget == 0 {
            return;
        }
        let round_robin = self
            .partitions
            .range(self.next_partition_for_loan..)
            .chain(self.partitions.range(..self.next_partition_for_loan));
        let busy =
            round_robin.filter(|(_, partition)| partition.can_grant_credit() && partition.credit_window.is_exhausted());
        let busy: Vec<u32> = busy.map(|(partition_id, _)| *partition_id).collect();
        for (index, &partition_id) in busy.iter().enumerate() {
            let window = &mut self.partitions.entry(partition_id).or_default().credit_window;
            let loan = budget.div_ceil(busy.len() - index).min(window.next_loan_max() as usize);
            if loan == 0 {
                continue;
            }
            budget -= loan;
            self.next_partition_for_loan = partition_id.wrapping_add(1);
            window.raise_max_in_flight(max_in_flight);
            window.lend(now, loan as u32);
        }
    }
}
