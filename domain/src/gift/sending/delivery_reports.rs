//! Checks whether a message that a provider accepted was delivered. Providers learn only minutes later that a number
//! does not exist.
//!
//! An undelivered message is sent again as a notification on the next channel. If no channel is left, the gift needs
//! manual review. So does a gift whose message is still pending or unknown at the last check. Once the link
//! has [arrived](super::arrival), only a resend still goes on to the next channel, and nothing needs review.
//!
//! A failure because of the account costs no channel: the link is sent again, for up to a day.

use prost::Message;
use scheduler::domain::DomainError;
use scheduler::lane::Class;
use scheduler::time::Delay;
use scheduler::upgrade::{LEVEL_0_4, LEVEL_0_5};

use crate::base::business::Answered;
use crate::base::context::Context;
use crate::base::triggers::{self, Planned, Purpose};
use crate::notification::{self, Channel, Fate, News, Notification, Told};

use super::send::OUTAGE_MAX;
use super::{arrival, undelivered};
use crate::gift::{Found, Gift, ResolveSend, SendWork, State, add_event, load, notify, save};

/// The delay before the first check. Most messages have arrived or failed by then.
const ASK_AFTER: Delay = Delay::from_secs(300);
/// The error stored for a channel that accepted the message and did not deliver it.
const NOT_DELIVERED: &str = "NOT_DELIVERED";

/// Applies an executor's result for a notification.
pub(crate) fn told(cx: &mut Context, command: Told) -> Result<Answered<()>, DomainError> {
    let gift = command.gift.clone();
    let news = notification::told(cx, command)?;
    let replayed = news.is_none();
    if let Some(news) = news.filter(|news| news.news().has_link()) {
        link_told(cx, &gift, &news)?;
    }
    Ok(Answered { replayed, ..Answered::now(()) })
}

/// Updates the gift after a notification with its link was sent or became obsolete.
fn link_told(cx: &mut Context, id: &str, news: &Notification) -> Result<(), DomainError> {
    let brings_gift = news.news().brings_gift();
    if !brings_gift && !cx.has_level_0_2() {
        return Ok(());
    }
    let Some(mut gift) = load(cx, id)? else { return Ok(()) };
    // An obsolete notification, or one for an earlier holder, did not deliver the current link.
    let has_link = news.fate() == Fate::Told && (news.holder == 0 || news.holder == gift.holder);
    if cx.has_level_0_2() && !has_link {
        return Ok(());
    }
    if undelivered::settle(cx, &mut gift)? {
        save(cx, &mut gift)?;
    }
    if brings_gift { schedule_check(cx, &gift, news.channel(), &news.provider_id) } else { Ok(()) }
}

/// Schedules a delivery check for a message with the gift's link, if its channel has delivery reports.
pub(crate) fn schedule_check(
    cx: &mut Context,
    gift: &Gift,
    channel: Channel,
    provider_id: &str,
) -> Result<(), DomainError> {
    if !cx.has_level_0_2() || !matches!(channel, Channel::Kakao | Channel::Sms) || provider_id.is_empty() {
        return Ok(());
    }
    let round = gift.sending.as_ref().map_or(0, |sending| sending.round);
    let work = SendWork { gift: gift.id.clone(), round, channel: channel.into(), provider_id: provider_id.into() };
    triggers::plan(
        cx,
        Planned {
            subject: &gift.id,
            purpose: Purpose::Find,
            topic: triggers::GIFT_FIND,
            due: cx.now().after(ASK_AFTER),
            local: None,
            payload: work.encode_to_vec(),
            class: Class::Low,
            // Check for more than a day: that is how long providers retry a phone that is off.
            retry: triggers::retry(40, 300_000, 3_600_000),
        },
    )?;
    Ok(())
}

/// Applies a provider's delivery report for a gift that was sent.
pub(crate) fn apply_report(
    cx: &mut Context,
    mut gift: Gift,
    command: &ResolveSend,
) -> Result<Answered<Gift>, DomainError> {
    if cx.has_level_0_3() && command.found() == Found::Nothing {
        return unconfirmed(cx, gift, &command.provider_id);
    }
    if cx.level() >= LEVEL_0_4 && command.found() == Found::Sent {
        return delivered(cx, gift, &command.provider_id);
    }
    let has_failed = command.found() == Found::NotSent && !command.provider_id.is_empty();
    if !cx.has_level_0_2() || !has_failed || !gift.state().is_held() {
        return Ok(Answered::again(gift));
    }
    let (news, mut failed) = notification::not_delivered(cx, &gift.id, gift.holder, &command.provider_id)?;
    // The report may be about the original gift message, if its link is still the current one.
    let own = gift.sending.as_mut().and_then(|sending| sending.sent.as_mut()).filter(|_| gift.holder == 1);
    let mut is_own = false;
    if let Some(own) = own {
        is_own = own.provider_id == command.provider_id && own.error.is_empty();
        if is_own {
            NOT_DELIVERED.clone_into(&mut own.error);
        }
        if !own.error.is_empty() {
            failed.push(own.channel());
        }
    }
    let Some(news) = news.or(is_own.then_some(News::Arrived)) else { return Ok(Answered::again(gift)) };
    let has_arrived = arrival::is_proven(cx, &gift);
    if has_arrived && (is_own || gift.resent_at.is_empty()) {
        add_event(cx, &mut gift, "a message has failed, but the recipient has the link");
        save(cx, &mut gift)?;
        return Ok(Answered::now(gift));
    }
    let failed_last = |channels: &mut Vec<Channel>| channels.sort_by_key(|channel| failed.contains(channel));
    if wait_for_account(cx, &mut gift, command) && notify::send_on(cx, &gift, news, failed_last)? {
        save(cx, &mut gift)?;
        return Ok(Answered::now(gift));
    }
    let goes_on = gift.is_valid_at(cx.now()) && notify::send_except(cx, &gift, news, &failed)?;
    let what =
        if goes_on { "its message reached nobody, the next channel is tried" } else { "its message reached nobody" };
    add_event(cx, &mut gift, what);
    save(cx, &mut gift)?;
    if !goes_on {
        gift = undelivered::mark(cx, &gift.id)?;
    }
    Ok(Answered::now(gift))
}

/// Records a failure of the account as an outage. Returns whether the gift keeps its channels.
fn wait_for_account(cx: &Context, gift: &mut Gift, report: &ResolveSend) -> bool {
    if cx.level() < LEVEL_0_5 || !report.account || !gift.is_valid_at(cx.now()) {
        return false;
    }
    let now = cx.now().as_millis();
    let sending = gift.sending.get_or_insert_default();
    let waited_ms = now.saturating_sub(sending.waiting_since);
    // A message gets its report within about a day, so an older outage has ended.
    if sending.waiting_since == 0 || waited_ms > 3 * OUTAGE_MAX.as_millis() {
        sending.waiting_since = now;
        add_event(cx, gift, "a provider is down, it waits");
        return true;
    }
    waited_ms <= OUTAGE_MAX.as_millis()
}

/// Records that the holder has the link, if the delivered message contained the current one.
fn delivered(cx: &mut Context, mut gift: Gift, provider_id: &str) -> Result<Answered<Gift>, DomainError> {
    if !gift.state().is_held() || gift.arrived || !has_current_link(cx, &gift, provider_id)? {
        return Ok(Answered::again(gift));
    }
    arrival::record(cx, &mut gift);
    undelivered::settle(cx, &mut gift)?;
    save(cx, &mut gift)?;
    Ok(Answered::now(gift))
}

/// Returns whether this message contains the current link, and is not known to have failed.
fn has_current_link(cx: &Context, gift: &Gift, provider_id: &str) -> Result<bool, DomainError> {
    if provider_id.is_empty() {
        return Ok(false);
    }
    let own = gift.sending.as_ref().and_then(|sending| sending.sent.as_ref()).filter(|_| gift.holder == 1);
    let is_own = own.is_some_and(|own| own.provider_id == provider_id && own.error.is_empty());
    Ok(is_own || notification::may_have_brought_link(cx, &gift.id, gift.holder, provider_id)?)
}

/// Puts a gift up for manual review, because the last check found the message with its link neither delivered nor
/// failed. The message may still arrive, so no other channel is tried.
fn unconfirmed(cx: &mut Context, mut gift: Gift, provider_id: &str) -> Result<Answered<Gift>, DomainError> {
    // A later holder can inherit the state ACCEPTED without ever seeing the link.
    let has_link = gift.state() == State::Accepted && gift.holder == 1 || arrival::is_proven(cx, &gift);
    let is_open = gift.state().is_held() && !has_link && !undelivered::is_marked(&gift);
    if !is_open || !has_current_link(cx, &gift, provider_id)? {
        return Ok(Answered::again(gift));
    }
    add_event(cx, &mut gift, arrival::UNCONFIRMED_EVENT);
    save(cx, &mut gift)?;
    Ok(Answered::now(undelivered::mark(cx, &gift.id)?))
}
