//! Gifts: reserved and paid, sent at a chosen time, accepted, and then used or refunded.
//!
//! A gift, its payment and its triggers are in the partition of the gift's id. A command whose preconditions do not
//! hold is rejected and changes nothing. [`State::next`] lists all transitions.

pub mod prepared;

mod address;
mod announce;
mod arrival;
mod attention;
mod backfill;
mod channels;
mod command;
mod dead_letters;
mod delivery_reports;
mod erase;
mod lifetime;
mod manage;
mod notify;
mod operator;
mod outcomes;
mod owner;
mod person;
mod phone_index;
mod privacy;
mod read;
mod receive;
mod record;
mod redirect;
mod refund;
mod reserve;
mod restored;
mod retention;
mod scrub;
mod send;
mod store;
mod support;
mod time_index;
mod undelivered;
mod validate;
mod zone_moves;

pub use crate::gift_state::State;
pub use crate::notification::Party;
pub use crate::secret::Secret;
pub use address::{is_email, is_phone, is_push_token, normalized_phone};
pub use backfill::{Backfill, Cleanup, has_gifts, is_cleaned, is_indexed};
pub use channels::NextChannel;
pub use command::{
    Accept, BeginSend, Cancel, Edit, Expire, Found, Redeem, Remind, Reserve, ResolveSend, SendLater, SendUnknown,
    SendWork, Sent, Transfer, Turn,
};
pub(crate) use dead_letters::dead_lettered;
pub(crate) use delivery_reports::told;
pub(crate) use erase::erase_of_sender;
pub use erase::{ERASE_GIFTS_MAX, Erase, GiftVersion};
pub(crate) use lifetime::{expire, remind};
pub(crate) use manage::{cancel, edit};
pub use outcomes::send_outcomes;
pub(crate) use owner::Gifts;
pub use person::Person;
pub use phone_index::list_of_phone;
pub use privacy::{Privacy, PrivacyCommand, PrivacyKind};
pub use read::{by_code, by_link, get, get_with_preparation, list, list_attention, list_of_sender};
pub(crate) use receive::{accept, redeem, transfer};
pub use record::{Attempt, Draw, Event, Gift, Restored, Sending};
pub use redirect::Correction;
pub(crate) use reserve::reserve;
pub(crate) use restored::{mark_key_lost, mark_restored, record_use};
pub use retention::{DELETE_GIFTS_MAX, Delete, FirstLinks, KEEP_DAYS, OldGift, first_links, retention, retentions};
pub use send::rounds_within;
pub(crate) use send::{begin_send, resolve_send, send_later, send_unknown, sent};
pub use store::watched;
pub use support::{Support, SupportCommand, SupportKind};
pub use time_index::list_in_period;
pub use validate::{EDIT_BEFORE, MESSAGE_CHARS_MAX, NAME_CHARS_MAX, SEND_AHEAD_MAX, SEND_AHEAD_MIN, check_party};
pub use zone_moves::{LocalGift, Move, Moves, local_gifts};

use attention::{needs_attention, settle_attention};
use refund::start_refund;
use store::{add_event, change_state, expect_version, find, find_by, load, save};
