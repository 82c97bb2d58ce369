//! Users: signing up and logging in (`login`), their tokens (`sessions`), what a token may do (`rights`),
//! and what services do with users (`manage`, `erasure`). The leader of a user's partition answers; `names`
//! says which that is.

mod customers;
mod erasure;
mod login;
mod manage;
mod names;
mod passwords;
mod rights;
mod sessions;
mod tries;

use std::sync::Arc;

use domain::users::{Answer, Command, Kind, Users};
use node::Node;
use node::error::Error;
use node::partition::Partition;

use crate::sale::SaleHandler;

/// Answers the calls about users and sessions.
#[derive(Clone)]
pub(crate) struct UserHandler {
    pub(crate) node: Node,
    pub(crate) memory: Arc<Memory>,
    pub(crate) sales: SaleHandler,
}

rpc::handler!(UserHandler: UserService);

/// What a node keeps about users beside its rows.
pub(crate) struct Memory {
    hasher: passwords::Hasher,
    tries: tries::Tries,
    /// By partition.
    checks: Vec<sessions::Queue>,
}

impl Memory {
    pub fn new(partitions: usize) -> Memory {
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        Memory {
            hasher: passwords::Hasher::new((processors / 2).max(1)),
            tries: tries::Tries::default(),
            checks: (0..partitions).map(|_| sessions::Queue::default()).collect(),
        }
    }
}

/// Checks sessions and carries out erasures for a partition, until dropped.
pub(crate) async fn run(handler: UserHandler, partition: Partition) {
    tokio::join!(sessions::run(&handler, partition.number()), erasure::run(&handler, &partition));
}

impl UserHandler {
    async fn change_user(
        &self,
        partition: &Partition,
        namespace: &str,
        user: &str,
        kind: Kind,
    ) -> Result<Answer, Error> {
        let ends_sessions = matches!(kind, Kind::LogOut(_) | Kind::SetPassword(_) | Kind::Block(_));
        let command = Command { user: user.to_owned(), kind: Some(kind) };
        let answered = match ends_sessions {
            true => partition.commit_despite_disk::<Users>(namespace, command).await?,
            false => partition.commit_as::<Users>(namespace, command).await?,
        };
        Ok(answered.answer)
    }
}

/// The epoch of the cluster.
fn epoch(partition: &Partition) -> Result<u64, Error> {
    Ok(partition.find_local(scheduler::read::status)?.epoch)
}
