//! A limited resource, such as memory or open calls, whose last room no owner can take.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use leader::room::may_take;
use parking_lot::Mutex;

use super::{Fairness, Owner, Usage};

/// A number of units that owners of the type `K`, by default namespaces, take and return. Clones share it.
///
/// On a shared node, an owner must [leave room](may_take) for the others. Otherwise the pool is a plain counter.
#[derive(Clone)]
pub struct Pool<K = String>(Arc<PoolState<K>>);

struct PoolState<K> {
    fairness: Fairness,
    size: usize,
    used: AtomicUsize,
    /// The units that owners have taken while the node was shared. No entry is 0.
    held_by_owner: Mutex<BTreeMap<K, usize>>,
}

/// Units of a [`Pool`], which return to it when this is dropped.
pub struct Permit<K: Ord = String> {
    pool: Pool<K>,
    /// A permit without an owner may take the last room.
    owner: Option<K>,
    units: usize,
    /// The part of `units` that is in `held_by_owner`.
    recorded_units: usize,
}

impl<K: Ord + Clone> Pool<K> {
    pub fn new(fairness: &Fairness, size: usize) -> Pool<K> {
        let fairness = fairness.clone();
        Pool(Arc::new(PoolState { fairness, size, used: AtomicUsize::new(0), held_by_owner: Mutex::default() }))
    }

    pub fn size(&self) -> usize {
        self.0.size
    }

    pub fn used(&self) -> usize {
        self.0.used.load(Relaxed)
    }

    /// Returns a permit without units, which can [grow](Permit::try_grow).
    pub(crate) fn empty_permit(&self, owner: Option<K>) -> Permit<K> {
        Permit { pool: self.clone(), owner, units: 0, recorded_units: 0 }
    }

    fn try_reserve(&self, units: usize, ceiling: usize) -> bool {
        self.0.used.fetch_update(Relaxed, Relaxed, |used| Some(used + units).filter(|used| *used <= ceiling)).is_ok()
    }
}

impl Pool {
    /// Takes units if there is room. On a shared node, a failure counts as a rejection in the namespace's account.
    pub fn try_take(&self, owner: Owner<'_>, units: usize) -> Option<Permit> {
        let permit = self.try_take_up_to(self.size(), owner, units);
        if permit.is_none() && self.0.fairness.is_shared() {
            self.0.fairness.account(owner.namespace).add(Usage::Rejections, 1);
        }
        permit
    }

    /// Takes units as if the pool had only `ceiling` of them. A failure is not counted.
    pub fn try_take_up_to(&self, ceiling: usize, owner: Owner<'_>, units: usize) -> Option<Permit> {
        let must_leave_room = self.0.fairness.is_shared() && !owner.is_operator;
        let mut permit = self.empty_permit(must_leave_room.then(|| owner.namespace.to_owned()));
        permit.try_grow(units, ceiling, ceiling).then_some(permit)
    }
}

impl<K: Ord + Clone> Permit<K> {
    pub(crate) fn units(&self) -> usize {
        self.units
    }

    /// Sets the owner. The permit's units count as that owner's from the next [`try_grow`](Self::try_grow) on.
    pub(crate) fn set_owner(&mut self, owner: K) {
        self.forget_recorded_units();
        self.owner = Some(owner);
    }

    /// Adds units, unless the pool's use would exceed `ceiling`. The owner must also leave room below
    /// `others_ceiling`, up to which the other owners may fill the pool.
    pub(crate) fn try_grow(&mut self, more_units: usize, ceiling: usize, others_ceiling: usize) -> bool {
        let pool = &self.pool;
        let units = self.units + more_units;
        if let Some(owner) = self.owner.as_ref().filter(|_| units > 0 && pool.0.fairness.is_shared()) {
            let mut held_by_owner = pool.0.held_by_owner.lock();
            // A permit that grows in steps is judged as if it took all its units at once.
            let held = held_by_owner.get(owner).map_or(0, |held| held - self.recorded_units);
            let free = others_ceiling.saturating_sub(pool.used() - self.units);
            let leaves_room = held == 0 || may_take(held as u64, units as u64, free as u64);
            if !leaves_room || !pool.try_reserve(more_units, ceiling) {
                return false;
            }
            held_by_owner.insert(owner.clone(), held + units);
            self.recorded_units = units;
        } else if !pool.try_reserve(more_units, ceiling) {
            return false;
        }
        self.units = units;
        true
    }

    /// Moves all units to a new permit of the same owner.
    pub(crate) fn take_units(&mut self) -> Permit<K> {
        let empty = self.pool.empty_permit(self.owner.clone());
        std::mem::replace(self, empty)
    }
}

impl<K: Ord> Permit<K> {
    fn forget_recorded_units(&mut self) {
        let recorded_units = std::mem::take(&mut self.recorded_units);
        let Some(owner) = self.owner.as_ref().filter(|_| recorded_units > 0) else { return };
        let mut held_by_owner = self.pool.0.held_by_owner.lock();
        let held = held_by_owner.get_mut(owner).expect("recorded units have an entry");
        *held -= recorded_units;
        if *held == 0 {
            held_by_owner.remove(owner);
        }
    }
}

impl<K: Ord> Drop for Permit<K> {
    fn drop(&mut self) {
        self.forget_recorded_units();
        self.pool.0.used.fetch_sub(self.units, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOISY: Owner<'static> = Owner { namespace: "noisy", is_operator: false };
    const QUIET: Owner<'static> = Owner { namespace: "quiet", is_operator: false };

    fn new_pool(size: usize, is_shared: bool) -> Pool {
        let fairness = Fairness::default();
        fairness.set_shared(is_shared);
        Pool::new(&fairness, size)
    }

    fn fill(pool: &Pool, owner: Owner<'_>) -> Vec<Permit> {
        std::iter::from_fn(|| pool.try_take(owner, 1)).collect()
    }

    #[test]
    fn an_owner_gets_the_whole_pool_only_if_it_is_alone_or_an_operator() {
        let operator = Owner { is_operator: true, ..NOISY };
        for (size, share) in [(1, 1), (2, 1), (4, 3), (16, 15), (17, 15), (1_000, 937)] {
            assert_eq!(fill(&new_pool(size, false), NOISY).len(), size);
            assert_eq!(fill(&new_pool(size, true), operator).len(), size);

            let pool = new_pool(size, true);
            let flood = fill(&pool, NOISY);
            assert_eq!(flood.len(), share);
            assert_eq!(pool.0.fairness.account("noisy").total(Usage::Rejections), 1);
            assert_eq!(pool.try_take(QUIET, 1).is_some(), size > 1, "{size}");
            drop(flood);
            assert_eq!((pool.used(), pool.0.held_by_owner.lock().len()), (0, 0));
        }
    }

    #[test]
    fn permits_outlive_a_change_of_sharing() {
        let pool = new_pool(100, false);
        let earlier = pool.try_take(NOISY, 68);
        pool.0.fairness.set_shared(true);
        let later = fill(&pool, NOISY);
        assert_eq!(later.len(), 30);
        pool.0.fairness.set_shared(false);
        drop((earlier, later));
        assert_eq!((pool.used(), pool.0.held_by_owner.lock().len()), (0, 0));
    }

    #[test]
    fn the_only_permit_of_an_owner_may_grow_to_the_ceiling() {
        let pool = new_pool(100, true);
        let mut permit = pool.empty_permit(Some("noisy".into()));
        assert_eq!([40, 40, 1].map(|units| permit.try_grow(units, 80, 80)), [true, true, false]);
    }
}
