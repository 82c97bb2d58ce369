//! The leader's work on prepared gifts, as in `commerce/server/src/gift/{prepare,settle}.rs`.
//!
//! Every second gift is prepared as soon as it is paid, so that edits and cancellations meet prepared gifts. Settling
//! is slow, so that recipients meet unsettled ones.

use business::BusinessCommand;
use commerce_rules::CommandKind;
use commerce_rules::gift::prepared::{self, BATCH_GIFTS_MAX, Command, Prepare, PreparedGift, PreparedGiftBusiness};
use commerce_rules::gift::{self, State};
use scheduler::command::{Business, CommandKind as Proposed};
use scheduler::upgrade::LEVEL_0_3;

use super::NAMESPACE;
use crate::events::SECOND;
use crate::swarm::NODES;
use crate::world::nemesis::Relief;
use crate::world::{Event, World};

/// The number of newest gifts that are considered for preparation.
const RECENT: usize = 24;

/// Wraps a command for prepared gifts.
#[must_use]
pub fn kind(command: &Command) -> CommandKind {
    CommandKind::Business(BusinessCommand::wrap::<PreparedGiftBusiness>(command))
}

impl World {
    /// Lets every node that believes it leads prepare and settle gifts, and schedules the next time.
    pub fn tend_gifts(&mut self) {
        for number in 0..NODES {
            let node = &self.nodes[number];
            if node.up && node.office.is_some() && node.machine.feature_level() >= LEVEL_0_3 {
                self.tend_gifts_at(number);
            }
        }
        let at = self.now() + self.within(2 * SECOND);
        self.queue.at(at, Event::Relief(Relief::TendGifts));
    }

    fn tend_gifts_at(&mut self, number: usize) {
        let Some(gifts) = &mut self.gifts else { return };
        let (rows, now) = (&self.nodes[number].store, self.nodes[number].machine.watermark());
        let waiting = prepared::list_unsettled(rows, 0, BATCH_GIFTS_MAX).unwrap_or_default();
        let mut command = Command {
            gift_ids_to_settle: waiting.into_iter().map(|(_, one)| one.gift_id).collect(),
            ..Command::default()
        };
        for index in (gifts.known.len().saturating_sub(RECENT)..gifts.known.len()).filter(|index| index % 2 == 0) {
            let Ok(Some(gift)) = gift::get(rows, NAMESPACE, &gifts.known[index]) else { continue };
            let waits = gift.state() == State::Reserved && gift.send_at > now.as_millis();
            if waits && PreparedGift::exists(rows, NAMESPACE, &gift.id) == Ok(false) {
                command.gifts_to_prepare.push(Prepare { gift_id: gift.id.clone(), secrets: Some(gifts.draw()) });
                gifts.prepared.insert(gift.id.clone(), gift);
            }
        }
        if command != Command::default() {
            self.coverage.gifts_settled += command.gift_ids_to_settle.len() as u64;
            let body = super::encoded(kind(&command));
            self.propose_unawaited(number, Proposed::Business(Business { namespace: NAMESPACE.to_owned(), body }));
        }
    }
}
