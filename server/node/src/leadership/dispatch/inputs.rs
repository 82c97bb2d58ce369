//! The inputs of a dispatcher: applied entries, the results of its proposals, and events from executors' streams and
//! from calls.

use std::pin::Pin;

use futures::FutureExt;
use futures::stream::{FuturesUnordered, StreamExt};
use leader::driver::DispatcherProposal;
use leader::due_times::AppliedEntry;
use scheduler::dispatcher::ProposalResult;
use tokio::sync::mpsc;

use super::DispatchEvent;
use crate::replica::dispatcher_queue;

/// The most events that are handled before the dispatcher delivers again.
const EVENTS_PER_BATCH_MAX: usize = 256;

/// The proposals in flight.
pub type PendingProposals = FuturesUnordered<Pin<Box<dyn Future<Output = DecidedProposal> + Send>>>;

/// A proposal and its result.
pub struct DecidedProposal {
    pub proposal: DispatcherProposal,
    pub decision: ProposalResult,
}

/// The channels that a dispatcher reads.
pub struct InputChannels {
    pub(super) entries: dispatcher_queue::Receiver,
    pub pending_proposals: PendingProposals,
    pub events: mpsc::Receiver<DispatchEvent>,
}

/// One batch of inputs. Handle the fields in this order.
#[derive(Default)]
pub struct InputBatch {
    pub entries: Vec<AppliedEntry>,
    pub decided_proposals: Vec<DecidedProposal>,
    pub events: Vec<DispatchEvent>,
}

impl InputChannels {
    /// Waits for an input or for `wake`, then takes the available inputs of every kind, so that no kind starves under
    /// load. Fails with the reason when a channel has closed.
    pub async fn next(&mut self, wake: impl Future<Output = ()>) -> Result<InputBatch, String> {
        let mut batch = InputBatch::default();
        tokio::select! {
            biased;
            woken = self.entries.wait_for_entry_needing_dispatcher() => woken.map_err(|_| "the partition's rows were replaced")?,
            Some(decided) = self.pending_proposals.next(), if !self.pending_proposals.is_empty() => batch.decided_proposals.push(decided),
            event = self.events.recv() => batch.events.push(event.ok_or("the dispatcher's event channel was closed")?),
            () = wake => {}
        }
        while let Some(Some(decided)) = self.pending_proposals.next().now_or_never() {
            batch.decided_proposals.push(decided);
        }
        while batch.events.len() < EVENTS_PER_BATCH_MAX
            && let Ok(event) = self.events.try_recv()
        {
            batch.events.push(event);
        }
        // Read entries last. A decision or an event may depend on an entry, and that entry has arrived by now.
        batch.entries = self.entries.take_all();
        Ok(batch)
    }
}

#[cfg(test)]
mod tests {
    use scheduler::command::{CommandKind, RaiseFloor};
    use scheduler::dispatcher::{ProposalTicket, SessionId};
    use scheduler::time::Timestamp;

    use super::*;

    fn entry() -> Vec<AppliedEntry> {
        vec![AppliedEntry { index: 1, watermark: Timestamp::MIN, newly_due_lanes: Vec::new(), effects: Vec::new() }]
    }

    /// Fails if `next` returns only one kind of input: outcomes and credit would starve while entries keep arriving.
    #[tokio::test]
    async fn events_and_decisions_are_received_during_endless_entries() {
        let (mut feed, entries) = dispatcher_queue::channel();
        let (tell, events) = mpsc::channel(1_024);
        let mut inputs = InputChannels { entries, pending_proposals: FuturesUnordered::new(), events };
        for ticket in 1..=1_000 {
            let proposal =
                DispatcherProposal::new(ProposalTicket(ticket), &CommandKind::RaiseFloor(RaiseFloor::default()));
            let decided = DecidedProposal { proposal, decision: ProposalResult::ProposeAgain };
            inputs.pending_proposals.push(Box::pin(async { decided }));
            tell.try_send(DispatchEvent::AddCredit(SessionId(1), 1)).expect("there is room");
        }
        let mut decisions = 0;
        let mut events = 0;
        for _ in 0..4 {
            assert!(feed.send(entry(), true));
            let batch = inputs.next(std::future::pending()).await.expect("it goes on");
            assert_eq!(batch.entries.len(), 1);
            decisions += batch.decided_proposals.len();
            events += batch.events.len();
        }
        assert_eq!((decisions, events), (1_000, 1_000));
    }
}
