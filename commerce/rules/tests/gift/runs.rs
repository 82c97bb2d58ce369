//! Completes triggers in runs, as a leader does with the results of a burst.

use commerce_rules::{CommandKind, results};
use scheduler::command::CommandKind as Asked;
use scheduler::command::run_codec::{self, Success};
use scheduler::dispatcher::WorkResult;
use scheduler::keys::{self, IdHash};
use scheduler::record::IdRecord;
use scheduler::reply::Reply as Answer;
use scheduler::store::Read;
use scheduler::upgrade::LEVEL_0_6;

use crate::world::{SHOP, Work, World, encoded};

impl World {
    fn id_record(&self, work: &Work) -> IdRecord {
        let row = self.store.get(&keys::id_record(IdHash::of(SHOP, &work.id))).expect("read");
        IdRecord::decode(&row.expect("a trigger")).expect("an id row")
    }

    pub fn may_join_run(&self, work: &Work, result: &CommandKind) -> bool {
        let outcome = results::to_work_result(&work.id, result.clone());
        matches!(outcome, Ok(WorkResult::Success { is_command_mergeable: true, .. }))
            && self.level >= LEVEL_0_6
            && self.id_record(work).lane.class().is_first_attempt()
    }

    /// Returns the run of triggers of one lane, which must be in order.
    pub fn run_command(&self, works: &[Work], result: impl Fn(&Work) -> CommandKind) -> Asked {
        assert!(works.iter().all(|work| self.may_join_run(work, &result(work))));
        let success = |work| Success {
            position: self.id_record(work).position,
            executor: "e-1".into(),
            token_counter: 1,
            delivered_at: None,
        };
        let successes: Vec<_> = works.iter().map(success).collect();
        let mut run = run_codec::encode(self.id_record(&works[0]).lane, 1, 1, successes.iter());
        run.business_commands = works.iter().map(result).map(encoded).collect();
        Asked::CompleteRun(run)
    }

    pub fn done_in_run(&mut self, works: &[Work], result: impl Fn(&Work) -> CommandKind) {
        let run = self.run_command(works, result);
        assert_eq!(self.entry(vec![run]), [Answer::RunDecided { rejected: Vec::new() }]);
    }
}
