//! Gifts: reserved and paid, sent at a chosen time, accepted, and then used or refunded.
//!
//! A gift, its payment and its triggers are in the partition of the gift's id. A command whose preconditions do not
//! hold is rejected and changes nothing. [`State::next`] lists all transitions except that of a [`Return`].

pub mod prepared;

mod address;
mod announce;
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
mod validate;
mod zone_moves;

pub use crate::base::gift_state::State;
pub use crate::base::secret::Secret;
pub use crate::notification::Party;
pub use address::{is_email, is_phone, is_push_token, normalized_phone};
pub use command::{
    Accept, BeginSend, Cancel, Edit, Expire, Found, Redeem, Remind, Reserve, ResolveSend, SendLater, SendUnknown,
    SendWork, Sent, Transfer, Turn,
};
pub(crate) use dead_letters::dead_lettered;
pub(crate) use lifetime::{expire, remind};
pub use lists::backfill::{Backfill, Cleanup, has_gifts, is_cleaned, is_indexed};
pub use lists::phone_index::list_of_phone;
pub use lists::read::{by_code, by_link, get, get_with_preparation, list, list_attention, list_of_sender};
pub use lists::time_index::list_in_period;
pub(crate) use manage::{cancel, edit};
pub(crate) use payments::owner::Gifts;
pub(crate) use personal_data::erase::erase_of_sender;
pub use personal_data::erase::{ERASE_GIFTS_MAX, Erase, GiftVersion};
pub use personal_data::person::Person;
pub use personal_data::privacy::{Privacy, PrivacyCommand, PrivacyKind};
pub use personal_data::retention::{
    DELETE_GIFTS_MAX, Delete, FirstLinks, KEEP_DAYS, OldGift, first_links, retention, retentions,
};
pub use personal_data::scrub::{ERASED_NAME_EN, ERASED_NAME_KO};
pub(crate) use receive::{accept, transfer};
pub use record::{Attempt, Draw, Event, Gift, Redemption, Restored, Sending};
pub(crate) use redeem::redeem;
pub use redeem::{Return, ReturnAnswer, Returns};
pub(crate) use reserve::reserve;
pub(crate) use restored::{mark_key_lost, mark_restored, record_use};
pub use sending::channels::NextChannel;
pub(crate) use sending::delivery_reports::told;
pub use sending::outcomes::send_outcomes;
pub use sending::redirect::Correction;
pub use sending::send::rounds_within;
pub(crate) use sending::send::{begin_send, resolve_send, send_later, send_unknown, sent};
pub use store::watched;
pub use support::{Support, SupportCommand, SupportKind};
pub use validate::{EDIT_BEFORE, MESSAGE_CHARS_MAX, NAME_CHARS_MAX, SEND_AHEAD_MAX, SEND_AHEAD_MIN, check_party};
pub use zone_moves::{LocalGift, Move, Moves, local_gifts};

use lists::attention::{needs_attention, settle_attention};
use payments::refund::start_refund;
use store::{add_event, change_state, expect_version, find, find_by, load, save};
