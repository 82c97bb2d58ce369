//! The gifts of an erased user. They are paid for, so they are still delivered and can be used.

use scheduler::domain::DomainError;

use super::read::list_of_sender;
use super::store::save;
use crate::context::Context;

/// Gifts that one command overwrites.
const GIFTS_MAX: usize = 100;

/// Marks gifts that were made before the command with this number (0: the newest), and says where to go on (0: none are left). `save`
/// overwrites a marked gift once it has ended.
pub(crate) fn erase_of_sender(cx: &mut Context<'_, '_, '_, '_>, sender: &str, before: u64) -> Result<u64, DomainError> {
    let gifts = list_of_sender(cx, cx.namespace(), sender, before, GIFTS_MAX)?;
    let next = gifts.last().map_or(0, |last| last.made);
    for mut gift in gifts.into_iter().filter(|gift| !gift.erased) {
        gift.erased = true;
        // The recipient's address is still needed for reminders.
        if gift.state().is_held() {
            gift.erase_sender();
        }
        save(cx, &mut gift)?;
    }
    Ok(next)
}
