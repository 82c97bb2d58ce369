//! The calls with which services and operators manage users.

use domain::users::{Block, Kind, User};
use node::call::Call;
use node::error::{Error, not_found};
use node::partition::Partition;
use node::validate::Violations;
use proto::user::v1;
use rpc::calls::AnyNodeHandler;

use super::names::UserRef;
use super::{UserHandler, epoch, passwords};
use crate::times::proto_time;

impl AnyNodeHandler<v1::GetUserRequest> for UserHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::GetUserRequest,
        call: Call,
    ) -> Result<v1::GetUserResponse, Error> {
        let (name, partition) = self.parse_user(namespace, &message.user)?;
        if let Some(response) = self.node.forward_to_leader(partition, &message, call).await? {
            return Ok(response);
        }
        let user = find_user(partition, namespace, &name).await?;
        Ok(v1::GetUserResponse { user: Some(user_to_proto(partition, user)?) })
    }
}

impl AnyNodeHandler<v1::SetPasswordRequest> for UserHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::SetPasswordRequest,
        call: Call,
    ) -> Result<v1::SetPasswordResponse, Error> {
        let (name, partition) = self.parse_user(namespace, &message.user)?;
        let password = passwords::check_new(&message.password)?;
        if let Some(response) = self.node.forward_to_leader(partition, &message, call).await? {
            return Ok(response);
        }
        let user = find_user(partition, namespace, &name).await?;
        let password = self.memory.hasher.acquire(call).await?.hash(password).await?;
        let user = self.change_user(partition, namespace, &user.id, Kind::SetPassword(password)).await?.user;
        self.memory.throttle.reset(&user.login);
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
        call: Call,
    ) -> Result<v1::BlockUserResponse, Error> {
        let (name, partition) = self.parse_user(namespace, &message.user)?;
        let mut v = Violations::new();
        let reason = v.name("reason", &message.reason, 0..=200);
        let block = v.finish(Block { blocked: !message.undo, reason })?;
        if let Some(response) = self.node.forward_to_leader(partition, &message, call).await? {
            return Ok(response);
        }
        let user = find_user(partition, namespace, &name).await?;
        let user = self.change_user(partition, namespace, &user.id, Kind::Block(block)).await?.user;
        Ok(v1::BlockUserResponse { user: Some(user_to_proto(partition, user)?) })
    }
}

impl AnyNodeHandler<v1::EraseUserRequest> for UserHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::EraseUserRequest,
        call: Call,
    ) -> Result<v1::EraseUserResponse, Error> {
        let (name, partition) = self.parse_user(namespace, &message.user)?;
        if let Some(response) = self.node.forward_to_leader(partition, &message, call).await? {
            return Ok(response);
        }
        let user = find_user(partition, namespace, &name).await?;
        self.change_user(partition, namespace, &user.id, Kind::Erase(())).await?;
        // After a restore from backup, operators use this log line to repeat erasures.
        tracing::info!(namespace, user = user.id, "a user was erased");
        Ok(v1::EraseUserResponse { user_id: user.id })
    }
}

async fn find_user(partition: &Partition, namespace: &str, name: &UserRef) -> Result<User, Error> {
    partition.find(|rows| name.read(rows, namespace)).await?.ok_or_else(|| not_found(partition.number(), "user"))
}

fn user_to_proto(partition: &Partition, user: User) -> Result<v1::User, Error> {
    let replica = partition.replica()?;
    Ok(v1::User {
        sessions: user.open_sessions(epoch(&replica)?, replica.current_time()).count() as u32,
        id: user.id,
        created: Some(proto_time(user.created)),
        has_password: user.password.is_some(),
        blocked: user.blocked,
        blocked_reason: user.blocked_reason,
    })
}
