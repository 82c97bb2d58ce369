//! The handlers of `UserService`: sign-up and login (`login`), session tokens (`sessions`), the permissions of a token
//! (`rights`), and user management (`manage`, `erasure`). The leader of the user's partition serves each call;
//! `user_ref` finds that partition.

mod erasure;
mod login;
mod login_throttle;
mod manage;
mod passwords;
mod rights;
mod sessions;
mod user_ref;

use std::sync::Arc;

use commerce_rules::users::{Answer, Command, CommandKind, UserBusiness};
use node::Node;
use node::error::Error;
use node::partition::{Partition, Replica};

use crate::sale::SaleHandler;

/// The handler of the calls about users and sessions.
#[derive(Clone)]
pub(crate) struct UserHandler {
    pub(crate) node: Node,
    pub(crate) in_memory_state: Arc<UserMemory>,
    pub(crate) sales: SaleHandler,
}

rpc::handler!(UserHandler: UserService);

/// Lets the other nodes send the queries of this module.
pub(crate) fn register_queries(node: &Node) {
    node.queries().register::<user_ref::UserIdQuery>();
}

/// A node's in-memory state for users.
pub(crate) struct UserMemory {
    hasher: passwords::PasswordHasher,
    login_throttle: login_throttle::LoginThrottle,
    /// For each partition, the login tokens that wait to be checked by its leader.
    session_check_queues: Vec<sessions::SessionCheckQueue>,
}

impl UserMemory {
    pub fn new(partitions: usize) -> UserMemory {
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        UserMemory {
            // Hash passwords on at most half of the processors.
            hasher: passwords::PasswordHasher::new((processors / 2).max(1)),
            login_throttle: login_throttle::LoginThrottle::default(),
            session_check_queues: (0..partitions).map(|_| sessions::SessionCheckQueue::default()).collect(),
        }
    }
}

/// Sends queued login tokens to a partition's leader for checking, and erases the personal data of the partition's
/// erased users from their gifts. Runs until dropped.
pub(crate) async fn run_session_checks_and_erasures(handler: UserHandler, partition: Partition) {
    tokio::join!(sessions::send_queued_checks(&handler, partition.number()), erasure::run(&handler, &partition));
}

impl UserHandler {
    async fn commit_user_command(
        &self,
        partition: &Partition,
        namespace: &str,
        user: &str,
        kind: CommandKind,
    ) -> Result<Answer, Error> {
        let ends_sessions =
            matches!(kind, CommandKind::LogOut(_) | CommandKind::SetPassword(_) | CommandKind::Block(_));
        let command = Command { user: user.to_owned(), kind: Some(kind) };
        let outcome = match ends_sessions {
            true => partition.commit_even_if_disk_low::<UserBusiness>(namespace, command).await?,
            false => partition.commit_business_command::<UserBusiness>(namespace, command).await?,
        };
        Ok(outcome.answer)
    }
}

/// Returns the cluster epoch, which a restore from backup raises.
fn cluster_epoch(replica: &Replica) -> Result<u64, Error> {
    Ok(replica.read_few_rows_local(scheduler::read::meta)?.epoch)
}
