//! Compares the children of a split with their parent. `random` provides the parents.

use std::collections::BTreeMap;

use proptest::prelude::*;
use scheduler::command::TopicSettings;
use scheduler::memory::MemoryStore;
use scheduler::read::{self, HistoryUse, ListQuery};
use scheduler::record::retention;
use scheduler::split::{self, ChildPartitions, RowOwner};
use scheduler::store::{StoreError, WriteRef};
use scheduler::verify;

use crate::machine::campaigns::campaigns;
use crate::machine::harness::{NAMESPACE, Partition};

const CHILDREN: usize = 3;

#[derive(Default)]
struct Stores([MemoryStore; CHILDREN]);

impl ChildPartitions for Stores {
    fn count(&self) -> usize {
        CHILDREN
    }

    fn child_of(&self, owner: RowOwner<'_>) -> Option<usize> {
        let RowOwner::Id { namespace: NAMESPACE, id } = owner else { return None };
        Some(child_of(id))
    }

    fn settings_for_child(&self, _: usize, settings: &TopicSettings) -> TopicSettings {
        settings.clone()
    }

    fn write(&mut self, child: usize, change: WriteRef<'_>) -> Result<(), StoreError> {
        self.0[child].write(vec![change.into()]);
        Ok(())
    }
}

/// Returns the child that gets an id. A tag at its start decides alone.
pub fn child_of(id: &str) -> usize {
    id.bytes().take_while(|byte| *byte != b'}').map(usize::from).sum::<usize>() % CHILDREN
}

pub fn divide(parent: &MemoryStore) -> [MemoryStore; CHILDREN] {
    let mut children = Stores::default();
    split::divide_partition(parent, &mut children, |split, tag| split.require_empty(tag)).unwrap();
    children.0
}

/// Checks that the children of this parent are consistent, and together answer like the parent, now and later.
pub fn children_match(parent: &MemoryStore) -> Result<(), TestCaseError> {
    let children = divide(parent);
    let (mut compacted, drops) = (parent.clone(), retention::compaction_filter(retention::read_marks(parent).unwrap()));
    compacted.retain(|key, value| !drops(key, value));
    prop_assert_eq!(&divide(&compacted), &children, "replicas that have compacted give the same children");

    prop_assert_eq!(campaign_sums(&children), campaign_sums([parent]));

    let (mut parent, mut children) = (Partition::of(parent.clone()), children.map(Partition::of));
    let watermark = parent.machine.watermark().as_millis();
    same_answers(&parent, &children)?;
    for later in [5_000, 200_000] {
        for replica in children.iter_mut().chain([&mut parent]) {
            replica.at(watermark + later, Vec::new());
        }
        same_answers(&parent, &children)?;
    }
    Ok(())
}

fn campaign_sums<'a>(stores: impl IntoIterator<Item = &'a MemoryStore>) -> BTreeMap<(String, String), [u64; 5]> {
    let mut sums: BTreeMap<_, [u64; 5]> = BTreeMap::new();
    for (key, it) in stores.into_iter().flat_map(campaigns) {
        let (sum, part) =
            (sums.entry(key).or_default(), [it.waiting, it.dead, it.completed, it.dropped_dead_letters, it.cancelled]);
        *sum = std::array::from_fn(|at| sum[at] + part[at]);
    }
    sums
}

fn same_answers(parent: &Partition, children: &[Partition]) -> Result<(), TestCaseError> {
    let query =
        ListQuery { namespace: NAMESPACE.into(), limit: 1_000, history: HistoryUse::Returned, ..ListQuery::default() };
    let list = |replica: &Partition| read::list(&replica.store, &query, None).unwrap().items;
    for (number, child) in children.iter().enumerate() {
        let mut problems = Vec::new();
        verify::check_rows(&child.store, &mut |problem| problems.push(problem)).unwrap();
        prop_assert_eq!(&problems, &[]);
        let own: Vec<_> = list(parent).into_iter().filter(|view| child_of(&view.id) == number).collect();
        prop_assert_eq!(list(child), own);
        for id in (0..7).map(|id| format!("id-{id}")) {
            prop_assert_eq!(child.get(&id), parent.get(&id).filter(|_| child_of(&id) == number));
        }
    }
    for topic in read::topics(&parent.store).unwrap() {
        let counts = |replica: &Partition| {
            let counts = read::topic_counts(&replica.store, topic.id).unwrap();
            [counts.scheduled, counts.fired, counts.retrying, counts.dead_lettered, counts.completed_total]
        };
        let sums: [u64; 5] = std::array::from_fn(|at| children.iter().map(|child| counts(child)[at]).sum());
        prop_assert_eq!(sums, counts(parent));
    }
    Ok(())
}
