//! Prepared gifts: a cheaper way to send the gifts of a burst (docs/adr/0042). Needs feature level 3.
//!
//! Before it is due, a gift gets its link (the recipient's secret URL), its redemption code and a second row,
//! [`PreparedGift`]. Its first *turn* (an executor's permission to send) and the report that it was sent then read only
//! that row. The report also *announces* the gift to its sender and its seller. After the burst the gift is *settled*:
//! its own row is rewritten, and its reminder and delivery check are scheduled. Below feature level 6, it is announced
//! only then.
//!
//! # Invariants
//!
//! - While a gift has a [`PreparedGift`] row, its own row is RESERVED and does not change. Queries combine the two.
//! - Every other command that may change the gift settles it first (`store::load`), and then follows the usual rules.
//! - A turn is in the log before it is granted, as for any other gift.
//!
//! ```text
//! step          the gift's row   the prepared row               queries show
//! prepare       RESERVED         link, code, copy of the gift   RESERVED
//! begin         RESERVED         + start of the turn            SENDING
//! record_sent   RESERVED         + message id, - the copy       SENT
//! settle        SENT             deleted                        SENT
//! ```

mod announcement;
mod command;
mod record;
mod search;
mod transitions;

use scheduler::domain::DomainError;
use scheduler::upgrade::LEVEL_0_3;

pub(super) use announcement::try_update_notification;
pub use command::{BeginFirstTurn, Command, Prepare};
pub use record::{PreparedGift, UnsettledGift};
pub use search::{gifts_to_prepare, list_prepared, list_unsettled, upcoming_burst_minutes};
pub(super) use transitions::merge_into_gift_row;
pub(crate) use transitions::try_record_first_send;

use business::{Business, CommandOutcome, Context, Refusal};

use super::{GiftSecrets, HashedAndEncryptedSecret, SendTurn};
use crate::base::keys;

/// The most gifts in one list of a [`Command`].
pub const BATCH_GIFTS_MAX: usize = 100;
/// The most triggers that settling a gift schedules: its reminder or expiry, its delivery check, a notification and an
/// event.
pub(crate) const SETTLE_TRIGGERS_MAX: usize = 4;

/// The business of prepared gifts.
#[derive(Clone, Copy, Debug)]
pub struct PreparedGiftBusiness;

/// The answer to a [`Command`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct Answer {
    /// The turns that have begun, in the order of [`Command::turns_to_begin`].
    #[prost(message, repeated, tag = "1")]
    pub granted_turns: Vec<GrantedTurn>,
}

/// The first turn of a prepared gift.
#[derive(Clone, PartialEq, prost::Message)]
pub struct GrantedTurn {
    /// The index in [`Command::turns_to_begin`].
    #[prost(uint32, tag = "1")]
    pub request_index: u32,
    #[prost(int32, tag = "2")]
    channel: i32,
    #[prost(uint64, tag = "3")]
    begun_at: u64,
    #[prost(message, optional, tag = "4")]
    pub link: Option<HashedAndEncryptedSecret>,
}

impl GrantedTurn {
    /// Returns the turn, as the command for an ordinary gift, [`BeginSend`](super::BeginSend), would have. Turns are
    /// numbered from 1.
    pub fn to_send_turn(&self) -> SendTurn {
        SendTurn { channel: self.channel, begun_at: self.begun_at, number: 1, ..SendTurn::default() }
    }
}

impl Business for PreparedGiftBusiness {
    const ID_IN_LOG: u32 = 12;
    const FEATURE_LEVEL: u32 = LEVEL_0_3;
    type Command = Command;
    type Answer = Answer;

    fn apply(cx: &mut Context, command: Command) -> Result<CommandOutcome<Answer>, DomainError> {
        if command.gifts_to_prepare.len().max(command.turns_to_begin.len()).max(command.gift_ids_to_settle.len())
            > BATCH_GIFTS_MAX
        {
            return Err(Refusal::invalid("gifts", format!("at most {BATCH_GIFTS_MAX}")).into());
        }
        for prepare in command.gifts_to_prepare {
            transitions::prepare(cx, prepare)?;
        }
        let mut granted = Vec::with_capacity(command.turns_to_begin.len());
        for (index, begin) in (0..).zip(command.turns_to_begin) {
            granted.extend(transitions::begin_first_turn(cx, begin)?.map(|row| GrantedTurn {
                request_index: index,
                channel: row.channel,
                begun_at: cx.now().as_millis(),
                link: row.secrets.and_then(|secrets| secrets.link),
            }));
        }
        for id in &command.gift_ids_to_settle {
            transitions::settle_if_sent(cx, id)?;
        }
        Ok(CommandOutcome::applied(Answer { granted_turns: granted }))
    }

    fn extra_triggers_max(command: &Command) -> usize {
        command.gift_ids_to_settle.len() * SETTLE_TRIGGERS_MAX
    }

    fn prefetch_keys(command: &Command, namespace: &str, prefetch_key: &mut dyn FnMut(Vec<u8>)) {
        for Prepare { gift_id: gift, secrets } in &command.gifts_to_prepare {
            prefetch_key(keys::gift(namespace, gift));
            prefetch_key(keys::prepared_gift(namespace, gift));
            if let Some((link, code)) = secrets.as_ref().and_then(GiftSecrets::link_and_code_if_valid) {
                prefetch_key(keys::gift_link_index(namespace, &link.hash));
                prefetch_key(keys::gift_code_index(namespace, &code.hash));
            }
        }
        for begin in &command.turns_to_begin {
            prefetch_key(keys::prepared_gift(namespace, &begin.gift_id));
        }
        for gift in &command.gift_ids_to_settle {
            prefetch_key(keys::gift(namespace, gift));
            prefetch_key(keys::prepared_gift(namespace, gift));
            prefetch_key(keys::notifications(namespace, gift));
        }
    }
}
