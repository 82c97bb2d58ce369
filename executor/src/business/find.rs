//! `gift.find`: finds out whether a gift was sent, and whether a message that a provider took reached anybody.

use std::time::{Duration, SystemTime};

use client::Client;
use futures::future::BoxFuture;
use proto::gift::v1::{Channel, GetLinkRequest, SendFound, SendWork, send_found::Kind};

use crate::delivery::Delivery;
use crate::handler::Handler;
use crate::outcome::Outcome;
use crate::providers::message::FindOutcome;

use super::messengers::Messengers;
use super::result::{self, Report};
use super::{person, turns};

/// Attempts in which a provider may fail to answer before a human is asked: with the pauses of the trigger, about two hours.
const ATTEMPTS_MAX: u32 = 19;
/// Attempts in which a message may still be on its way before it goes to manual review: about a day.
const RESULT_ATTEMPTS_MAX: u32 = 28;

/// Asks the provider for a message that may have been sent, and reports [`SendFound`].
///
/// A message counts as sent if the provider lists it and does not report it as failed. If the provider does not answer
/// for some hours, the gift goes to manual review. With SMTP, which cannot be queried, that happens at once.
/// A message that is not listed is searched for again, once the call of the gift's last turn would be listed.
///
/// Work that names a message is about one that was taken: it is reported as not sent when its provider says that it reached nobody, and
/// asked about for a day while that is open. After that it is reported as unknown, which starts a manual review.
#[derive(Clone)]
pub struct FindGift {
    client: Client,
    messengers: Messengers,
    settle: Duration,
}

impl FindGift {
    /// At these providers. `settle` is how long one that lists what it took may take to list it.
    pub fn new(client: Client, messengers: Messengers, settle: Duration) -> Self {
        FindGift { client, messengers, settle }
    }

    async fn result(&self, delivery: &Delivery, work: &SendWork) -> Outcome {
        let said = match self.messengers.on(work.channel()) {
            Some(provider) => provider.result(&work.provider_id).await,
            None => FindOutcome::CannotTell { reason: format!("no provider for {:?} here", work.channel()) },
        };
        let open = match said {
            FindOutcome::Found { delivered: None, .. } => Some("it is on its way".to_owned()),
            FindOutcome::CannotTell { ref reason } => Some(reason.clone()),
            _ => None,
        };
        if let Some(error) = open.filter(|_| delivery.attempt() < RESULT_ATTEMPTS_MAX) {
            return Outcome::retry(error);
        }
        let kind = match said {
            FindOutcome::Found { delivered: Some(false), .. } => Kind::NotSent,
            FindOutcome::Found { delivered: Some(true), .. } => Kind::Sent,
            _ => Kind::Unspecified,
        };
        // This provider never reports results. Without the message's id, the report starts no manual review.
        let provider_id = if said == FindOutcome::NotFound { String::new() } else { work.provider_id.clone() };
        SendFound { gift: work.gift.clone(), kind: kind.into(), provider_id }.report()
    }

    async fn find(self, delivery: Delivery) -> Result<Outcome, Outcome> {
        let work: SendWork = result::work(&delivery)?;
        if !work.provider_id.is_empty() {
            return Ok(self.result(&delivery, &work).await);
        }
        let (namespace, gift_id) = (delivery.namespace().to_owned(), work.gift.clone());
        let request = GetLinkRequest { namespace, gift_id, holder: 0 };
        let about = self.client.get_link(request).await.map_err(|error| result::refused(&error))?;
        let found =
            |kind: Kind, provider_id| SendFound { gift: work.gift.clone(), kind: kind.into(), provider_id }.report();
        if about.channel() == Channel::Unspecified {
            // Nothing was begun, or it is settled: of a settled gift the report changes nothing.
            return Ok(found(Kind::Unspecified, String::new()));
        }
        let recipient = about.recipient.clone().unwrap_or_default();
        let provider = self.messengers.on(about.channel());
        let (Some(provider), Some(to)) = (provider, person::address(&recipient, about.channel())) else {
            let error = format!("no provider or no address for {:?} here", about.channel());
            return give_up_or(delivery.attempt(), error, || found(Kind::Unspecified, String::new()));
        };
        let begun = about.begun.and_then(|at| at.try_into().ok()).unwrap_or(SystemTime::UNIX_EPOCH);
        // `begun` is the time of the first turn. The last one may be much newer, so the pause counts from now.
        match provider.query_twice(&about.idempotency_key, &to, begun, turns::listed_within(self.settle)).await {
            FindOutcome::Found { delivered: Some(false), provider_id } => Ok(found(Kind::NotSent, provider_id)),
            FindOutcome::Found { provider_id, .. } => Ok(found(Kind::Sent, provider_id)),
            FindOutcome::NotFound => Ok(found(Kind::NotSent, String::new())),
            FindOutcome::CannotTell { .. } if !provider.can_be_asked() => Ok(found(Kind::Unspecified, String::new())),
            FindOutcome::CannotTell { reason } => {
                give_up_or(delivery.attempt(), reason, || found(Kind::Unspecified, String::new()))
            }
        }
    }
}

impl Handler for FindGift {
    fn handle(&self, delivery: Delivery) -> BoxFuture<'static, Outcome> {
        let handler = self.clone();
        Box::pin(async move { handler.find(delivery).await.unwrap_or_else(|outcome| outcome) })
    }
}

/// Again, or at the last attempt what a human is told.
fn give_up_or(attempt: u32, error: String, give_up: impl FnOnce() -> Outcome) -> Result<Outcome, Outcome> {
    if attempt < ATTEMPTS_MAX { Err(Outcome::retry(error)) } else { Ok(give_up()) }
}
