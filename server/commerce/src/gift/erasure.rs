//! Erases a sender or a recipient from gifts. The node that receives the call visits the partitions in steps, and each
//! partition's leader searches its own rows.

use domain::gift::{self, ERASE_GIFTS_MAX, Erase, Gift, GiftVersion, Privacy, PrivacyCommand, PrivacyKind};
use node::call::Call;
use node::error::Error;
use node::validate::Violations;
use proto::gift::v1;
use rpc::calls::Anywhere;
use rpc::pagination::{Page, next_page};
use scheduler::store::{Read, StoreError};

use super::GiftHandler;
use super::person::Person;

/// The number of gifts that one step scans.
const GIFTS_PER_STEP: usize = 1_000;

impl Anywhere<v1::EraseGiftDataRequest> for GiftHandler {
    async fn anywhere(
        &self,
        namespace: &str,
        message: v1::EraseGiftDataRequest,
        call: Call,
    ) -> Result<v1::EraseGiftDataResponse, Error> {
        Person::read(&message, &self.directory)?;
        let partitions = self.node.partitions().len();
        let mut at = Violations::check(|v| Page::read(v, "page_token", &message.page_token, partitions))?;
        let (mut total, reserve) = (v1::EraseGiftDataResponse::default(), call.left() / 2);
        loop {
            let step = v1::EraseGiftDataStepRequest {
                namespace: namespace.to_owned(),
                partition: at.partition,
                request: Some(message.clone()),
                after: at.after,
            };
            let done = self.anywhere(namespace, step, call).await?;
            total.erased += done.erased;
            total.pending += done.pending;
            at = match done.next {
                Some(after) => Page { partition: at.partition, after },
                None => Page { partition: at.partition + 1, after: String::new() },
            };
            if at.partition as usize == partitions {
                return Ok(total);
            }
            if call.left() < reserve {
                return Ok(v1::EraseGiftDataResponse { next_page_token: next_page(&at), ..total });
            }
        }
    }
}

impl Anywhere<v1::EraseGiftDataStepRequest> for GiftHandler {
    async fn anywhere(
        &self,
        namespace: &str,
        message: v1::EraseGiftDataStepRequest,
        call: Call,
    ) -> Result<v1::EraseGiftDataStepResponse, Error> {
        let partition = self.node.partition(message.partition)?;
        if let Some(answer) = self.node.forward_to_leader(partition, &message, call).await? {
            return Ok(answer);
        }
        let person = Person::read(&message.request.unwrap_or_default(), &self.directory)?;
        let (gifts, next) = partition.read(|rows| search(rows, namespace, &person, &message.after)).await?;
        let erased = gifts.iter().filter(|gift| gift.has_ended()).count() as u32;
        let pending = gifts.len() as u32 - erased;
        let recipient = !matches!(person, Person::Sender(_));
        // An erasure before feature level 3 left the fingerprint.
        let is_marked =
            |gift: &Gift| if recipient { gift.recipient_erased } else { gift.erased && gift.fingerprint == 0 };
        let unmarked = gifts.into_iter().filter(|gift| !is_marked(gift));
        let gifts: Vec<_> = unmarked.map(|gift| GiftVersion { id: gift.id, version: gift.version }).collect();
        if !gifts.is_empty() {
            let command = PrivacyCommand { kind: Some(PrivacyKind::Erase(Erase { recipient, gifts })) };
            if !partition.commit_as::<Privacy>(namespace, command).await?.answer {
                return Ok(v1::EraseGiftDataStepResponse { next: Some(message.after), ..Default::default() });
            }
        }
        Ok(v1::EraseGiftDataStepResponse { erased, pending, next })
    }
}

/// Returns up to `ERASE_GIFTS_MAX` gifts of a person, and the position at which to continue.
fn search(
    rows: &dyn Read,
    namespace: &str,
    person: &Person,
    after: &str,
) -> Result<(Vec<Gift>, Option<String>), StoreError> {
    if let Person::Sender(id) = person {
        let gifts = gift::list_of_sender(rows, namespace, id, after.parse().unwrap_or_default(), ERASE_GIFTS_MAX)?;
        let next = gifts.get(ERASE_GIFTS_MAX - 1).map(|last| last.made.to_string());
        return Ok((gifts, next));
    }
    let all = gift::list(rows, namespace, after, GIFTS_PER_STEP)?;
    let end = all.get(GIFTS_PER_STEP - 1).map(|last| last.id.clone());
    let gifts: Vec<Gift> =
        all.into_iter().filter(|gift| person.is_recipient(gift.recipient())).take(ERASE_GIFTS_MAX).collect();
    let next = gifts.get(ERASE_GIFTS_MAX - 1).map(|last| last.id.clone()).or(end);
    Ok((gifts, next))
}
