//! Divides a node among its namespaces, and counts what each of them uses (docs/adr/0056).
//!
//! A node is **shared** while two namespaces use it. A namespace uses a node while it has topics in the node's
//! replicas, and for ten minutes after a call.

mod account;
mod dispatch_turns;
mod pool;
#[cfg(test)]
mod tests;
pub mod turns;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};

pub use account::{Account, PERIOD, Usage, UsageSummary};
pub(crate) use dispatch_turns::DispatchStep;
pub use pool::{Permit, Pool};

use crate::validate::{DEFAULT_NAMESPACE, SERVER_INTERNAL_NAMESPACE, Violations};

/// The account of the namespaces that exceed `ACCOUNTS_MAX`. No namespace can have this name.
pub const OTHER_NAMESPACES: &str = "(others)";
/// The label under which the metrics add up the namespaces that they do not name.
pub const OTHER_LABEL: &str = "other";
/// Beyond this number, only namespaces with topics get an account of their own.
const ACCOUNTS_MAX: usize = 1_024;
const NAMED_IN_METRICS_MAX: usize = 200;
/// How long a call makes its namespace a user of the node.
const PERIODS_IN_USE_AFTER_CALL: u64 = 600 / PERIOD.as_secs();

/// The namespaces that use a node. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Fairness(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    is_shared: AtomicBool,
    /// The last result of `decide_whether_shared`.
    had_several_users: Mutex<bool>,
    alerts_namespace: Option<String>,
    /// The number of the current period.
    period: AtomicU64,
    accounts: RwLock<BTreeMap<String, Arc<Account>>>,
    /// The account of the server's own namespace and of invalid names. It is never shown.
    unlisted_account: Arc<Account>,
    /// The counters of the metrics. A period is added to the label that its namespace has at that time, so no counter
    /// falls when a namespace gains or loses its name.
    totals_by_label: Mutex<BTreeMap<String, UsageSummary>>,
    turns: turns::Turns,
    dispatch_turns: dispatch_turns::DispatchTurns,
}

/// The namespace for which a call uses a node.
#[derive(Clone, Copy, Debug)]
pub struct Owner<'a> {
    pub namespace: &'a str,
    /// Whether the call has an operator's key. It may then take the last room of a pool, and has its own turns.
    pub is_operator: bool,
}

impl Owner<'static> {
    /// The owner of the server's own work.
    pub const SERVER: Owner<'static> = Owner { namespace: SERVER_INTERNAL_NAMESPACE, is_operator: true };
}

impl Fairness {
    pub fn new(alerts_namespace: Option<String>) -> Fairness {
        let totals_by_label = Mutex::new([(OTHER_LABEL.to_owned(), UsageSummary::default())].into());
        Fairness(Arc::new(Shared { alerts_namespace, totals_by_label, ..Shared::default() }))
    }

    /// Returns whether several namespaces use this node. If not, no call waits or is rejected for another's sake.
    pub fn is_shared(&self) -> bool {
        self.0.is_shared.load(Ordering::Relaxed)
    }

    /// Sets the result of [`Self::is_shared`], until the node gains a second user or loses it.
    pub fn set_shared(&self, is_shared: bool) {
        self.0.is_shared.store(is_shared, Ordering::Relaxed);
    }

    /// Returns the account of a namespace, and opens it if necessary. It stays open while the caller holds it.
    pub fn account(&self, namespace: &str) -> Arc<Account> {
        if let Some(account) = self.0.accounts.read().get(namespace) {
            return account.clone();
        }
        let is_valid = Violations::run_checks(|v| v.check_namespace_or_default("", namespace.to_owned())).is_ok();
        if !is_valid || ["", SERVER_INTERNAL_NAMESPACE].contains(&namespace) {
            return self.0.unlisted_account.clone();
        }
        let mut accounts = self.0.accounts.write();
        let name = if accounts.len() < ACCOUNTS_MAX { namespace } else { OTHER_NAMESPACES };
        accounts.entry(name.to_owned()).or_default().clone()
    }

    /// Counts a call, or one item of a batch or a stream, whose caller may use the namespace. The name may be empty or
    /// invalid. A forwarded call has been counted where it arrived, and only shows that the namespace uses this node.
    pub fn count_call(&self, namespace: &str, is_forwarded: bool) {
        let namespace = if namespace.is_empty() { DEFAULT_NAMESPACE } else { namespace };
        let account = self.account(namespace);
        account.add(Usage::Calls, u64::from(!is_forwarded));
        // These two use a node only through their topics. The CLI and the console read `default` whenever a person
        // names no namespace, and an executor polls for alerts.
        if namespace == DEFAULT_NAMESPACE || self.0.alerts_namespace.as_deref() == Some(namespace) {
            return;
        }
        let period = self.0.period.load(Ordering::Relaxed);
        if account.in_use_until.swap(period + PERIODS_IN_USE_AFTER_CALL, Ordering::Relaxed) <= period {
            self.decide_whether_shared();
        }
    }

    /// Counts a call of a kind that nodes never forward.
    pub fn count_direct_call(&self, namespace: &str) {
        self.count_call(namespace, false);
    }

    /// Returns the usage of the last minute, without idle namespaces.
    pub fn last_minute(&self) -> BTreeMap<String, UsageSummary> {
        let accounts = self.0.accounts.read();
        let usage = accounts.iter().map(|(name, account)| (name.clone(), account.last_minute()));
        usage.filter(|(_, usage)| !usage.is_idle()).collect()
    }

    /// Returns the usage of each [`PERIOD`] that ended within `span`, without idle periods and namespaces.
    pub fn recent_steps(&self, span: Duration) -> BTreeMap<String, Vec<UsageSummary>> {
        let count = span.div_duration_f64(PERIOD) as usize;
        let accounts = self.0.accounts.read();
        let usage = accounts.iter().map(|(name, account)| (name.clone(), account.recent_periods(count)));
        usage.filter(|(_, periods)| !periods.is_empty()).collect()
    }

    /// Returns the usage of all ended periods, for the namespaces that the metrics name and for [`OTHER_LABEL`].
    pub fn totals_by_label(&self) -> BTreeMap<String, UsageSummary> {
        self.0.totals_by_label.lock().clone()
    }

    /// Ends the current period, and closes idle accounts. `with_topics` has the namespaces with topics on this node.
    pub(crate) fn end_period(&self, with_topics: &BTreeSet<&str>) {
        let next_period = self.0.period.load(Ordering::Relaxed) + 1;
        let mut accounts = self.0.accounts.write();
        let mut loads = Vec::new();
        for name in with_topics {
            let account = accounts.entry((*name).to_owned()).or_default();
            account.in_use_until.fetch_max(next_period + 1, Ordering::Relaxed);
            loads.push((Reverse(account.total_load()), *name));
        }
        loads.sort();
        let named: BTreeSet<&str> = loads.into_iter().take(NAMED_IN_METRICS_MAX).map(|(_, name)| name).collect();

        let mut totals = self.0.totals_by_label.lock();
        totals.retain(|label, _| label == OTHER_LABEL || named.contains(label.as_str()));
        accounts.retain(|name, account| {
            let label = if named.contains(name.as_str()) { name.as_str() } else { OTHER_LABEL };
            totals.entry(label.to_owned()).or_default().add(&account.end_period());
            let is_held = Arc::strong_count(account) > 1;
            is_held || account.is_in_use(next_period) || !account.last_minute().is_idle()
        });
        drop((accounts, totals));
        self.0.period.store(next_period, Ordering::Relaxed);
        self.decide_whether_shared();
    }

    fn decide_whether_shared(&self) {
        let mut had_several_users = self.0.had_several_users.lock();
        let period = self.0.period.load(Ordering::Relaxed);
        let has_several_users =
            self.0.accounts.read().values().filter(|account| account.is_in_use(period)).nth(1).is_some();
        if std::mem::replace(&mut *had_several_users, has_several_users) != has_several_users {
            self.set_shared(has_several_users);
        }
    }
}
