//! Users: signing up and logging in (`login`), their tokens (`sessions`), what a token may do (`rights`) and how often
//! (`rates`), and what services do with users (`manage`, `erasure`). The leader of a user's partition answers; `names`
//! says which that is.

mod erasure;
mod login;
mod manage;
mod names;
mod passwords;
mod rates;
mod rights;
mod sessions;
mod tries;

use domain::users::{Answer, Command, Kind, Users};

pub(crate) use names::Token;

use crate::config::Config;
use crate::error::Error;
use crate::partition::Partition;
use crate::services::Services;

/// What a node keeps about users beside its rows.
pub(crate) struct Memory {
    hasher: passwords::Hasher,
    tries: tries::Tries,
    pub rates: rates::Rates,
    /// By partition.
    checks: Vec<sessions::Queue>,
}

impl Memory {
    pub fn new(config: &Config, partitions: usize) -> Memory {
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        Memory {
            hasher: passwords::Hasher::new((processors / 2).max(1)),
            tries: tries::Tries::default(),
            rates: rates::Rates::new(config),
            checks: (0..partitions).map(|_| sessions::Queue::default()).collect(),
        }
    }
}

/// Checks sessions and carries out erasures for a partition, until dropped.
pub(crate) async fn run(services: Services, partition: Partition) {
    tokio::join!(sessions::run(&services, partition.number()), erasure::run(&services, &partition));
}

impl Services {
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
            true => self.own_despite_disk::<Users>(partition, namespace, command).await?,
            false => self.own::<Users>(partition, namespace, command).await?,
        };
        Ok(answered.answer)
    }
}

/// The epoch of the cluster.
fn epoch(partition: &Partition) -> Result<u64, Error> {
    Ok(partition.find_local(scheduler::read::status)?.epoch)
}
