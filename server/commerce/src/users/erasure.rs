//! Erases a user from their gifts in all partitions. Unfinished erasures are stored as rows, so a new leader continues
//! them.

use std::time::Duration;

use domain::gift::{self, Person, Privacy, PrivacyCommand, PrivacyKind};
use domain::users::{self, Kind};
use node::call::Call;
use node::error::{Error, invalid};
use node::partition::Partition;
use node::time::clock::sleep_until_beat;
use proto::user::v1;
use rpc::calls::AnyNodeHandler;
use scheduler::store::Read;

use super::UserHandler;

const LOOK_EVERY: Duration = Duration::from_secs(2);
const STEP_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) async fn run(handler: &UserHandler, partition: &Partition) {
    loop {
        sleep_until_beat(LOOK_EVERY).await;
        while let Some(replica) = partition.led_replica()
            && let Ok(Some(erasure)) = replica.find_local(|rows| users::due_erasure(rows, replica.current_time()))
        {
            if let Err(error) = erase_everywhere(handler, partition, &erasure).await {
                tracing::warn!(user = erasure.user, %error, "erasing a user's gifts failed, and will be retried");
                break;
            }
        }
    }
}

async fn erase_everywhere(
    handler: &UserHandler,
    user_partition: &Partition,
    erasure: &users::Erasure,
) -> Result<(), Error> {
    let users::Erasure { namespace, user, due, .. } = erasure;
    for partition in 0..handler.node.partitions().len() as u32 {
        // `before` is a cursor over the gifts that the user sent. It starts at 0, and is 0 again after the last batch.
        let mut step =
            v1::EraseGiftsRequest { namespace: namespace.clone(), partition, user_id: user.clone(), before: 0 };
        loop {
            step.before =
                handler.handle_on_any_node(namespace, step.clone(), Call::with_timeout(STEP_TIMEOUT)).await?.next;
            if step.before == 0 {
                break;
            }
        }
    }
    handler.change_user(user_partition, namespace, user, Kind::EndPass(*due)).await.map(drop)
}

impl AnyNodeHandler<v1::EraseGiftsRequest> for UserHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::EraseGiftsRequest,
        call: Call,
    ) -> Result<v1::EraseGiftsResponse, Error> {
        domain::check_user("user_id", &message.user_id).map_err(invalid)?;
        let partition = self.node.partition(message.partition)?;
        if let Some(response) = self.node.forward_to_leader(partition, &message, call).await? {
            return Ok(response);
        }
        let v1::EraseGiftsRequest { user_id, before, .. } = message;
        if before == 0 {
            erase_received(partition, namespace, &user_id).await?;
        }
        if partition.read(|rows| gift::list_of_sender(rows, namespace, &user_id, before, 1)).await?.is_empty() {
            return Ok(v1::EraseGiftsResponse { next: 0 });
        }
        let answer = self.change_user(partition, namespace, &user_id, Kind::EraseGifts(before)).await?;
        Ok(v1::EraseGiftsResponse { next: answer.next })
    }
}

/// Erases a user from the gifts whose recipient has the user's id.
async fn erase_received(partition: &Partition, namespace: &str, user: &str) -> Result<(), Error> {
    let person = Person::RecipientId(user.to_owned());
    let mut position = Some(String::new());
    while let Some(after) = position {
        let search = |rows: &dyn Read| {
            let (gifts, next) = person.gifts(rows, namespace, &after)?;
            // `true` erases the person as the recipient, not as the sender.
            Ok((person.erasure(rows, namespace, &gifts, true)?, next))
        };
        let (erase, next) = partition.read(search).await?;
        let has_gifts = !erase.gifts.is_empty();
        let command = PrivacyCommand { kind: Some(PrivacyKind::Erase(erase)) };
        let is_done = !has_gifts || partition.commit_as::<Privacy>(namespace, command).await?.answer;
        position = if is_done { next } else { Some(after) };
    }
    Ok(())
}
