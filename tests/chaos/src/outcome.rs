//! The result of a run: the guarantees that held, the faults that were injected, and the verdict.
//!
//! A run is NOT PROVEN if a selected fault was never injected and `--allow-skip` does not name it, or if a crash point
//! or a step of a move was never reached. The same holds if a workload did too little, or if the status became healthy
//! within 20 s after fewer than half of the faults.

use std::collections::BTreeMap;
use std::fmt;

use checkers::{PROMISES, Verdict};

use crate::environment::switch::Counts;
use crate::faults::Fault;
use crate::findings::Findings;
use crate::gifts::{SENDABLE, Seen};
use crate::hang::ISOLATED;
use crate::nemesis::Attempt;
use crate::nemesis::overlap::Background;
use crate::providers::Providers;
use crate::review::{ALARMED, RECOVERS};
use crate::sales;

/// The counts for one fault or crash point.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// The number of times that it was injected and healed.
    pub survived: u32,
    /// The reason why it was last skipped.
    pub skipped: Option<String>,
}

impl Tally {
    /// Records one attempt.
    pub fn count(&mut self, attempt: Attempt) {
        match attempt {
            Attempt::Survived => self.survived += 1,
            Attempt::Skipped(why) => {
                eprintln!("          not injected: {why}");
                self.skipped = Some(why);
            }
        }
    }
}

/// The result of a run.
#[derive(Debug)]
pub struct Outcome {
    pub seed: u64,
    /// The counts for every listed fault.
    pub faults: BTreeMap<Fault, Tally>,
    /// The counts for every crash point. With `--moves`, those for every step and party.
    pub crashes: BTreeMap<String, Tally>,
    /// The number of times that each background fault was active.
    pub beside: BTreeMap<Background, u32>,
    /// The faults that may be skipped.
    pub allowed: Vec<Fault>,
    /// The error, if the cluster stopped serving or did not recover.
    pub stuck: Option<String>,
    /// The damage found in data directories.
    pub damage: Vec<String>,
    /// The checkers' verdict, or `None` if the cluster did not recover.
    pub verdict: Option<Verdict>,
    /// The packet counts of the switch.
    pub packets: Counts,
    /// The providers, or `None` if the run had only triggers.
    pub providers: Option<Providers>,
    /// The number of triggers in the workload of links, or `None` if there was none.
    pub linked: Option<usize>,
    /// The counts of the gift workload, or `None` if there was none.
    pub gifts: Option<Seen>,
    /// The orders, uses and refunds that were checked, or `None` if there were no sales.
    pub sales: Option<sales::Checked>,
    /// The results of the checks during the run.
    pub findings: Findings,
}

/// The overall verdict of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Conclusion {
    /// Every guarantee held under every listed fault.
    Proven,
    /// Every guarantee held, but a listed fault was never injected or there was too little load.
    NotProven,
    /// A guarantee was violated, or the cluster did not recover.
    Broken,
}

/// The minimum number of answered calls, of deliveries and of completions for a run to prove anything.
const ENOUGH: usize = 200;

impl Outcome {
    /// Returns the required faults that were never injected, and the crash points that no node reached.
    #[must_use]
    pub fn missing(&self) -> Vec<&str> {
        let faults = self.faults.iter().filter(|(fault, _)| !self.allowed.contains(fault));
        let all = faults.map(|(fault, tally)| (fault.name(), tally));
        let all = all.chain(self.crashes.iter().map(|(place, tally)| (place.as_str(), tally)));
        all.filter(|(_, tally)| tally.survived == 0).map(|(name, _)| name).collect()
    }

    /// Returns the overall verdict.
    #[must_use]
    pub fn conclusion(&self) -> Conclusion {
        let fine = self.stuck.is_none() && self.damage.is_empty() && self.findings.violations.is_empty();
        let Some(verdict) = self.verdict.as_ref().filter(|verdict| verdict.is_good() && fine) else {
            return Conclusion::Broken;
        };
        let checked = &verdict.checked;
        let enough = checked.answered >= ENOUGH && checked.deliveries >= ENOUGH && checked.completions >= ENOUGH;
        let enough = enough && self.linked != Some(0);
        // Gifts that were sent after the last fault prove nothing.
        let enough = enough && self.gifts.is_none_or(|seen| seen.meanwhile >= seen.gifts / 4);
        let enough = enough && self.sales.is_none_or(sales::Checked::is_enough) && self.findings.is_enough();
        if enough && self.missing().is_empty() { Conclusion::Proven } else { Conclusion::NotProven }
    }

    /// Returns the result as JSON, for `--report`.
    #[must_use]
    pub fn json(&self) -> serde_json::Value {
        let value = |tally: &Tally| serde_json::json!({"survived": tally.survived, "skipped": tally.skipped});
        let faults: serde_json::Map<String, serde_json::Value> =
            self.faults.iter().map(|(fault, tally)| (fault.name().to_owned(), value(tally))).collect();
        let crashes: serde_json::Map<String, serde_json::Value> =
            self.crashes.iter().map(|(place, tally)| (place.clone(), value(tally))).collect();
        let beside: serde_json::Map<String, serde_json::Value> =
            self.beside.iter().map(|(beside, times)| (beside.name().to_owned(), (*times).into())).collect();
        let checked = self.verdict.as_ref().map(|verdict| verdict.checked);
        let violations = self.verdict.iter().flat_map(|verdict| &verdict.violations);
        serde_json::json!({
            "seed": self.seed,
            "verdict": self.conclusion().text(),
            "faults": faults,
            "crashes": crashes,
            "beside": beside,
            "missing": self.missing(),
            "stuck": self.stuck,
            "damage": self.damage,
            "violations": violations.map(ToString::to_string).collect::<Vec<_>>(),
            "answered": checked.map(|checked| checked.answered),
            "unknown": checked.map(|checked| checked.unknown),
            "refused": checked.map(|checked| checked.refused),
            "deliveries": checked.map(|checked| checked.deliveries),
            "completions": checked.map(|checked| checked.completions),
            "final_reads": checked.map(|checked| checked.final_reads),
            "searched": checked.map(|checked| checked.searched),
            "providers": self.providers.as_ref().map(ToString::to_string),
            "linked": self.linked,
            "gifts": self.gifts.map(|seen| serde_json::json!({
                "reserved": seen.gifts, "sent_meanwhile": seen.meanwhile, "executors_killed": seen.executors_killed,
            })),
            "sales": self.sales.map(|checked| serde_json::json!({
                "orders": checked.orders, "uses": checked.uses, "refunds": checked.refunds,
            })),
            "findings": self.findings.json(),
            "packets": {"passed": self.packets.passed, "delayed": self.packets.delayed,
                        "lost": self.packets.lost, "cut": self.packets.cut},
        })
    }
}

impl Conclusion {
    /// Returns the verdict as it is printed.
    #[must_use]
    pub fn text(self) -> &'static str {
        match self {
            Conclusion::Proven => "PROVEN",
            Conclusion::NotProven => "NOT PROVEN",
            Conclusion::Broken => "BROKEN",
        }
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:<26} {:>8}", "fault", "survived")?;
        let faults = self.faults.iter().map(|(fault, tally)| (fault.name(), tally));
        for (name, tally) in faults.chain(self.crashes.iter().map(|(place, tally)| (place.as_str(), tally))) {
            write!(f, "{name:<26} {:>8}", tally.survived)?;
            match &tally.skipped {
                Some(why) if tally.survived == 0 => writeln!(f, "  not injected: {why}")?,
                _ => writeln!(f)?,
            }
        }
        let Counts { passed, delayed, lost, cut } = self.packets;
        writeln!(f, "packets: {passed} passed, {delayed} of them delayed; {lost} lost, {cut} blocked")?;
        for (beside, times) in &self.beside {
            writeln!(f, "background fault, {beside}: {times} times")?;
        }
        if let Some(providers) = &self.providers {
            writeln!(f, "providers: {providers}")?;
        }
        if let Some(linked) = self.linked {
            writeln!(f, "links: {linked} triggers checked")?;
        }
        if let Some(Seen { gifts, meanwhile, executors_killed }) = self.gifts {
            writeln!(
                f,
                "gifts: {gifts} reserved, {meanwhile} sent during faults; {executors_killed} executors killed"
            )?;
        }
        if let Some(sales::Checked { orders, uses, refunds }) = self.sales {
            writeln!(f, "sales: {orders} orders, {uses} uses of gift cards and {refunds} refunded orders checked")?;
        }
        write!(f, "{}", self.findings)?;
        if let Some(stuck) = &self.stuck {
            writeln!(f, "stuck: {stuck}")?;
        }
        if let Some(verdict) = &self.verdict {
            let about_gifts = self.gifts.map_or(&[][..], |_| &checkers::gifts::PROMISES[..]);
            let about_providers = self.gifts.map_or(&[][..], |_| &[SENDABLE, ISOLATED, RECOVERS, ALARMED][..]);
            let about_sales = self.sales.map_or(&[][..], |_| &sales::PROMISES[..]);
            let about_links = self.linked.map_or(&[][..], |_| &checkers::links::PROMISES[..]);
            for promise in [&PROMISES[..], about_links, about_gifts, about_providers, about_sales].concat() {
                let broken = verdict.violations.iter().filter(|violation| violation.promise == promise).count();
                let word = if broken == 0 { "held".to_owned() } else { format!("BROKEN {broken} times") };
                writeln!(f, "{promise:<40} {word}")?;
            }
            write!(f, "{verdict}")?;
            for damage in &self.damage {
                writeln!(f, "damaged: {damage}")?;
            }
            if self.stuck.is_none() && self.damage.is_empty() {
                writeln!(f, "{:<40} held", "data directories are intact")?;
            }
        }
        let missing = self.missing();
        if !missing.is_empty() {
            writeln!(f, "never injected: {}", missing.join(", "))?;
        }
        writeln!(f, "{} (seed {})", self.conclusion().text(), self.seed)
    }
}

#[cfg(test)]
mod tests {
    use checkers::Checked;

    use super::*;

    fn outcome(survived: u32) -> Outcome {
        let checked = Checked { answered: 1_000, deliveries: 1_000, completions: 1_000, ..Checked::default() };
        let verdict = Verdict { checked, ..Verdict::default() };
        Outcome {
            seed: 1,
            faults: [(Fault::Pause, Tally { survived, skipped: None })].into(),
            crashes: BTreeMap::new(),
            beside: BTreeMap::new(),
            allowed: Vec::new(),
            stuck: None,
            damage: Vec::new(),
            verdict: Some(verdict),
            packets: Counts::default(),
            providers: None,
            linked: None,
            gifts: None,
            sales: None,
            findings: Findings::default(),
        }
    }

    /// Fails if a run passes although the status was wrong, or was seldom healthy.
    #[test]
    fn a_status_must_be_right_and_often_healthy() {
        let with = |well_after_healing, violations| Outcome {
            findings: Findings { healings: 10, well_after_healing, violations, ..Findings::default() },
            ..outcome(1)
        };
        assert_eq!(with(5, vec![]).conclusion(), Conclusion::Proven);
        assert_eq!(with(4, vec![]).conclusion(), Conclusion::NotProven);
        assert_eq!(with(10, vec![(crate::findings::WRITABLE, "no write".into())]).conclusion(), Conclusion::Broken);
    }

    /// Fails if gifts that were sent only after the faults count as proof.
    #[test]
    fn gifts_that_were_sent_afterwards_prove_nothing() {
        let sent = |meanwhile| Some(Seen { gifts: 100, meanwhile, executors_killed: 5 });
        assert_eq!(Outcome { gifts: sent(90), ..outcome(1) }.conclusion(), Conclusion::Proven);
        assert_eq!(Outcome { gifts: sent(3), ..outcome(1) }.conclusion(), Conclusion::NotProven);
    }

    #[test]
    fn sales_without_orders_uses_or_refunds_prove_nothing() {
        let with = |[orders, uses, refunds]: [usize; 3]| Outcome {
            sales: Some(sales::Checked { orders, uses, refunds }),
            ..outcome(1)
        };
        assert_eq!(with([1, 1, 1]).conclusion(), Conclusion::Proven);
        assert!(with([1, 1, 1]).to_string().contains(checkers::sales::CARD));
        for counts in [[0, 1, 1], [1, 0, 1], [1, 1, 0]] {
            assert_eq!(with(counts).conclusion(), Conclusion::NotProven, "{counts:?}");
        }
    }

    /// Fails if a listed fault that was never injected counts as survived.
    #[test]
    fn a_fault_that_was_not_injected_is_not_proven() {
        assert_eq!(outcome(1).conclusion(), Conclusion::Proven);
        assert_eq!((outcome(0).conclusion(), outcome(0).missing()), (Conclusion::NotProven, vec!["pause"]));
        let allowed = Outcome { allowed: vec![Fault::Pause], ..outcome(0) };
        assert_eq!(allowed.conclusion(), Conclusion::Proven);
    }

    /// Fails if a crash point that no node reached counts as survived.
    #[test]
    fn an_unreached_crash_point_is_not_proven() {
        let died =
            Outcome { crashes: [("log-synced".into(), Tally { survived: 1, skipped: None })].into(), ..outcome(1) };
        assert_eq!(died.conclusion(), Conclusion::Proven);
        let went_on = Outcome { crashes: [("log-synced".into(), Tally::default())].into(), ..outcome(1) };
        assert_eq!((went_on.conclusion(), went_on.missing()), (Conclusion::NotProven, vec!["log-synced"]));
    }

    #[test]
    fn an_idle_run_proves_nothing() {
        let idle = Outcome { verdict: Some(Verdict::default()), ..outcome(1) };
        assert_eq!(idle.conclusion(), Conclusion::NotProven);
    }

    /// Fails if a run passes although the cluster did not recover or the checkers did not run.
    #[test]
    fn a_cluster_that_is_stuck_is_broken() {
        let stuck = Outcome { stuck: Some("no leader".into()), ..outcome(1) };
        assert_eq!(stuck.conclusion(), Conclusion::Broken);
        assert_eq!(Outcome { verdict: None, ..outcome(1) }.conclusion(), Conclusion::Broken);
        // A damaged data directory fails the run too.
        assert_eq!(Outcome { damage: vec!["a table".into()], ..outcome(1) }.conclusion(), Conclusion::Broken);
    }
}
