//! Sending gifts: the attempts that executors start, and the tasks before and after a burst.
//!
//! A *turn* is the cluster's permission for one executor to send a gift on one channel. A *round* is a series of turns;
//! the next round starts only if no message was accepted. A *burst* is a minute in which many gifts are due. Its gifts
//! are *prepared*: their links and codes are stored in advance, so that their first turns are cheap. After sending,
//! they are *settled*: their own rows are updated, and their reminders and delivery checks are scheduled.
//!
//! `turns` has the calls that start turns, with the fast path for prepared gifts. `deliver` starts the other turns, and
//! serves executors' other calls. `turn_request` reads on which channels an executor cannot send.
//! `overdue` finds the messages for which settling waits.

pub(crate) mod deliver;
pub(crate) mod overdue;
pub(crate) mod prepare;
pub(crate) mod settle;
pub(crate) mod turn_request;
pub(crate) mod turns;
