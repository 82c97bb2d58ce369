//! Erases a sender or a recipient from gifts. The node that receives the call visits the partitions in steps, and each
//! partition's leader searches its own rows.

use domain::gift::{Privacy, PrivacyCommand, PrivacyKind};
use node::call::Call;
use node::error::Error;
use node::validate::Violations;
use proto::gift::v1;
use rpc::calls::AnyNodeHandler;
use rpc::pagination::{PageStart, page_token_of};

use super::person;
use crate::gift::GiftHandler;

impl AnyNodeHandler<v1::EraseGiftDataRequest> for GiftHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::EraseGiftDataRequest,
        call: Call,
    ) -> Result<v1::EraseGiftDataResponse, Error> {
        person::read(&message, &self.directory)?;
        let partitions = self.node.partitions().len();
        let mut at = Violations::check(|v| PageStart::read(v, "page_token", &message.page_token, partitions))?;
        let (mut total, reserve) = (v1::EraseGiftDataResponse::default(), call.left() / 2);
        loop {
            let step = v1::EraseGiftDataStepRequest {
                namespace: namespace.to_owned(),
                partition: at.partition,
                request: Some(message.clone()),
                after: at.after,
            };
            let done = self.handle_on_any_node(namespace, step, call).await?;
            total.erased += done.erased;
            total.pending += done.pending;
            at = match done.next {
                Some(after) => PageStart { partition: at.partition, after },
                None => PageStart { partition: at.partition + 1, after: String::new() },
            };
            if at.partition as usize == partitions {
                return Ok(total);
            }
            if call.left() < reserve {
                return Ok(v1::EraseGiftDataResponse { next_page_token: page_token_of(&at), ..total });
            }
        }
    }
}

impl AnyNodeHandler<v1::EraseGiftDataStepRequest> for GiftHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::EraseGiftDataStepRequest,
        call: Call,
    ) -> Result<v1::EraseGiftDataStepResponse, Error> {
        let partition = self.node.partition(message.partition)?;
        if let Some(answer) = self.node.forward_to_leader(partition, &message, call).await? {
            return Ok(answer);
        }
        let person = person::read(&message.request.unwrap_or_default(), &self.directory)?;
        let (gifts, next) = partition.read(|rows| person.gifts(rows, namespace, &message.after)).await?;
        let erased = gifts.iter().filter(|gift| gift.has_ended()).count() as u32;
        let pending = gifts.len() as u32 - erased;
        for recipient in [true, false] {
            let erase = partition.replica()?.read_local(|rows| person.erasure(rows, namespace, &gifts, recipient))?;
            // The partition's last command is proposed even without gifts, so that its old files are purged.
            let is_last = !recipient && next.is_none();
            if erase.gifts.is_empty() && !is_last {
                continue;
            }
            let command = PrivacyCommand { kind: Some(PrivacyKind::Erase(erase)) };
            if !partition.commit_as::<Privacy>(namespace, command).await?.answer {
                return Ok(v1::EraseGiftDataStepResponse { next: Some(message.after), ..Default::default() });
            }
        }
        Ok(v1::EraseGiftDataStepResponse { erased, pending, next })
    }
}
