//! One-time passes that bring older gifts up to date with a feature level.
//!
//! One command cannot rewrite all gifts. So each command handles the next few, in all namespaces, and stores where the
//! pass has got to.

use business::{Business, CommandOutcome, Context, stored};
use scheduler::domain::DomainError;
use scheduler::store::{Read, StoreError};
use scheduler::upgrade::{LEVEL_0_3, LEVEL_0_4};

use super::backfill_progress::{BACKFILL_PROGRESS_KEY, CLEANUP_PROGRESS_KEY, PassProgress, read_progress};
use super::{phone_index, time_index};
use crate::base::keys;
use crate::gift::personal_data::redaction;
use crate::gift::sending::undelivered;
use crate::gift::{Gift, save};

/// The number of gifts that one command reads.
const GIFTS_PER_COMMAND: usize = 200;

/// Adds the partition's next gifts, in all namespaces, to the indexes by send time and by phone number. It answers
/// whether the indexes are complete.
#[derive(Clone, Copy, Debug)]
pub struct IndexBackfillBusiness;

/// Brings the partition's next gifts up to feature level 4, and answers whether all gifts are done. For each gift, it:
///
/// - indexes the phone numbers of Kakao messenger accounts, and the recipient's id;
/// - clears the flag "undelivered" if the recipient has received the gift's URL;
/// - removes the erased people and former recipients that earlier levels left.
#[derive(Clone, Copy, Debug)]
pub struct FeatureLevel4MigrationBusiness;

impl Business for IndexBackfillBusiness {
    const ID_IN_LOG: u32 = 11;
    const FEATURE_LEVEL: u32 = LEVEL_0_3;
    type Command = ();
    type Answer = bool;

    fn apply(cx: &mut Context, (): ()) -> Result<CommandOutcome<bool>, DomainError> {
        advance_pass(cx, BACKFILL_PROGRESS_KEY, index_gift)
    }
}

fn index_gift(cx: &mut Context, gift: Gift) -> Result<(), DomainError> {
    cx.put(&time_index::key(cx.namespace(), &gift), &gift.send_at)?;
    phone_index::add(cx, &gift)
}

impl Business for FeatureLevel4MigrationBusiness {
    const ID_IN_LOG: u32 = 19;
    const FEATURE_LEVEL: u32 = LEVEL_0_4;
    type Command = ();
    type Answer = bool;

    fn apply(cx: &mut Context, (): ()) -> Result<CommandOutcome<bool>, DomainError> {
        advance_pass(cx, CLEANUP_PROGRESS_KEY, clean_gift)
    }
}

fn clean_gift(cx: &mut Context, mut gift: Gift) -> Result<(), DomainError> {
    phone_index::add_level_4_index_rows(cx, &gift)?;
    // Usually a prepared gift's second row must be merged into its main row before that is saved. It is not needed
    // here: a prepared gift's main row is in the state RESERVED, and the calls below do not change such a row.
    let has_cleared_mark = undelivered::clear_mark_if_arrived(cx, &mut gift)?;
    if redaction::upgrade_to_level_4(cx, &mut gift)? || has_cleared_mark { save(cx, &mut gift) } else { Ok(()) }
}

/// Visits the next gifts of the pass whose progress is at `key`, each in its namespace. The answer is whether the pass
/// is complete.
fn advance_pass(
    cx: &mut Context,
    key: &[u8],
    visit: impl Fn(&mut Context, Gift) -> Result<(), DomainError>,
) -> Result<CommandOutcome<bool>, DomainError> {
    let before = read_progress(cx, key)?;
    if before.is_complete {
        return Ok(CommandOutcome::replayed(true));
    }
    let from = Some(&before.next_key[..]).filter(|key| !key.is_empty());
    let (gifts, next) = stored::scan_table_page::<Gift>(cx, "gift", keys::GIFT, from, GIFTS_PER_COMMAND)?;
    for (namespace, gift) in gifts {
        visit(&mut cx.in_namespace(&namespace), gift)?;
    }
    let after = PassProgress { is_complete: next.is_none(), next_key: next.unwrap_or_default().into() };
    cx.put(key, &after)?;
    Ok(CommandOutcome::applied(after.is_complete))
}

/// Returns whether the partition has a gift in any namespace.
pub fn has_gifts(rows: &dyn Read) -> Result<bool, StoreError> {
    Ok(!stored::scan_table_page::<Gift>(rows, "gift", keys::GIFT, None, 1)?.0.is_empty())
}
