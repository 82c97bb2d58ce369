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
pub use crate::base::secret::Secret;
pub use crate::notification::Party;
pub use address::{is_email, is_phone, is_push_token, normalized_phone};
pub use command::{
    Accept, BeginSend, Cancel, Edit, Expire, Redeem, Remind, Reserve, ResolveSend, SendCheckResult, SendLater,
    SendUnknown, SendWork, Sent, Transfer, Turn,
};
pub(crate) use dead_letters::dead_lettered;
pub(crate) use lifetime::{expire, remind};
pub use lists::backfill::{Backfill, Cleanup, has_gifts};
pub use lists::phone_index::list_of_phone;
pub use lists::progress::{is_cleaned, is_indexed};
pub use lists::read::{by_code, by_link, get, get_with_preparation, list, list_attention, list_of_sender};
pub use lists::time_index::list_in_period;
pub(crate) use manage::{cancel, edit};
pub(crate) use payments::owner::GiftPaymentOwner;
pub(crate) use personal_data::erase::erase_of_sender;
pub use personal_data::erase::{ERASE_GIFTS_MAX, Erase, GiftVersion};
pub use personal_data::person::Person;
pub use personal_data::privacy::{Privacy, PrivacyCommand, PrivacyKind};
pub use personal_data::retention::{
    DELETE_GIFTS_MAX, Delete, FirstLinks, KEEP_DAYS, OldGift, first_links, retention, retentions,
};
pub use personal_data::scrub::{ERASED_NAME_EN, ERASED_NAME_KO};
pub(crate) use receive::{accept, transfer};
pub use record::{Event, Gift, GiftSecrets, Redemption, RestoreMarks, SendAttempt, SendProgress};
pub(crate) use redeem::redeem;
pub use redeem::{Return, ReturnAnswer, Returns};
pub(crate) use reserve::reserve;
pub(crate) use restored::{mark_key_lost, mark_restored, record_lost_use};
pub use sending::channels::NextChannel;
pub(crate) use sending::delivery_reports::apply_notification_result;
pub use sending::outcomes::send_outcomes;
pub use sending::redirect::Correction;
pub(crate) use sending::resolve::resolve_send;
pub use sending::send::rounds_within;
pub(crate) use sending::send::{begin_send, record_sent, send_later, send_unknown};
pub use store::save::watch_id;
pub use support::{Support, SupportCommand, SupportKind};
pub use validate::{EDIT_BEFORE, MESSAGE_CHARS_MAX, NAME_CHARS_MAX, SEND_AHEAD_MAX, SEND_AHEAD_MIN, check_party};
pub use zone_moves::{LocalGift, ZoneMove, ZoneMoves, local_gifts};

use lists::attention::end_review;
use payments::refund::start_refund;
use store::load::{find, find_by_secret, load};
use store::review::request_review;
use store::save::{add_event, change_state, expect_version, save};
