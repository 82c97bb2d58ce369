//! The triggers of a replica that keep failing, as the node's alert, the verdict and the metrics report them.

use leader::failing::FailingInTopic;
use scheduler::read;
use scheduler::record::{Topic, is_built_in_topic};

use super::Replica;
use crate::error::Error;

impl Replica {
    /// Returns the topics with triggers that keep failing. It reads no rows.
    ///
    /// Built-in topics are left out. Their jobs wait out the failures of providers, which have their own alarms.
    pub fn topics_that_keep_failing(&self) -> Vec<(Topic, FailingInTopic)> {
        let by_topic = self.published_state().with_failing_triggers(|failing| failing.by_topic());
        let topics = self.published_state().topics();
        let mut reported = Vec::new();
        for (id, failing) in by_topic {
            if let Some(topic) = topics.get(id.0 as usize).filter(|topic| !is_built_in_topic(&topic.name)) {
                reported.push((topic.clone(), failing));
            }
        }
        reported
    }

    /// Reads the next page of the [search](leader::failing) for such triggers. Only one task may call it.
    pub fn search_page_for_failing_triggers(&self) -> Result<(), Error> {
        let state = self.published_state();
        let Some(start) = state.with_failing_triggers(|failing| failing.begin_page()) else { return Ok(()) };
        let page = self.read_local(|rows| read::failing_page(rows, start))?;
        state.with_failing_triggers(|failing| failing.finish_page(page));
        Ok(())
    }

    /// Returns whether that search has a further page.
    pub fn needs_search_for_failing_triggers(&self) -> bool {
        self.published_state().with_failing_triggers(|failing| failing.needs_search())
    }
}
