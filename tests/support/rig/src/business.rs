//! The actions of senders, recipients and shops, as their apps and pages would perform them.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use client::Error;
use fakes::toss::Ledger;
use harness::wait;
use jiff::{SignedDuration, Timestamp};
use proto::gift::v1 as gift;
use proto::gift::v1::GiftState;
use proto::payment::v1::{ReconcileRequest, ReconcileResponse};
use proto::product::v1::{Product, PutProductRequest};

use crate::world::World;

/// The timeout for anything that a healthy system does at once.
const PATIENCE: Duration = Duration::from_secs(30);
/// The time limit for every partition to write a log entry.
const LEDGER_WITHIN: Duration = Duration::from_secs(60);

/// The ledgers of the cluster and of the payment provider.
#[derive(Clone, Debug)]
pub struct Books {
    /// The cluster's ledger, as of a time after the call to [`World::books`].
    pub ours: ReconcileResponse,
    /// The amounts that the provider has captured and refunded, in won.
    pub theirs: (i64, i64),
}

impl Books {
    pub fn new(ours: ReconcileResponse, theirs: &Ledger) -> Self {
        Books { ours, theirs: (theirs.captured_won.cast_signed(), theirs.refunded_won.cast_signed()) }
    }

    /// Describes each difference between the ledgers. The list is empty if they agree.
    pub fn differences(&self) -> Vec<String> {
        let total = self.ours.total.unwrap_or_default();
        let mut found = Vec::new();
        if self.ours.difference_won != 0 {
            found.push(format!("the cluster's ledger is out of balance by {} won", self.ours.difference_won));
        }
        for (what, ours, theirs) in
            [("captured", total.captured_won, self.theirs.0), ("refunded", total.refunded_won, self.theirs.1)]
        {
            if ours != theirs {
                found.push(format!("{what}: {ours} won in the cluster's ledger, {theirs} in the provider's"));
            }
        }
        found
    }
}

impl<P> World<P> {
    /// Puts a product on sale.
    pub async fn put_on_sale(&self, id: &str, brand: &str, name: &str, price_won: u64) -> Result<Product> {
        let product = Product {
            id: id.into(),
            name: name.into(),
            brand: brand.into(),
            price_won,
            on_sale: true,
            ..Product::default()
        };
        let request = PutProductRequest { product: Some(product), ..PutProductRequest::default() };
        self.client().put_product(request).await.with_context(|| format!("put {id} on sale"))
    }

    /// Reserves a gift, and waits until its payment is settled.
    pub async fn reserve(&self, request: gift::ReserveRequest) -> Result<gift::Gift> {
        let id = request.gift_id.clone();
        let answer = self.client().reserve_gift(request).await.with_context(|| format!("reserve {id}"))?;
        let gift = answer.gift.unwrap_or_default();
        if gift.state() != GiftState::PendingPayment {
            return Ok(gift);
        }
        self.until(&id, "to be settled", |gift| gift.state() != GiftState::PendingPayment).await
    }

    /// Reads a gift.
    pub async fn gift(&self, id: &str) -> Result<gift::Gift, Error> {
        self.client().get_gift(gift::GetGiftRequest { gift_id: id.into(), ..Default::default() }).await
    }

    /// Waits until a gift is in a state. After a timeout, the error contains the gift and the ends of the logs.
    pub async fn until_state(&self, id: &str, state: GiftState) -> Result<gift::Gift> {
        self.until(id, &format!("to be {state:?}"), |gift| gift.state() == state).await
    }

    async fn until(&self, id: &str, what: &str, met: impl Fn(&gift::Gift) -> bool) -> Result<gift::Gift> {
        let met = &met;
        wait::until(&format!("{id} {what}"), PATIENCE, || async move {
            let gift = self.gift(id).await.map_err(|error| error.to_string())?;
            if met(&gift) { Ok(gift) } else { Err(format!("{gift:?}")) }
        })
        .await
        .with_context(|| self.logs(20))
    }

    /// Opens a link and accepts the gift, as its recipient. Returns the code. Fails if the link is stale or the gift
    /// has ended.
    pub async fn accept(&self, link: &str) -> Result<String> {
        let token = token(link)?;
        let nonce = self.open(link).await?.nonce;
        let request = gift::AcceptGiftRequest { token, nonce, ..Default::default() };
        Ok(self.client().accept_gift(request).await.context("accept")?.code)
    }

    /// Returns the content of a link's page.
    pub async fn open(&self, link: &str) -> Result<gift::OpenGiftResponse> {
        let request = gift::OpenGiftRequest { token: token(link)?, ..Default::default() };
        self.client().open_gift(request).await.context("open the link")
    }

    /// Transfers a gift to another person, as its recipient. Fails if the link is stale or the gift can no longer be
    /// transferred.
    pub async fn transfer(&self, link: &str, to: gift::Party) -> Result<gift::Gift> {
        let nonce = self.open(link).await?.nonce;
        let request = gift::TransferGiftRequest { token: token(link)?, nonce, to: Some(to), ..Default::default() };
        self.client().transfer_gift(request).await.context("transfer")
    }

    /// Redeems a code at a shop. Fails if the code is unknown or no longer valid.
    pub async fn redeem(&self, code: &str, shop: &str) -> Result<gift::Gift, Error> {
        let request = gift::RedeemGiftRequest { code: code.into(), shop: shop.into(), ..Default::default() };
        Ok(self.client().redeem_gift(request).await?.gift.unwrap_or_default())
    }

    /// Returns the cluster's ledger as of a time after `time`. A virtual clock is advanced in steps of ten seconds
    /// until every partition has reached that time.
    pub async fn ledger_after(&self, time: Timestamp) -> Result<ReconcileResponse> {
        let ledger = wait::until("up-to-date ledger", LEDGER_WITHIN, || async move {
            // The time of an idle partition advances only with its next log entry.
            if self.is_virtual() {
                self.clock().advance_by(SignedDuration::from_secs(10)).await.map_err(|error| format!("{error:#}"))?;
            }
            let report =
                self.client().reconcile(ReconcileRequest::default()).await.map_err(|error| error.to_string())?;
            let as_of = report.as_of.unwrap_or_default();
            let is_later = Timestamp::new(as_of.seconds, as_of.nanos).is_ok_and(|as_of| as_of > time);
            if is_later { Ok(report) } else { Err(format!("as of {as_of:?}")) }
        });
        Ok(ledger.await?)
    }
}

impl World {
    /// Pays for a gift at the provider, as the sender does in the browser. The cluster still has to capture the
    /// payment. `amount_won` is the price of the product.
    pub fn pay(&self, gift_id: &str, amount_won: u64) -> Result<gift::PaymentRequest> {
        let payment_key = self.fakes().toss().pay(gift_id, amount_won)?;
        Ok(gift::PaymentRequest { payment_key, amount_won, ..gift::PaymentRequest::default() })
    }

    /// Returns the gift links in the messages to an address, oldest first.
    pub fn links(&self, address: &str) -> Vec<String> {
        self.fakes().inbox().at(address).iter().flat_map(links).collect()
    }

    /// Returns both ledgers as of a time after this call.
    pub async fn books(&self) -> Result<Books> {
        let ours = self.ledger_after(self.clock().now().await?).await?;
        Ok(Books::new(ours, &self.fakes().toss().ledger(0)))
    }
}

/// Returns the gift links in a message's buttons and text.
pub fn links(message: &fakes::inbox::Message) -> Vec<String> {
    let words = message.body.split_whitespace().map(str::to_owned);
    let buttons = message.links.iter().map(|link| link.url.clone());
    buttons.chain(words).filter(|word| word.starts_with("http") && word.contains("/g/")).collect()
}

fn token(link: &str) -> Result<String> {
    match link.rsplit_once("/g/") {
        Some((_, token)) if !token.is_empty() => Ok(token.to_owned()),
        _ => bail!("{link:?} is not a gift link"),
    }
}
