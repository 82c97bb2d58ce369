//! The records of a waiting line, and their arithmetic. A *place* is a user's entry in the line. A user who accepts an
//! offer to enter is *inside*: the place is ACTIVE, and the user can order.
//!
//! Users are numbered, and admitting one only raises a counter. So a position is a subtraction, and an offer to enter
//! needs no row.
//!
//! Unused offers expire in periodic *sweeps*. Four counters divide the numbers of a queue:
//!
//! ```text
//! 1 ....... expired_up_to .......... old_offers_up_to .......... last_offered_or_skipped ....... last_number
//!   expired               old offers                  new offers                waiting
//! ```
//!
//! A sweep raises `expired_up_to` to `old_offers_up_to`, and that to `last_offered_or_skipped`.
//! So a user who has gone costs one unused offer, also after being sent to the end of the line, and gets no other.

use scheduler::command::LocalTime;
use scheduler::injected_bugs::{self, Bug};
use scheduler::time::Timestamp;

const MINUTE_MS: u64 = 60_000;

/// The settings of a line.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LineSettings {
    /// The time from which users can join; 0: at once.
    #[prost(uint64, tag = "1")]
    pub opens_at: u64,
    /// `opens_at` as the caller gave it, if that was a local time.
    #[prost(message, optional, tag = "2")]
    pub opens_at_local: Option<LocalTime>,
    /// The most users who are inside or have an offer to enter.
    #[prost(uint32, tag = "3")]
    pub active_max: u32,
    /// The time that a user may stay inside, in milliseconds.
    #[prost(uint64, tag = "4")]
    pub active_for_ms: u64,
    /// The most users who can wait.
    #[prost(uint32, tag = "5")]
    pub waiting_max: u32,
    /// The most times that a place whose active time is up goes to the end of the line.
    #[prost(uint32, tag = "6")]
    pub rejoin_max: u32,
    /// Whether users need an ACTIVE place to list the sale's shows and seats.
    #[prost(bool, tag = "7")]
    pub restrict_reads: bool,
}

impl LineSettings {
    /// The default settings.
    pub const DEFAULT: LineSettings = LineSettings {
        opens_at: 0,
        opens_at_local: None,
        active_max: 6_000,
        active_for_ms: 300_000,
        waiting_max: 110_000,
        rejoin_max: 0,
        restrict_reads: false,
    };
    /// The settings for users who still wait when a sale's line is removed: they are all admitted.
    pub(crate) const ADMIT_ALL: LineSettings =
        LineSettings { active_max: u32::MAX, waiting_max: 0, ..LineSettings::DEFAULT };
}

/// The counters of a line.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LineCounters {
    /// The queue that is admitted first.
    #[prost(message, required, tag = "1")]
    pub priority_queue: Queue,
    /// The queue of all other users.
    #[prost(message, required, tag = "2")]
    pub normal_queue: Queue,
    /// The number of ACTIVE places.
    #[prost(uint64, tag = "3")]
    pub active_count: u64,
    /// The number of places that have ever been ACTIVE.
    #[prost(uint64, tag = "4")]
    pub entered_total: u64,
    /// The time of the next sweep, which expires old offers; 0: none is scheduled.
    #[prost(uint64, tag = "5")]
    pub offer_expiry_at: u64,
    /// The last minute in which a place ended, counted from 1970.
    #[prost(uint64, tag = "6")]
    pub last_end_minute: u64,
    /// The number of ACTIVE places that ended in that minute.
    #[prost(uint64, tag = "7")]
    pub ends_in_minute: u64,
    /// The same for the minute before.
    #[prost(uint64, tag = "8")]
    pub ends_in_previous_minute: u64,
}

/// A queue of users, who are numbered from 1.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Queue {
    /// The newest number.
    #[prost(uint64, tag = "1")]
    pub last_number: u64,
    /// Numbers up to this one have had an offer, or were skipped.
    #[prost(uint64, tag = "2")]
    pub last_offered_or_skipped: u64,
    /// `last_offered_or_skipped` as of the last sweep.
    #[prost(uint64, tag = "3")]
    pub old_offers_up_to: u64,
    /// `last_offered_or_skipped` as of the sweep before. These offers have expired.
    #[prost(uint64, tag = "4")]
    pub expired_up_to: u64,
    /// Unused offers from before the last sweep.
    #[prost(uint64, tag = "5")]
    pub old_offers: u64,
    /// Unused offers since then.
    #[prost(uint64, tag = "6")]
    pub new_offers: u64,
    /// Numbers above `last_offered_or_skipped` whose users have left. Counted from feature level 3 on.
    #[prost(uint64, tag = "7")]
    pub leavers_to_skip: u64,
}

impl Queue {
    /// Returns the number of users who still wait for an offer.
    pub fn waiting_count(&self) -> u64 {
        self.last_number - self.last_offered_or_skipped - self.leavers_to_skip
    }

    /// Advances admission past the next number, whose user has left, without making an offer.
    pub(crate) fn skip_leaver(&mut self) {
        self.last_offered_or_skipped += 1;
        self.leavers_to_skip -= 1;
    }

    /// Makes up to `room` offers, and returns how many.
    pub(crate) fn make_offers_up_to(&mut self, room: u64) -> u64 {
        let count = room.min(self.last_number - self.last_offered_or_skipped);
        self.last_offered_or_skipped += count;
        self.new_offers += count;
        count
    }

    /// Uses up the offer to a number, and returns whether there was one.
    pub(crate) fn try_consume_offer(&mut self, number: u64) -> bool {
        let has_offer = self.expired_up_to < number && number <= self.last_offered_or_skipped;
        if has_offer {
            if number <= self.old_offers_up_to {
                self.old_offers -= 1;
            } else {
                self.new_offers -= 1;
            }
        }
        has_offer
    }
}

impl LineCounters {
    /// Returns the number of users who still wait for an offer.
    pub fn waiting_count(&self) -> u64 {
        self.priority_queue.waiting_count() + self.normal_queue.waiting_count()
    }

    /// Returns the number of offers that can still be used.
    pub fn open_offer_count(&self) -> u64 {
        [&self.priority_queue, &self.normal_queue].iter().map(|queue| queue.old_offers + queue.new_offers).sum()
    }

    /// Returns the position of a place in its queue: 1 is admitted next, and 0 was admitted or does not wait.
    ///
    /// Users who left still count until admission has passed their numbers, so the position does not grow when one of
    /// them returns.
    pub fn position(&self, place: &Place) -> u64 {
        let queue = if place.priority { &self.priority_queue } else { &self.normal_queue };
        if place.state() == PlaceState::Waiting {
            place.number.saturating_sub(queue.last_offered_or_skipped)
        } else {
            0
        }
    }

    /// Estimates the time to admit `users` users. It uses the rate of the last minute, but no less than the slowest
    /// rate that the settings allow.
    pub fn estimated_wait_ms(&self, settings: &LineSettings, users: u64, now: Timestamp) -> u64 {
        let (this_minute, last_minute) = self.recent_end_counts(now);
        let per_minute = this_minute + last_minute * (MINUTE_MS - now.as_millis() % MINUTE_MS) / MINUTE_MS;
        let slowest_ms = users * settings.active_for_ms / u64::from(settings.active_max.max(1));
        (users * MINUTE_MS).checked_div(per_minute).map_or(slowest_ms, |recent_ms| recent_ms.min(slowest_ms))
    }

    pub(crate) fn queue_of(&mut self, place: &Place) -> &mut Queue {
        if place.priority { &mut self.priority_queue } else { &mut self.normal_queue }
    }

    /// Gives a place the next number of its queue.
    pub(crate) fn enqueue(&mut self, place: &mut Place) {
        let queue = self.queue_of(place);
        queue.last_number += 1;
        place.number = queue.last_number;
    }

    /// Sends an ACTIVE place to the end of the line. It keeps `created_generation`, so the user's token for the place
    /// stays valid.
    pub(crate) fn rejoin(&mut self, place: &mut Place, now: Timestamp) {
        self.record_active_user_left(now);
        let user = std::mem::take(&mut place.user);
        let state = PlaceState::Waiting.into();
        *place = Place {
            user,
            state,
            created_generation: place.created_generation,
            rejoin_count: place.rejoin_count + 1,
            ..Place::default()
        };
        self.enqueue(place);
    }

    /// Returns the number of offers that can be made.
    pub(crate) fn free_capacity(&self, active_max: u32) -> u64 {
        let offers = if injected_bugs::is_enabled(Bug::ForgetsOffers) { 0 } else { self.open_offer_count() };
        u64::from(active_max).saturating_sub(self.active_count + offers)
    }

    /// Expires the offers from before the last sweep.
    pub(crate) fn expire_old_offers(&mut self) {
        for queue in [&mut self.priority_queue, &mut self.normal_queue] {
            queue.expired_up_to = queue.old_offers_up_to;
            queue.old_offers_up_to = queue.last_offered_or_skipped;
            queue.old_offers = std::mem::take(&mut queue.new_offers);
        }
    }

    /// Removes all waiting users and all offers.
    pub(crate) fn clear_waiting_and_offers(&mut self) {
        for queue in [&mut self.priority_queue, &mut self.normal_queue] {
            let issued = queue.last_number;
            *queue = Queue {
                last_number: issued,
                last_offered_or_skipped: issued,
                old_offers_up_to: issued,
                expired_up_to: issued,
                ..Queue::default()
            };
        }
    }

    /// Counts the end of an ACTIVE place.
    pub(crate) fn record_active_user_left(&mut self, now: Timestamp) {
        let (this_minute, last_minute) = self.recent_end_counts(now);
        self.last_end_minute = now.as_millis() / MINUTE_MS;
        self.ends_in_minute = this_minute + 1;
        self.ends_in_previous_minute = last_minute;
        self.active_count -= 1;
    }

    /// Returns the numbers of places that ended in this minute and in the one before.
    fn recent_end_counts(&self, now: Timestamp) -> (u64, u64) {
        match (now.as_millis() / MINUTE_MS).saturating_sub(self.last_end_minute) {
            0 => (self.ends_in_minute, self.ends_in_previous_minute),
            1 => (0, self.ends_in_minute),
            _ => (0, 0),
        }
    }
}

/// The state of a place.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum PlaceState {
    /// Never stored.
    Unspecified = 0,
    /// The user has not entered yet.
    Waiting = 1,
    /// The user can order.
    Active = 2,
    /// An order of the user is complete.
    Completed = 3,
    /// The time is up, or the user left.
    Expired = 4,
}

impl PlaceState {
    /// Returns the public name.
    pub fn name(self) -> &'static str {
        match self {
            PlaceState::Unspecified => "UNSPECIFIED",
            PlaceState::Waiting => "WAITING",
            PlaceState::Active => "ACTIVE",
            PlaceState::Completed => "COMPLETED",
            PlaceState::Expired => "EXPIRED",
        }
    }

    /// Returns whether `to` can follow this state.
    pub fn can_become(self, to: PlaceState) -> bool {
        use PlaceState::{Active, Completed, Expired, Waiting};
        matches!((self, to), (Waiting, Active | Expired) | (Active, Waiting | Completed | Expired))
    }

    /// Returns whether the place has ended or does not exist.
    pub fn is_ended_or_absent(self) -> bool {
        !self.can_become(PlaceState::Expired)
    }
}

/// A user's place in a line.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Place {
    #[prost(string, tag = "1")]
    pub user: String,
    #[prost(enumeration = "PlaceState", tag = "2")]
    pub state: i32,
    /// Whether the place is in the priority queue.
    #[prost(bool, tag = "3")]
    pub priority: bool,
    /// The number in that queue.
    #[prost(uint64, tag = "4")]
    pub number: u64,
    /// The generation of the command that created the place. A later place of the user has a higher one.
    #[prost(uint64, tag = "5")]
    pub created_generation: u64,
    /// The time at which an ACTIVE place expires, in Unix milliseconds.
    #[prost(uint64, tag = "6")]
    pub ends_at: u64,
    /// Whether an order has extended the place, which only the first does. From feature level 3 on, a failed or
    /// cancelled order does not count.
    #[prost(bool, tag = "7")]
    pub is_extended_by_order: bool,
    /// The id of the trigger that ends the place.
    #[prost(string, tag = "8")]
    pub expiry_trigger_id: String,
    /// The id of the order that extended the place. Recorded from feature level 3 on.
    #[prost(string, tag = "9")]
    pub extending_order_id: String,
    /// The milliseconds that this order added to `ends_at`.
    #[prost(uint64, tag = "10")]
    pub extension_ms: u64,
    /// The number of times that it went to the end of the line.
    #[prost(uint32, tag = "11")]
    pub rejoin_count: u32,
}

impl Place {
    /// Returns the state at `now`. A place expires on time even if its trigger has not run yet.
    pub fn state_at(&self, now: Timestamp) -> PlaceState {
        match self.state() {
            PlaceState::Active if now.as_millis() >= self.ends_at => PlaceState::Expired,
            state => state,
        }
    }
}
