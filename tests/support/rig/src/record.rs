//! Builds the history that the gift checkers need: the responses to callers, what the providers saw, and the final
//! state.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use anyhow::{Context, Result};
use checkers::Violation;
use checkers::gifts::history::{
    Answer, Books, Call, Capture, FinalGift, Gifts, Kind, Message, Outcome, Refund, Request, State,
};
use checkers::gifts::{Options, check};
use checkers::history::Key;
use client::Error;
use fakes::toss::Ledger;
use futures::{StreamExt, TryStreamExt};
use parking_lot::Mutex;
use proto::gift::v1 as gift;
use proto::gift::v1::GiftState;
use proto::payment::v1::{GetPaymentRequest, ReconcileResponse};

use crate::business::links;
use crate::world::World;

/// The number of concurrent reads.
const READS: usize = 16;

/// The calls so far, with their results.
#[derive(Default)]
pub(crate) struct Record {
    calls: Mutex<Vec<Call>>,
}

impl Record {
    /// Records a call and its result.
    pub fn add(&self, id: &str, request: Request, answer: Result<(Option<gift::Gift>, u64, bool), Error>) {
        let outcome = match answer {
            Ok((gift, log_index, replayed)) => {
                let state = state(gift.unwrap_or_default().state());
                Outcome::Done(Answer { state, log_index, replayed, code: None })
            }
            Err(error) => refused(&error),
        };
        let returned_us = (!matches!(outcome, Outcome::Unknown { .. })).then_some(0);
        let call = Call { client: 0, gift: key(id), request, invoked_us: 0, returned_us, outcome };
        self.calls.lock().push(call);
    }

    /// Runs the checkers, and returns the violations.
    ///
    /// `recipients` must have the id and the recipient's address of every gift in the run. `clock_error_us` is the
    /// largest possible difference between the clocks of the nodes and of the providers.
    pub async fn judge(
        &self,
        world: &World,
        recipients: &[(String, String)],
        clock_error_us: i64,
    ) -> Result<Vec<Violation>> {
        let end_ms = world.clock().now().await?.as_millisecond();
        let waiting = waiting(world).await?;
        let at_end = futures::stream::iter(recipients)
            .map(|(id, _)| last(world, id, waiting.contains(id)))
            .buffered(READS)
            .try_collect()
            .await?;
        let messages = recipients.iter().flat_map(|(id, address)| {
            let seen = world.fakes().inbox().at(address);
            seen.into_iter().map(|message| Message {
                gift: key(id),
                // These runs have no acceptances, transfers or reminders, so every message to a recipient is the gift.
                kind: Kind::Gift,
                channel: message.channel.to_owned(),
                link: links(&message).first().map(|link| digest(link)),
                key: message.tag.clone().unwrap_or_default(),
                delivered: true,
                at_us: message.at.as_microsecond(),
            })
        });
        let messages = messages.collect();
        let money = money(&world.books().await?.ours, &world.fakes().toss().ledger(recipients.len()));
        let record = Gifts { calls: self.calls.lock().clone(), messages, at_end, ..money };
        Ok(check(&record, &Options { end_ms, clock_error_us }))
    }
}

/// Returns a history that has only the cluster's ledger, and the provider's captures and refunds.
pub fn money(ours: &ReconcileResponse, theirs: &Ledger) -> Gifts {
    let total = ours.total.unwrap_or_default();
    let captured = theirs.payments.iter().filter(|entry| entry.captured_won > 0);
    let refunded = theirs.payments.iter().filter(|entry| entry.refunded_won > 0);
    Gifts {
        captures: captured.map(|entry| Capture { gift: key(&entry.order_id), won: entry.captured_won }).collect(),
        refunds: refunded.map(|entry| Refund { gift: key(&entry.order_id), won: entry.refunded_won }).collect(),
        books: Books {
            captured: total.captured_won,
            held: total.held_won,
            in_transit: total.in_transit_won,
            delivered: total.delivered_won,
            refunded: total.refunded_won,
        },
        ..Gifts::default()
    }
}

/// Returns the ids of the gifts that need manual review.
async fn waiting(world: &World) -> Result<BTreeSet<String>> {
    let mut found = BTreeSet::new();
    let mut page_token = String::new();
    loop {
        let request = gift::ListAttentionRequest { page_size: 100, page_token, ..Default::default() };
        let page = world.client().list_attention(request).await.context("list the gifts that need manual review")?;
        found.extend(page.gifts.into_iter().map(|gift| gift.id));
        page_token = page.next_page_token;
        if page_token.is_empty() {
            return Ok(found);
        }
    }
}

async fn last(world: &World, id: &str, attention: bool) -> Result<FinalGift> {
    let gift = world.gift(id).await.with_context(|| format!("read {id}"))?;
    let request = GetPaymentRequest { id: id.to_owned(), ..Default::default() };
    let payment = world.client().get_payment(request).await.with_context(|| format!("read the payment of {id}"))?;
    let send_at = gift.send_at.unwrap_or_default();
    Ok(FinalGift {
        gift: key(id),
        state: state(gift.state()),
        captured_won: payment.captured_won,
        send_at_ms: send_at.seconds * 1_000 + i64::from(send_at.nanos) / 1_000_000,
        transferred: gift.transferred,
        expired: gift.events.iter().any(|event| event.state() == GiftState::Expired),
        attention,
        by_sender: false,
        shop: gift.shop,
    })
}

/// Returns the key of a gift in the history.
pub fn key(id: &str) -> Key {
    Key::new("default", id)
}

/// Hashes a link or a code. They are secrets, and the history only needs to distinguish them.
pub fn digest(secret: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    secret.hash(&mut hasher);
    hasher.finish()
}

/// Converts a state of the API to that of the history.
pub fn state(state: GiftState) -> State {
    State::from_name(state.as_str_name()).unwrap_or(State::Absent)
}

fn refused(error: &Error) -> Outcome {
    let reason = error.to_string();
    match error.repeat() {
        client::Repeat::NotExecuted => Outcome::Failed { reason },
        client::Repeat::MaybeExecuted => Outcome::Unknown { reason },
        client::Repeat::Never => match error.reason() {
            Some(name) => Outcome::Refused { reason: name.as_str().to_owned(), state: None },
            None => Outcome::Unknown { reason },
        },
    }
}
