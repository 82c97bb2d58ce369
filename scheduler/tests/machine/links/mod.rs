//! Tests of dependencies, parents and concurrency keys: examples, limits, and comparison with a model.

mod descendants;
mod examples;
mod limits;
mod model;
mod random;
mod repairs;
mod retries;

use bytes::Bytes;
use scheduler::command::*;
use scheduler::keys;
use scheduler::memory::MemoryStore;
use scheduler::read::{ListQuery, TriggerView};
use scheduler::record::default_topic_settings;
use scheduler::record::links::Dependency;
use scheduler::reply::{LinkProblem, Refusal, Reply, TriggerStatus};
use scheduler::verify;

use crate::machine::harness::*;

/// A partition that is verified after every entry. Each entry takes a millisecond.
struct Linked {
    partition: Partition,
    now: u64,
}

impl Linked {
    fn with(commands: impl IntoIterator<Item = CommandKind>) -> Linked {
        let mut linked = Linked { partition: Partition::default(), now: 1_000 };
        linked.all(commands);
        linked
    }

    fn entry(&mut self, commands: Vec<CommandKind>) -> Vec<Reply> {
        self.now += 1;
        let replies = self.partition.at(self.now, commands);
        assert_verified(&self.partition.store);
        replies
    }

    /// Applies commands that must be accepted, and then an entry that fires the triggers that they have unblocked.
    fn all(&mut self, commands: impl IntoIterator<Item = CommandKind>) {
        let replies = self.entry(commands.into_iter().collect());
        assert_eq!(replies.iter().find(|reply| matches!(reply, Reply::Refused(_) | Reply::Superseded)), None);
        self.entry(Vec::new());
    }

    fn pass(&mut self, ms: u64) {
        self.now += ms;
        self.entry(Vec::new());
    }

    /// Returns the rejection of a command, which must change no row of a trigger or a link.
    fn refused(&mut self, command: CommandKind) -> Refusal {
        let rows = |store: &MemoryStore| {
            let mut store = store.clone();
            store.retain(|key, _| ![keys::META, keys::FIRE_RECORD].contains(&key[0]));
            store
        };
        let before = rows(&self.partition.store);
        let Reply::Refused(refusal) = self.entry(vec![command]).remove(0) else { panic!("it was accepted") };
        assert!(rows(&self.partition.store) == before, "{refusal:?} has changed rows");
        refusal
    }

    fn get(&self, id: &str) -> TriggerView {
        self.partition.get(id).unwrap_or_else(|| panic!("{id} is missing"))
    }

    /// Returns the state of a trigger as one word.
    fn state(&self, id: &str) -> String {
        let view = self.get(id);
        if view.blocked_by.is_some() { "Blocked".into() } else { format!("{:?}", view.state) }
    }

    fn states(&self, ids: &str) -> String {
        ids.split(' ').map(|id| self.state(id)).collect::<Vec<_>>().join(" ")
    }

    fn dependencies(&self, id: &str) -> Vec<Dependency> {
        self.get(id).content.unwrap().links.unwrap().dependencies
    }

    fn report(&self, id: &str) -> Option<DeliveryRef> {
        let view = self.get(id);
        report(id, view.generation, view.failed_attempts + 1)
    }

    fn complete(&mut self, id: &str, output: impl Into<Bytes>) {
        self.all([CommandKind::Complete(Complete {
            delivery: self.report(id),
            output: output.into(),
            ..Complete::default()
        })]);
    }

    fn fail(&mut self, id: &str) {
        self.all([CommandKind::Fail(Fail { delivery: self.report(id), error: "no".into() })]);
    }
}

/// Returns the sorted ids of the triggers that match.
fn list(partition: &Partition, query: ListQuery) -> Vec<String> {
    let query = ListQuery { namespace: NAMESPACE.into(), ..query };
    let page = scheduler::read::list(&partition.store, &query, None).unwrap();
    let mut ids: Vec<_> = page.items.into_iter().map(|view| view.id).collect();
    ids.sort();
    ids
}

fn assert_verified(store: &MemoryStore) {
    verify::check_rows(store, &mut |problem| panic!("{problem:#?}")).unwrap();
}

/// Asserts that the tables of links are empty, and their counters are zero.
fn assert_no_links(store: &MemoryStore) {
    let is_left = |(key, value): &(&Vec<u8>, &Bytes)| match key[0] {
        keys::LINKED_COUNT => value.iter().any(|byte| *byte != 0),
        keys::PENDING_CHILD => true,
        tag => [keys::PARENT_ROW, keys::CONCURRENCY_KEY, keys::CONCURRENCY_QUEUE, keys::FOLLOW_UP].contains(&tag),
    };
    assert_eq!(store.rows().iter().find(is_left), None);
}

fn linked(id: &str, due: u64, links: Links) -> Schedule {
    Schedule { links: (links != Links::default()).then(|| Box::new(links)), ..schedule(id, due) }
}

/// Schedules a trigger that is due at once.
fn new(id: &str, links: Links) -> CommandKind {
    CommandKind::Schedule(linked(id, 0, links))
}

fn plain(id: &str) -> CommandKind {
    new(id, Links::default())
}

fn after(ids: &str) -> Links {
    Links { depends_on: ids.split(' ').map(str::to_owned).collect(), ..Links::default() }
}

fn after_any_end(ids: &str) -> Links {
    Links { ignore_failed_dependencies: true, ..after(ids) }
}

fn parent(wait_for_dead_letters: bool) -> Links {
    Links { options_as_parent: Some(ParentOptions { wait_for_dead_letters }), ..Links::default() }
}

fn child_of(parent: &str) -> Links {
    Links { parent: parent.into(), ..Links::default() }
}

fn keyed(key: &str, limit: u32, strict: bool) -> Links {
    Links { concurrency: Some(Concurrency { key: key.into(), limit, strict }), ..Links::default() }
}

fn close(id: &str) -> CommandKind {
    CommandKind::CloseChildren(CloseChildren { namespace: NAMESPACE.into(), id: id.into(), ..CloseChildren::default() })
}

fn abort(id: &str) -> CommandKind {
    CommandKind::Abort(Abort { namespace: NAMESPACE.into(), id: id.into(), ..Abort::default() })
}

fn requeue(id: &str) -> CommandKind {
    CommandKind::Requeue(Requeue { namespace: NAMESPACE.into(), id: id.into(), ..Requeue::default() })
}

fn drop_dead(id: &str) -> CommandKind {
    CommandKind::Drop(Drop { namespace: NAMESPACE.into(), id: id.into(), ..Drop::default() })
}

fn run_now(id: &str) -> CommandKind {
    CommandKind::RunNow(RunNow { namespace: NAMESPACE.into(), id: id.into(), ..RunNow::default() })
}

fn retry_now(id: &str) -> CommandKind {
    CommandKind::RetryNow(RetryNow { namespace: NAMESPACE.into(), id: id.into(), ..RetryNow::default() })
}

fn reschedule(id: &str, due: u64) -> CommandKind {
    let (namespace, id, when) = (NAMESPACE.into(), id.into(), Some(When::At(due)));
    CommandKind::Reschedule(Reschedule { namespace, id, when, ..Reschedule::default() })
}

fn shift(id: &str, due: u64) -> CommandKind {
    let (namespace, id, when) = (NAMESPACE.into(), id.into(), Some(When::At(due)));
    CommandKind::Reschedule(Reschedule { namespace, id, when, is_bulk_shift: true, ..Reschedule::default() })
}

fn skip(id: &str) -> CommandKind {
    CommandKind::Skip(SkipToDeadLetters { namespace: NAMESPACE.into(), id: id.into(), generation: 0 })
}

fn set_topic(topic: &str, version: u64, settings: TopicSettings) -> CommandKind {
    CommandKind::SetTopic(SetTopic {
        namespace: NAMESPACE.into(),
        topic: topic.into(),
        version,
        settings: Some(settings),
    })
}

fn pause(version: u64, paused: bool) -> CommandKind {
    set_topic("mail", version, TopicSettings { paused, ..default_topic_settings() })
}

fn link_problem(id: &str, problem: LinkProblem) -> Refusal {
    Refusal::Link { id: id.into(), problem }
}

fn invalid_field(refusal: Refusal) -> &'static str {
    let Refusal::Invalid { field, .. } = refusal else { panic!("{refusal:?}") };
    field
}
