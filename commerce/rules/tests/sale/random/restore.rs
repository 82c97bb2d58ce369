//! Backups and restores. The rows and the model go back to the backup, and the provider does not.

use std::collections::BTreeMap;

use business::BusinessCommand;
use commerce_rules::recovery::{self, BackupRestoreBusiness};
use commerce_rules::{AllBusinesses, CommandKind as Asked};
use scheduler::command::TopicSettings;
use scheduler::machine::Machine;
use scheduler::memory::MemoryStore;
use scheduler::split::{ChildPartitions, RowOwner};
use scheduler::store::{StoreError, WriteRef};

use super::commands::LOST_WORK;
use super::model::Model;
use super::provider::Charge;
use super::run::Run;
use super::users;

pub struct Backup {
    store: MemoryStore,
    model: Model,
    charges: BTreeMap<String, Charge>,
}

/// A new partition that serves every record. The rows reach it by the rules that divide a partition.
#[derive(Default)]
struct Heir(MemoryStore);

impl ChildPartitions for Heir {
    fn count(&self) -> usize {
        1
    }

    fn child_of(&self, _: RowOwner<'_>) -> Option<usize> {
        Some(0)
    }

    fn settings_for_child(&self, _: usize, settings: &TopicSettings) -> TopicSettings {
        settings.clone()
    }

    fn write(&mut self, _: usize, change: WriteRef<'_>) -> Result<(), StoreError> {
        self.0.write(vec![change.into()]);
        Ok(())
    }
}

pub fn back_up_or_restore(run: &mut Run) {
    match run.backup.take() {
        Some(backup) if run.rng.chance(40) => restore(run, backup),
        _ => {
            let command = recovery::Command { completed_backup_time: run.world.now, ..recovery::Command::default() };
            assert!(run.send(Asked::Business(BusinessCommand::wrap::<BackupRestoreBusiness>(&command))));
            let (store, model, charges) = (run.world.store.clone(), run.model.clone(), run.provider.charges.clone());
            run.backup = Some(Backup { store, model, charges });
        }
    }
}

fn restore(run: &mut Run, backup: Backup) {
    run.print(|| "restores the backup".into());
    let mut heir = Heir::default();
    commerce_rules::split::divide_rows(&backup.store, &mut heir).expect("divided");
    run.world.machine = Machine::open(AllBusinesses, &heir.0).expect("opened");
    (run.world.store, run.model) = (heir.0, backup.model);
    for (id, charge) in run.provider.charges.iter().filter(|(id, charge)| backup.charges.get(*id) != Some(charge)) {
        run.provider.lost.insert(id.clone(), charge.refunded_won);
        run.reached.insert(LOST_WORK);
    }
    // The runbook tells operators to repeat the erasures.
    for user in run.erased.clone() {
        users::erase(run, user);
    }
}
