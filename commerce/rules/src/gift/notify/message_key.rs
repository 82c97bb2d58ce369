//! Names a notification so that a restored cluster gives it the same name as the lost one did.
//!
//! The id of a trigger cannot serve for that, because it contains a log index. The key is derived from the gift
//! instead. Executors tag the message with it, and search SOLAPI for that tag after a restore.

use business::Context;
use scheduler::domain::DomainError;

use crate::base::apply_rules::ApplyRule;
use crate::gift::record::Gift;
use crate::notification::{LostPeriod, Notice, NotificationKind};

/// The reason for a notification.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Occasion<'a> {
    /// A step in the life of the gift, which a restored cluster takes again.
    Step,
    /// The message with this provider's id was not delivered.
    Undelivered(&'a str),
    /// A caller asks for the link to be sent. Each such call gets its message, also after a restore: a repeated
    /// transfer, for example, has another link than the lost one.
    Request,
}

/// Sets the key of a notice, and the period in which a lost cluster may have sent it.
pub(crate) fn add_to(cx: &Context, notice: &mut Notice, gift: &Gift, occasion: Occasion) -> Result<(), DomainError> {
    let is_for_operators = notice.to.is_none();
    if !cx.has(ApplyRule::KeyNotifications) || is_for_operators {
        return Ok(());
    }
    let kind = notice.news();
    let holder = gift.holder_number;
    let reminder_at = gift.remind_at.get(gift.next_reminder_index as usize).copied().unwrap_or_default();
    // A restore without the gift key sends a gift anew, with another link.
    let new_link_at = gift.restore_marks.as_ref().map_or(0, |marks| marks.new_link_decided_at);

    // The suffix tells apart the notifications of one kind.
    let suffix = match (occasion, kind) {
        (Occasion::Request, _) => return Ok(()),
        (Occasion::Undelivered(provider_id), _) => {
            let printable_id: String = provider_id.chars().filter(char::is_ascii_graphic).collect();
            format!(".{holder}.after-{printable_id}")
        }
        (Occasion::Step, NotificationKind::ExpiresSoon) => format!(".{holder}.{reminder_at}"),
        (Occasion::Step, NotificationKind::Withdrawn) => format!(".{holder}"),
        (Occasion::Step, NotificationKind::PassOn) => format!(".{new_link_at}"),
        // A gift has the other kinds only once.
        (Occasion::Step, _) => String::new(),
    };
    notice.message_key = format!("{}.{}{suffix}", gift.created_generation, notice.news);

    let earliest_ms = match kind {
        NotificationKind::ExpiresSoon => reminder_at,
        NotificationKind::Sent
        | NotificationKind::PassOn
        | NotificationKind::Received
        | NotificationKind::Arrived
        | NotificationKind::Withdrawn => gift.send_at,
        _ => gift.created_at,
    };
    notice.lost_period = LostPeriod::since(cx, earliest_ms.max(gift.created_at))?;
    Ok(())
}
