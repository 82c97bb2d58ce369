//! The commands that remove personal data from gifts.
//!
//! The leader searches for the gifts outside the log and proposes their ids, so no log entry holds a phone number or an
//! email address.

use business::{Business, CommandOutcome, Context};
use scheduler::domain::DomainError;
use scheduler::upgrade::LEVEL_0_3;

use super::erase::{self, Erase};
use super::retention::{self, DeleteGifts};

/// The business of [`PrivacyCommand`]. It answers whether the command is complete.
#[derive(Clone, Copy, Debug)]
pub struct GiftPrivacyBusiness;

/// A command of [`GiftPrivacyBusiness`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PrivacyCommand {
    #[prost(oneof = "PrivacyAction", tags = "1, 2, 3")]
    pub kind: Option<PrivacyAction>,
}

/// The action of a [`PrivacyCommand`].
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum PrivacyAction {
    /// Sets the days that ended gifts are kept, or 0 for forever. Partition 0 stores it.
    #[prost(uint32, tag = "1")]
    SetRetention(u32),
    /// Deletes ended gifts. If it is incomplete, the same command continues the work.
    #[prost(message, tag = "2")]
    Delete(DeleteGifts),
    /// Erases a person from gifts. If it is incomplete, nothing has changed, and the leader must search again.
    #[prost(message, tag = "3")]
    Erase(Erase),
}

impl Business for GiftPrivacyBusiness {
    const ID_IN_LOG: u32 = 9;
    const FEATURE_LEVEL: u32 = LEVEL_0_3;
    type Command = PrivacyCommand;
    type Answer = bool;

    fn apply(cx: &mut Context, command: PrivacyCommand) -> Result<CommandOutcome<bool>, DomainError> {
        let is_complete = match command.kind {
            Some(PrivacyAction::SetRetention(keep_days)) => retention::set_keep_days(cx, keep_days).map(|()| true),
            Some(PrivacyAction::Delete(command)) => retention::delete_gifts_past_retention(cx, &command),
            Some(PrivacyAction::Erase(command)) => erase::erase(cx, &command),
            None => Err(DomainError::Halt("a privacy command that this build does not know".to_owned())),
        };
        is_complete.map(CommandOutcome::applied)
    }

    fn adds_data(_: &PrivacyCommand) -> bool {
        false
    }

    fn extra_triggers_max(command: &PrivacyCommand) -> usize {
        match &command.kind {
            // Erasing from a prepared gift first *settles* it: its second row is merged into the gift's row, which may
            // schedule triggers.
            Some(PrivacyAction::Erase(erase)) => erase.gifts.len() * crate::gift::prepared::SETTLE_TRIGGERS_MAX,
            _ => 0,
        }
    }
}
