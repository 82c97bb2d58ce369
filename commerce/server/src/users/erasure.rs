//! Erases a user from their gifts in all partitions. Unfinished erasures are stored as rows, so a new leader continues
//! them.

use std::time::Duration;

use commerce_rules::gift::{self, GiftPrivacyBusiness, PersonIdentifier, PrivacyAction, PrivacyCommand};
use commerce_rules::users::{self, CommandKind};
use node::call::CallContext;
use node::error::{Error, invalid_field_from_refusal};
use node::partition::Partition;
use node::time::clock::sleep_until_process_wide_tick;
use proto::user::v1;
use rpc::calls::AnyNodeHandler;
use scheduler::store::Read;

use super::UserHandler;

const POLL_INTERVAL: Duration = Duration::from_secs(2);
const BATCH_TIMEOUT: Duration = Duration::from_secs(10);

/// Carries out the due erasures of the users of `partition` whenever this node leads it. Never returns.
pub(super) async fn run(handler: &UserHandler, partition: &Partition) {
    loop {
        sleep_until_process_wide_tick(POLL_INTERVAL).await;
        while let Some(replica) = partition.replica_if_leader()
            && let Ok(Some(erasure)) =
                replica.read_few_rows_local(|rows| users::oldest_due_erasure(rows, replica.current_time()))
        {
            if let Err(error) = erase_in_all_partitions(handler, partition, &erasure).await {
                tracing::warn!(user = erasure.user, %error, "erasing a user's gifts failed, and will be retried");
                break;
            }
        }
    }
}

async fn erase_in_all_partitions(
    handler: &UserHandler,
    user_partition: &Partition,
    erasure: &users::PendingErasure,
) -> Result<(), Error> {
    let users::PendingErasure { namespace, user, due, .. } = erasure;
    for partition in 0..handler.node.partitions().len() as u32 {
        // `before` is a cursor over the gifts that the user sent. It starts at 0, and is 0 again after the last batch.
        let mut request =
            v1::EraseGiftsRequest { namespace: namespace.clone(), partition, user_id: user.clone(), before: 0 };
        loop {
            request.before = handler
                .handle_on_any_node(namespace, request.clone(), CallContext::with_timeout(BATCH_TIMEOUT))
                .await?
                .next;
            if request.before == 0 {
                break;
            }
        }
    }
    // Record that the pass over the user's gifts that was due at `due` has covered every partition.
    handler.commit_user_command(user_partition, namespace, user, CommandKind::FinishErasurePass(*due)).await.map(drop)
}

impl AnyNodeHandler<v1::EraseGiftsRequest> for UserHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::EraseGiftsRequest,
        call: CallContext,
    ) -> Result<v1::EraseGiftsResponse, Error> {
        commerce_rules::check_user_id("user_id", &message.user_id).map_err(invalid_field_from_refusal)?;
        let partition = self.node.partition(message.partition)?;
        if let Some(response) = self.node.forward_unless_leader(partition, &message, call).await? {
            return Ok(response);
        }
        let v1::EraseGiftsRequest { user_id, before, .. } = message;
        if before == 0 {
            erase_from_received_gifts(partition, namespace, &user_id).await?;
        }
        // Look for one sent gift, so that a partition without any needs no command.
        if partition
            .read_linearizable(|rows| gift::list_by_sender(rows, namespace, &user_id, before, 1))
            .await?
            .is_empty()
        {
            return Ok(v1::EraseGiftsResponse { next: 0 });
        }
        let answer =
            self.commit_user_command(partition, namespace, &user_id, CommandKind::EraseFromSentGifts(before)).await?;
        Ok(v1::EraseGiftsResponse { next: answer.erase_gifts_cursor })
    }
}

/// Erases a user from the gifts whose recipient has the user's id.
async fn erase_from_received_gifts(partition: &Partition, namespace: &str, user: &str) -> Result<(), Error> {
    let person = PersonIdentifier::RecipientId(user.to_owned());
    let mut cursor = Some(String::new());
    while let Some(after) = cursor {
        let search = |rows: &dyn Read| {
            let (gifts, next) = person.find_page_of_gifts(rows, namespace, &after)?;
            // `true` erases the person as the recipient, not as the sender.
            Ok((person.erase_command(rows, namespace, &gifts, true)?, next))
        };
        let (erase, next) = partition.read_linearizable(search).await?;
        let has_gifts = !erase.gifts.is_empty();
        let command = PrivacyCommand { kind: Some(PrivacyAction::Erase(erase)) };
        // The answer `false` means that a gift has changed since it was read, so the same page is searched again.
        let is_batch_complete =
            !has_gifts || partition.commit_business_command::<GiftPrivacyBusiness>(namespace, command).await?.answer;
        cursor = if is_batch_complete { next } else { Some(after) };
    }
    Ok(())
}
