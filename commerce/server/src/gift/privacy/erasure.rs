//! Erases the personal data of a sender or a recipient from gifts. The node that receives the call visits the
//! partitions one after the other. A step is one request to a partition's leader, which searches and erases one page of
//! its gifts.

use commerce_rules::gift::{GiftPrivacyBusiness, PrivacyAction, PrivacyCommand};
use node::call::CallContext;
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
        call: CallContext,
    ) -> Result<v1::EraseGiftDataResponse, Error> {
        // This only rejects an invalid request early. Each step parses the person again.
        person::parse_person_to_erase(&message, &self.kakao_address_directory)?;
        let partition_count = self.node.partitions().len();
        let mut page =
            Violations::run_checks(|v| PageStart::parse_token(v, "page_token", &message.page_token, partition_count))?;
        let mut total = v1::EraseGiftDataResponse::default();
        // After half of the call's time, return a page token instead of starting another step.
        let time_reserve = call.time_left() / 2;
        loop {
            let step = v1::EraseGiftDataStepRequest {
                namespace: namespace.to_owned(),
                partition: page.partition,
                request: Some(message.clone()),
                after: page.after_key,
            };
            let step_result = self.handle_on_any_node(namespace, step, call).await?;
            total.erased += step_result.erased;
            total.pending += step_result.pending;
            page = match step_result.next {
                Some(after) => PageStart { partition: page.partition, after_key: after },
                None => PageStart { partition: page.partition + 1, after_key: String::new() },
            };
            if page.partition as usize == partition_count {
                return Ok(total);
            }
            if call.time_left() < time_reserve {
                return Ok(v1::EraseGiftDataResponse { next_page_token: page_token_of(&page), ..total });
            }
        }
    }
}

impl AnyNodeHandler<v1::EraseGiftDataStepRequest> for GiftHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::EraseGiftDataStepRequest,
        call: CallContext,
    ) -> Result<v1::EraseGiftDataStepResponse, Error> {
        let partition = self.node.partition(message.partition)?;
        if let Some(response) = self.node.forward_unless_leader(partition, &message, call).await? {
            return Ok(response);
        }
        let person =
            person::parse_person_to_erase(&message.request.unwrap_or_default(), &self.kakao_address_directory)?;
        let (gifts, next) =
            partition.read_linearizable(|rows| person.find_page_of_gifts(rows, namespace, &message.after)).await?;
        // A gift that is still in use is erased when it ends. Until then it counts as pending.
        let erased = gifts.iter().filter(|gift| gift.has_ended()).count() as u32;
        let pending = gifts.len() as u32 - erased;
        // One command erases the person as a recipient, and a second one as a sender.
        for as_recipient in [true, false] {
            let erase = partition
                .require_local_replica()?
                .read_local(|rows| person.erase_command(rows, namespace, &gifts, as_recipient))?;
            // The partition's last command is proposed even without gifts, so that the nodes scrub its old files.
            let is_last = !as_recipient && next.is_none();
            if erase.gifts.is_empty() && !is_last {
                continue;
            }
            let command = PrivacyCommand { kind: Some(PrivacyAction::Erase(erase)) };
            // `false` means that a gift has changed since it was read, so the same page is requested again.
            if !partition.commit_business_command::<GiftPrivacyBusiness>(namespace, command).await?.answer {
                return Ok(v1::EraseGiftDataStepResponse { next: Some(message.after), ..Default::default() });
            }
        }
        Ok(v1::EraseGiftDataStepResponse { erased, pending, next })
    }
}
