//! Gifts: reserved and paid, sent at a chosen time, accepted, and then used or refunded.
//!
//! A gift, its payment and its triggers are in the partition of the gift's id. A command whose preconditions do not
//! hold is rejected and changes nothing. [`State::next_states`] lists all transitions except that of an undone
//! redemption.
//!
//! # Terms
//!
//! - The *link* opens the gift's page, and the *code* (in Korea called a gifticon) is what a shop redeems. Together
//!   they are the gift's *secrets*.
//! - The *holder* is the person who has the current link. Holders are numbered from 1.
//! - A *turn* is an executor's permission to send the link on one channel. A *round* is the turns of one send trigger.
//! - A gift that needs manual review has `attention` set in the API, and `trouble` is the reason.
//!
//! # Modules
//!
//! `manage` edits and cancels unsent gifts, and `receive` accepts and transfers sent ones. `lifetime` has the reminders
//! and the expiry, and `support` the commands of customer support. `restored` repairs gifts after a restore from a
//! backup, and `zone_moves` reschedules them when time zone data changes.
//!
//! # Layers
//!
//! No two files import each other, directly or through others. A layer imports only those above it:
//!
//! ```text
//! records        record, command, validate, prepared/record
//! reads          lists/read and the indexes
//! effects        timers, notify, personal_data/redaction, store/save, store/secrets, sending/outcomes
//! loading        prepared/transitions, store/load, store/review
//! commands       reserve, manage, sending/send, receive, redeem, lifetime, support, ...
//! ```

pub mod prepared;

mod address;
mod command;
mod dead_letters;
mod lifetime;
mod lists;
mod manage;
mod notify;
mod payments;
mod personal_data;
mod receive;
mod record;
mod redeem;
mod reserve;
mod restored;
mod sending;
mod store;
mod support;
mod timers;
mod validate;
mod zone_moves;

pub use crate::base::gift_state::State;
pub use crate::base::secret::HashedAndEncryptedSecret;
pub use crate::notification::Party;
pub use address::{is_e164_phone, is_email, is_push_token, normalized_phone};
pub use command::{
    Accept, BeginSend, Cancel, Edit, Expire, Redeem, Remind, ReportSent, Reserve, ResolveSend, SendCheckResult,
    SendLater, SendTurn, SendUnknown, SendWork, Transfer,
};
pub(crate) use dead_letters::handle_dead_letter;
pub(crate) use lifetime::{expire, remind};
pub use lists::backfill::{FeatureLevel4MigrationBusiness, IndexBackfillBusiness, has_gifts};
pub use lists::backfill_progress::{is_index_backfill_complete, is_level_4_cleanup_complete};
pub use lists::phone_index::list_by_phone;
pub use lists::read::{
    get, get_by_code_hash, get_by_link_hash, get_for_turn, get_with_prepared_secrets, list, list_by_sender,
    list_needing_review, list_notifications,
};
pub use lists::time_index::list_in_period;
pub(crate) use manage::{cancel, edit};
pub(crate) use payments::payment_hooks::GiftPaymentHooks;
pub(crate) use personal_data::erase::erase_sender_from_gifts;
pub use personal_data::erase::{ERASE_GIFTS_MAX, Erase, GiftVersion};
pub use personal_data::person::PersonIdentifier;
pub use personal_data::privacy::{GiftPrivacyBusiness, PrivacyAction, PrivacyCommand};
pub use personal_data::redaction::{ERASED_NAME_EN, ERASED_NAME_KO};
pub use personal_data::retention::{
    DELETE_GIFTS_MAX, DeleteGifts, GiftToDelete, PreTransferLinksPage, RETENTION_DAYS_RANGE, namespaces_with_gifts,
    retention_days, scan_pre_transfer_links,
};
pub(crate) use receive::{accept, transfer};
pub use record::{Event, Gift, GiftSecrets, Redemption, RestoreMarks, SendAttempt, SendProgress};
pub(crate) use redeem::redeem;
pub use redeem::{UndoRedemption, UndoRedemptionAnswer, UndoRedemptionBusiness};
pub(crate) use reserve::reserve;
pub(crate) use restored::{mark_gift_key_lost, mark_possibly_sent, record_redemption_lost_in_restore};
pub use sending::channels::NextChannel;
pub(crate) use sending::delivery_reports::apply_notification_result;
pub use sending::outcomes::send_outcome_counts;
pub use sending::redirect::PhoneCorrection;
pub(crate) use sending::resolve::resolve_send;
pub use sending::send::max_send_rounds_within;
pub(crate) use sending::send::{begin_send, record_send_unknown, record_sent, send_later};
pub use store::save::watch_id;
pub use support::{GiftSupportBusiness, SupportAction, SupportCommand};
pub use validate::{
    EDIT_CUTOFF_BEFORE_SEND, MESSAGE_CHARS_MAX, NAME_CHARS_MAX, SEND_AHEAD_MAX, SEND_AHEAD_MIN, check_party,
};
pub use zone_moves::{LocalTimeGift, TimeZoneMove, TimeZoneMoveBusiness, scan_local_time_gifts};

use lists::manual_review::end_review_unless_link_lost;
use payments::refund::start_refund;
use store::load::{load_for_update, require_for_update, require_for_update_by_secret};
use store::review::request_review;
use store::save::{add_history_event, change_state, check_expected_version, save};
