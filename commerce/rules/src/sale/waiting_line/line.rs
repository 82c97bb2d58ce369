//! The waiting line. Users join, enter when it is their turn, and leave. After every change, as many users as there is
//! room for get an offer to enter.
//!
//! A user's entry in the line is a *place*. The [parent module](super) shows its states. The line has two queues,
//! `priority` and `normal`, and a place has a *number* in one of them. `departures` stores the numbers of users who
//! left before their turn. A place *rejoins* when its time to order is up and it goes back to the end of the line.
//!
//! A place's *position* is 1 if it gets the next offer of its queue, and 0 if it has had its offer or does not wait. A
//! user who has entered is *active*, and may order.

use business::{CommandOutcome, Context, Detail, Refusal, stored};
use scheduler::domain::DomainError;
use scheduler::injected_bugs::{self, Bug};
use scheduler::store::{Read, StoreError};
use scheduler::time::Timestamp;

use super::departures;
use super::line_record::{LineCounters, LineSettings, Place, PlaceState};
use crate::base::apply_rules::ApplyRule;
use crate::base::triggers::{self, Purpose};
use crate::base::user_id::check_user_id;
use crate::base::{keys, subject};
use crate::sale::command::{Answer, ChangePlaceInLine, CommandKind, ExpireOffers, LineAction};
use crate::sale::ordering::order_record::Order;
use crate::sale::record::{Sale, State};
use crate::sale::timer;

/// The time between two `ExpireOffers` commands. An unused offer expires at the second one after it was made, so it
/// lasts for one to two intervals.
const OFFER_EXPIRY_INTERVAL_MS: u64 = 20_000;

/// The state of a line for one user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LineStatus {
    pub sale: Sale,
    pub counters: LineCounters,
    /// The user's newest place.
    pub place: Option<Place>,
}

/// Returns the state of a line for a user, or `None` if the sale does not exist. It costs three point reads.
pub fn line_status(rows: &dyn Read, namespace: &str, sale: &str, user: &str) -> Result<Option<LineStatus>, StoreError> {
    let Some(stored_sale) = stored::read(rows, "sale", &keys::sale(namespace, sale))? else { return Ok(None) };
    let place = stored::read(rows, "place", &keys::place_in_line(namespace, sale, user))?;
    Ok(Some(LineStatus { sale: stored_sale, counters: read_counters(rows, namespace, sale)?, place }))
}

pub(crate) fn read_counters(rows: &dyn Read, namespace: &str, sale: &str) -> Result<LineCounters, StoreError> {
    Ok(stored::read(rows, "line", &keys::line_counters(namespace, sale))?.unwrap_or_default())
}

impl LineStatus {
    /// Returns whether a command would change anything, or its rejection. The leader checks this first, so that
    /// duplicates and rejections cost no log entry.
    pub fn would_be_changed_by(&self, command: &ChangePlaceInLine, now: Timestamp) -> Result<bool, Refusal> {
        // The generation identifies the place that the command is for. 0 means the user's newest place.
        let place = self
            .place
            .as_ref()
            .filter(|place| command.created_generation == 0 || command.created_generation == place.created_generation);
        // `state()` is the stored state. `state_at` also counts an expiry whose trigger has not run yet.
        let state = place.map_or(PlaceState::Unspecified, |place| place.state_at(now));
        match (command.action(), place) {
            (_, Some(_)) if self.is_due_to_rejoin(now) => Ok(true),
            (LineAction::Join, _) if state.is_ended_or_absent() => self.check_join(now).map(|()| true),
            (LineAction::Join, _) => Ok(false),
            (LineAction::Enter, _) if state == PlaceState::Active => Ok(false),
            (LineAction::Enter, Some(place)) if state == PlaceState::Waiting => {
                if self.sale.state(now) == State::Closed {
                    return Err(self.sale.closed_error());
                }
                let position = self.counters.position(place);
                if position > 0 {
                    let details = [Detail::text("state", state.name()), Detail::text("position", position)];
                    return Err(Refusal::from_public_reason(
                        "NOT_ADMITTED",
                        format!("the user still waits, at position {position}"),
                        details,
                    ));
                }
                self.sale.check_open(now).map(|()| true)
            }
            (LineAction::Enter, _) => Err(not_admitted_error(state)),
            (LineAction::Leave, Some(_)) => Ok(!state.is_ended_or_absent()),
            (LineAction::Leave, None) => Err(Refusal::not_found("place")),
            (LineAction::Expire, _) => Ok(place.is_some_and(|place| place.state() == PlaceState::Active)),
            (LineAction::Unspecified, _) => Ok(true),
        }
    }

    /// Returns whether the place's time is up, and its trigger has yet to send it to the end of the line.
    fn is_due_to_rejoin(&self, now: Timestamp) -> bool {
        self.place.as_ref().is_some_and(|place| {
            place.state() == PlaceState::Active && now.as_millis() >= place.ends_at && may_rejoin(&self.sale, place)
        })
    }

    /// Returns the status after the place has rejoined the line, if that is due and its trigger has not run yet. Such a
    /// place must never be shown as EXPIRED, because clients then stop polling.
    pub fn preview_rejoin_if_due(&self, now: Timestamp) -> Option<LineStatus> {
        let mut next = self.is_due_to_rejoin(now).then(|| self.clone())?;
        next.counters.rejoin(next.place.as_mut()?, now);
        Some(next)
    }

    fn check_join(&self, now: Timestamp) -> Result<(), Refusal> {
        let Some(settings) = &self.sale.line else {
            return Err(Refusal::from_public_reason(
                "WRONG_STATE",
                "the sale has no waiting line: users can order without one",
                [],
            ));
        };
        match self.sale.state(now) {
            State::Closed => Err(self.sale.closed_error()),
            State::Scheduled if now.as_millis() < settings.opens_at => {
                let opens = Detail::timestamp("opensAt", settings.opens_at.min(self.sale.opens_at));
                Err(Refusal::from_public_reason("NOT_OPEN", "the line is not open yet", [opens]))
            }
            _ if self.counters.waiting_count() >= u64::from(settings.waiting_max) => {
                let waiting = self.counters.waiting_count();
                Err(Refusal::from_public_reason(
                    "LINE_FULL",
                    format!("the line is full: {waiting} users wait"),
                    [Detail::text("waiting", waiting)],
                ))
            }
            _ => Ok(()),
        }
    }

    /// Estimates the wait at this position, including the time until the sale opens.
    pub fn estimated_wait_ms(&self, position: u64, now: Timestamp) -> u64 {
        let settings = line_settings(&self.sale);
        let is_normal = self.place.as_ref().is_some_and(|place| !place.priority);
        let LineCounters { priority_queue: priority, normal_queue: normal, .. } = &self.counters;
        let priority_users_ahead = if is_normal { priority.waiting_count() } else { 0 };
        let own_queue = if is_normal { normal } else { priority };
        // A position also counts users who left.
        let users = priority_users_ahead + position.min(own_queue.waiting_count());
        let room = self.counters.free_capacity(settings.active_max);
        let until_open = self.sale.opens_at.saturating_sub(now.as_millis());
        if position == 0 {
            0
        } else {
            until_open + self.counters.estimated_wait_ms(&settings, users.saturating_sub(room), now)
        }
    }

    fn into_answer(self) -> Answer {
        Answer { sale: Some(self.sale), line_counters: Some(self.counters), place: self.place, ..Answer::default() }
    }
}

fn line_settings(sale: &Sale) -> LineSettings {
    sale.line.clone().unwrap_or(LineSettings::ADMIT_ALL)
}

fn may_rejoin(sale: &Sale, place: &Place) -> bool {
    place.ends_at < sale.effective_closes_at()
        && sale.line.as_ref().is_some_and(|settings| place.rejoin_count < settings.rejoin_max)
}

/// Returns the rejection for a user whose place is not ACTIVE.
pub fn not_admitted_error(state: PlaceState) -> Refusal {
    let text = match state {
        PlaceState::Unspecified => {
            return Refusal::from_public_reason("NOT_ADMITTED", "the user has no place in the line: join it first", []);
        }
        PlaceState::Waiting | PlaceState::Active => "the user is in the line and has not entered yet",
        PlaceState::Completed => "the user's place ended with an order: join the line again",
        PlaceState::Expired => "the user's place has expired: join the line again",
    };
    Refusal::from_public_reason("NOT_ADMITTED", text, [Detail::text("state", state.name())])
}

pub(crate) fn apply(cx: &mut Context, command: &ChangePlaceInLine) -> Result<CommandOutcome<Answer>, DomainError> {
    check_user_id("user_id", &command.user)?;
    let status =
        line_status(cx, cx.namespace(), &command.sale, &command.user)?.ok_or_else(|| Refusal::not_found("sale"))?;
    if !status.would_be_changed_by(command, cx.now())? {
        return Ok(CommandOutcome::replayed(status.into_answer()));
    }
    let is_due_to_rejoin = status.is_due_to_rejoin(cx.now());
    let LineStatus { sale, counters: mut line, place } = status;
    let mut place = place.unwrap_or_default();
    match command.action() {
        LineAction::Join | LineAction::Enter | LineAction::Expire if is_due_to_rejoin => {
            rejoin_or_expire(cx, &sale, &mut line, &mut place)?
        }
        LineAction::Join => {
            // The trigger that ends the previous place may not have run yet.
            end_place(cx, &sale.id, &mut line, &mut place, PlaceState::Expired)?;
            place = join(cx, command, &mut line, &place)?;
            if injected_bugs::is_enabled(Bug::PriorityPushesBack) && place.priority && line.normal_queue.new_offers > 0
            {
                line.normal_queue.last_offered_or_skipped -= 1;
                line.normal_queue.new_offers -= 1;
            }
        }
        LineAction::Enter => enter(cx, &sale, &mut line, &mut place)?,
        // An order has extended the user's time since this trigger was scheduled.
        LineAction::Expire if cx.now().as_millis() < place.ends_at => schedule_place_end(cx, &sale, &mut place)?,
        LineAction::Leave | LineAction::Expire => end_place(cx, &sale.id, &mut line, &mut place, PlaceState::Expired)?,
        LineAction::Unspecified => {
            return Err(DomainError::Halt("a move in a line that this build does not know".to_owned()));
        }
    }
    save_place(cx, &sale.id, &place)?;
    make_offers_and_save(cx, &sale, &mut line)?;
    Ok(CommandOutcome::applied(LineStatus { sale, counters: line, place: Some(place) }.into_answer()))
}

/// Makes a new place. A user gets the former number back if the offers have not reached it yet: other users' positions
/// still count it, so they lose nothing, and leaving and joining uses up no numbers.
fn join(
    cx: &mut Context,
    command: &ChangePlaceInLine,
    line: &mut LineCounters,
    former_place: &Place,
) -> Result<Place, DomainError> {
    let mut place = Place {
        user: command.user.clone(),
        state: PlaceState::Waiting.into(),
        priority: command.priority,
        created_generation: cx.generation().number(),
        ..Place::default()
    };
    let queue = line.queue_of(former_place);
    if cx.has(ApplyRule::RecordLineDepartures)
        && former_place.priority == place.priority
        && former_place.number > queue.last_offered_or_skipped
    {
        departures::remove(cx, &command.sale, queue, former_place)?;
        place.number = former_place.number;
    } else {
        line.enqueue(&mut place);
    }
    Ok(place)
}

fn enter(cx: &mut Context, sale: &Sale, line: &mut LineCounters, place: &mut Place) -> Result<(), DomainError> {
    let settings = line_settings(sale);
    if !line.queue_of(place).try_consume_offer(place.number) {
        // The user's offer has expired. The user moves to the priority queue, to get one of the next offers.
        place.priority = true;
        line.enqueue(place);
        make_offers(cx, sale, line)?;
        if !line.priority_queue.try_consume_offer(place.number) {
            return Ok(());
        }
    }
    place.state = PlaceState::Active.into();
    place.ends_at = cx.now().as_millis() + settings.active_for_ms;
    line.active_count += 1;
    line.entered_total += 1;
    schedule_place_end(cx, sale, place)
}

fn schedule_place_end(cx: &mut Context, sale: &Sale, place: &mut Place) -> Result<(), DomainError> {
    let end = ChangePlaceInLine {
        sale: sale.id.clone(),
        user: place.user.clone(),
        action: LineAction::Expire.into(),
        created_generation: place.created_generation,
        priority: false,
    };
    place.expiry_trigger_id = timer::schedule_command(
        cx,
        &subject::id_of_sale(&sale.id),
        Purpose::EndPlaceInLine,
        place.ends_at,
        CommandKind::ChangePlaceInLine(end),
    )?;
    Ok(())
}

/// Sends an ACTIVE place whose time is up to the end of the line, or ends it.
///
/// No place rejoins forever. An absent user does not take the next offer, and `rejoin_max` stops a page that takes
/// offers automatically.
fn rejoin_or_expire(
    cx: &mut Context,
    sale: &Sale,
    line: &mut LineCounters,
    place: &mut Place,
) -> Result<(), DomainError> {
    if !may_rejoin(sale, place) {
        return end_place(cx, &sale.id, line, place, PlaceState::Expired);
    }
    triggers::cancel_if_possible(cx, &place.expiry_trigger_id)?;
    line.rejoin(place, cx.now());
    Ok(())
}

/// Ends a place, if its state can lead to `new_state`.
fn end_place(
    cx: &mut Context,
    sale: &str,
    line: &mut LineCounters,
    place: &mut Place,
    new_state: PlaceState,
) -> Result<(), DomainError> {
    if !place.state().can_become(new_state) {
        return Ok(());
    }
    if place.state() == PlaceState::Active {
        line.record_active_user_left(cx.now());
    } else if cx.has(ApplyRule::RecordLineDepartures) && line.position(place) > 0 {
        departures::add(cx, sale, line.queue_of(place), place)?;
    } else {
        // Release the user's offer, if there is one. Below feature level 3, a number without an offer stays in its
        // queue, and the offer that it gets later expires unused.
        line.queue_of(place).try_consume_offer(place.number);
    }
    place.state = new_state.into();
    triggers::cancel_and_clear_id(cx, &mut place.expiry_trigger_id)
}

fn save_place(cx: &mut Context, sale: &str, place: &Place) -> Result<(), DomainError> {
    cx.notify_watchers(&place_watch_id(sale, &place.user));
    cx.put(&keys::place_in_line(cx.namespace(), sale, &place.user), place)
}

/// Returns the id under which watchers learn of a place's changes. It cannot collide with a trigger id.
pub fn place_watch_id(sale: &str, user: &str) -> String {
    format!("place {sale} {user}")
}

/// Makes offers if the sale is open, schedules their expiry, and writes the counters.
fn make_offers_and_save(cx: &mut Context, sale: &Sale, line: &mut LineCounters) -> Result<(), DomainError> {
    let mut has_more_offers_to_make = false;
    if sale.state(cx.now()) == State::Open {
        has_more_offers_to_make = make_offers(cx, sale, line)?;
    }
    if (line.open_offer_count() > 0 || has_more_offers_to_make) && line.offer_expiry_at == 0 {
        line.offer_expiry_at = cx.now().as_millis() + OFFER_EXPIRY_INTERVAL_MS;
        let expiry_command = CommandKind::ExpireOffers(ExpireOffers { sale: sale.id.clone() });
        timer::schedule_command(
            cx,
            &subject::id_of_sale(&sale.id),
            Purpose::ExpireOffers,
            line.offer_expiry_at,
            expiry_command,
        )?;
    }
    cx.put(&keys::line_counters(cx.namespace(), &sale.id), line)
}

/// Makes as many offers as there is room for, first to the priority queue. Returns true if it stopped early at the
/// limit of work for one command; the next change of the line, or the next `ExpireOffers`, then continues.
fn make_offers(cx: &mut Context, sale: &Sale, line: &mut LineCounters) -> Result<bool, DomainError> {
    let mut room = line.free_capacity(line_settings(sale).active_max);
    for (priority, queue) in [(true, &mut line.priority_queue), (false, &mut line.normal_queue)] {
        room -= departures::make_offers_skipping_leavers(cx, &sale.id, priority, queue, room)?;
        if queue.waiting_count() > 0 {
            return Ok(room > 0);
        }
    }
    Ok(false)
}

/// Makes offers after the sale has opened or its settings have changed.
pub(crate) fn make_offers_to_waiting_users(cx: &mut Context, sale: &Sale) -> Result<(), DomainError> {
    let mut line = read_counters(cx, cx.namespace(), &sale.id)?;
    if line.waiting_count() > 0 { make_offers_and_save(cx, sale, &mut line) } else { Ok(()) }
}

/// Expires old offers, if that is due. `offer_expiry_at` is 0 while no expiry is scheduled.
pub(crate) fn expire_offers(cx: &mut Context, sale: &Sale) -> Result<(), DomainError> {
    let mut line = read_counters(cx, cx.namespace(), &sale.id)?;
    if !(1..=cx.now().as_millis()).contains(&line.offer_expiry_at) {
        return Ok(());
    }
    line.expire_old_offers();
    if !injected_bugs::is_enabled(Bug::OffersNeverEnd) {
        line.offer_expiry_at = 0;
    }
    make_offers_and_save(cx, sale, &mut line)
}

/// Returns the end of a new order's *hold*, its time to be paid or approved. The first order of a place extends the
/// place to the end of its hold. The holds of later orders end with the place at the latest.
pub(crate) fn extend_place_for_order(cx: &mut Context, order: &Order, mut place: Place) -> Result<u64, DomainError> {
    if !place.is_extended_by_order {
        let added_ms = order.expires_at.saturating_sub(place.ends_at);
        place.is_extended_by_order = true;
        place.ends_at += added_ms;
        if cx.has(ApplyRule::RecordPlaceExtension) {
            place.extending_order_id = order.id.clone();
            place.extension_ms = added_ms;
        }
        save_place(cx, &order.sale, &place)?;
    }
    Ok(order.expires_at.min(place.ends_at))
}

/// Removes the time that an order added to its user's place, because the order failed or was cancelled.
///
/// The user's next order may extend the place again. It must be placed within the place's own time, so a place never
/// lasts longer than that time plus one hold.
pub(crate) fn undo_time_extension(cx: &mut Context, order: &Order) -> Result<(), DomainError> {
    let Some(LineStatus { sale, counters: mut line, place: Some(mut place) }) =
        line_status(cx, cx.namespace(), &order.sale, &order.user)?
    else {
        return Ok(());
    };
    if place.state() != PlaceState::Active || place.extending_order_id != order.id {
        return Ok(());
    }
    place.ends_at -= place.extension_ms;
    place.is_extended_by_order = false;
    place.extending_order_id = String::new();
    place.extension_ms = 0;
    // If the original end is still ahead, the place's trigger is already due at that time.
    if cx.now().as_millis() >= place.ends_at {
        rejoin_or_expire(cx, &sale, &mut line, &mut place)?;
        make_offers_and_save(cx, &sale, &mut line)?;
    }
    save_place(cx, &sale.id, &place)
}

/// Ends the place of a user whose order is complete, and admits the next user.
pub(crate) fn leave_after_completed_order(cx: &mut Context, sale: &str, user: &str) -> Result<(), DomainError> {
    let Some(LineStatus { sale, counters: mut line, place: Some(mut place) }) =
        line_status(cx, cx.namespace(), sale, user)?
    else {
        return Ok(());
    };
    let new_state = match (place.state(), place.state_at(cx.now())) {
        (_, PlaceState::Active) => PlaceState::Completed,
        // The payment took longer than the place lasted. The user needs no further turn.
        (PlaceState::Active, _) if may_rejoin(&sale, &place) => PlaceState::Expired,
        (PlaceState::Waiting, _) if place.rejoin_count > 0 => PlaceState::Expired,
        _ => return Ok(()),
    };
    end_place(cx, &sale.id, &mut line, &mut place, new_state)?;
    save_place(cx, &sale.id, &place)?;
    make_offers_and_save(cx, &sale, &mut line)
}
