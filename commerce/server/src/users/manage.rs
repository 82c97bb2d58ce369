//! The calls with which a seller's backend and operators manage the accounts of users.

use commerce_rules::users::{Block, CommandKind, User};
use node::call::CallContext;
use node::error::{Error, not_found};
use node::partition::Partition;
use node::validate::Violations;
use proto::user::v1;
use rpc::calls::AnyNodeHandler;

use super::user_ref::UserRef;
use super::{UserHandler, cluster_epoch, passwords};
use crate::times::proto_time;

impl AnyNodeHandler<v1::GetUserRequest> for UserHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::GetUserRequest,
        call: CallContext,
    ) -> Result<v1::GetUserResponse, Error> {
        let (user_ref, partition) = self.parse_id_or_login(namespace, &message.user)?;
        if let Some(response) = self.node.forward_unless_leader(partition, &message, call).await? {
            return Ok(response);
        }
        let user = find_user(partition, namespace, &user_ref).await?;
        Ok(v1::GetUserResponse { user: Some(user_to_proto(partition, user)?) })
    }
}

impl AnyNodeHandler<v1::SetPasswordRequest> for UserHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::SetPasswordRequest,
        call: CallContext,
    ) -> Result<v1::SetPasswordResponse, Error> {
        let (user_ref, partition) = self.parse_id_or_login(namespace, &message.user)?;
        let password = passwords::validate_new_password(&message.password)?;
        if let Some(response) = self.node.forward_unless_leader(partition, &message, call).await? {
            return Ok(response);
        }
        let user = find_user(partition, namespace, &user_ref).await?;
        let password_hash = self.in_memory_state.hasher.acquire_permit(call).await?.hash(password).await?;
        let user = self
            .commit_user_command(partition, namespace, &user.id, CommandKind::SetPassword(password_hash))
            .await?
            .user;
        self.in_memory_state.login_throttle.reset(&user.login_hash);
        // A restore from backup brings the old password back. Operators find the affected users by this log line.
        tracing::info!(namespace, user = user.id, "a password was replaced");
        Ok(v1::SetPasswordResponse { user: Some(user_to_proto(partition, user)?) })
    }
}

impl AnyNodeHandler<v1::BlockUserRequest> for UserHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::BlockUserRequest,
        call: CallContext,
    ) -> Result<v1::BlockUserResponse, Error> {
        let (user_ref, partition) = self.parse_id_or_login(namespace, &message.user)?;
        let mut v = Violations::new();
        let reason = v.check_and_normalize_single_line("reason", &message.reason, 0..=200);
        // A request with `undo` unblocks the user.
        let block = v.into_result(Block { blocked: !message.undo, reason })?;
        if let Some(response) = self.node.forward_unless_leader(partition, &message, call).await? {
            return Ok(response);
        }
        let user = find_user(partition, namespace, &user_ref).await?;
        let user = self.commit_user_command(partition, namespace, &user.id, CommandKind::Block(block)).await?.user;
        Ok(v1::BlockUserResponse { user: Some(user_to_proto(partition, user)?) })
    }
}

impl AnyNodeHandler<v1::EraseUserRequest> for UserHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::EraseUserRequest,
        call: CallContext,
    ) -> Result<v1::EraseUserResponse, Error> {
        let (user_ref, partition) = self.parse_id_or_login(namespace, &message.user)?;
        if let Some(response) = self.node.forward_unless_leader(partition, &message, call).await? {
            return Ok(response);
        }
        let user = find_user(partition, namespace, &user_ref).await?;
        self.commit_user_command(partition, namespace, &user.id, CommandKind::Erase(())).await?;
        // After a restore from backup, operators use this log line to repeat erasures.
        tracing::info!(namespace, user = user.id, "a user was erased");
        Ok(v1::EraseUserResponse { user_id: user.id })
    }
}

async fn find_user(partition: &Partition, namespace: &str, user_ref: &UserRef) -> Result<User, Error> {
    partition
        .read_few_rows_linearizable(|rows| user_ref.read_user(rows, namespace))
        .await?
        .ok_or_else(|| not_found(partition.number(), "user"))
}

fn user_to_proto(partition: &Partition, user: User) -> Result<v1::User, Error> {
    let replica = partition.require_local_replica()?;
    Ok(v1::User {
        // A restore from backup raises the cluster epoch, which ends all earlier login sessions.
        sessions: user.valid_sessions(cluster_epoch(&replica)?, replica.current_time()).count() as u32,
        id: user.id,
        created: Some(proto_time(user.created_at)),
        has_password: user.password.is_some(),
        blocked: user.blocked,
        blocked_reason: user.blocked_reason,
    })
}
