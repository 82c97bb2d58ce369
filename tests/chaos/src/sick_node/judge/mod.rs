//! Checks the history of one fault against the property.

#[cfg(test)]
mod tests;

use std::time::Duration;

use proto::admin::v1::Alarm;

use super::faults::Expectation;
use super::history::{History, Sample, Worker};
use super::status::{self, Blame, Subject};

/// The time within which a write must succeed, a due job must arrive, and a fault must be named.
const BOUND: Duration = Duration::from_secs(10);
/// The number of counted samples that replaces [`BOUND`] on a busy machine.
const BOUND_SAMPLES: usize = 20;

/// One fault, and the recovery from it.
#[derive(Clone, Copy, Debug)]
pub struct Episode {
    pub expectation: Expectation,
    pub began: Duration,
    pub healed: Duration,
    /// The end of the recovery. Writes and jobs that begin to wait later do not belong to this episode.
    pub ended: Duration,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Violation {
    WritePause { partition: u32 },
    LateJob { worker: Worker, partition: u32 },
    NotNamed { observer: u8, subject: Subject },
    WronglyNamed { observer: u8, after: Duration, alarm: String },
    NoStatus { observer: u8 },
    LeadersChanged { partitions: Vec<u32> },
    Exited(String),
    NotRecovered(String),
}

/// The worst times of an episode.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Figures {
    pub write_pause: Duration,
    pub streaming_lateness: Duration,
    pub polling_lateness: Duration,
    /// The time from which every responding node named the culprit until the fault ended.
    pub named_after: Option<Duration>,
}

/// The wait for a write to succeed, or for a job to arrive.
struct Wait {
    partition: u32,
    began: Duration,
    ended: Option<Duration>,
}

pub struct Judge<'a> {
    pub history: &'a History,
    pub episode: Episode,
    pub now: Duration,
    /// Whether to measure time in samples that all healthy nodes answered, so that overload causes no violation.
    pub is_machine_busy: bool,
}

impl Judge<'_> {
    pub fn figures(&self) -> Figures {
        let longest = |waits: Vec<Wait>| waits.iter().map(|wait| self.length(wait)).max().unwrap_or_default();
        Figures {
            write_pause: longest(self.writes()),
            streaming_lateness: longest(self.jobs(Worker::Streaming)),
            polling_lateness: longest(self.jobs(Worker::Polling)),
            named_after: self.named_after(),
        }
    }

    pub fn violations(&self) -> Vec<Violation> {
        let mut violations = Vec::new();
        violations.extend(self.stalled_partition(&self.writes()).map(|partition| Violation::WritePause { partition }));
        for worker in Worker::ALL {
            let stalled = self.stalled_partition(&self.jobs(worker));
            violations.extend(stalled.map(|partition| Violation::LateJob { worker, partition }));
        }
        violations.extend(self.missing_name());
        violations.extend(self.wrong_names());
        if !self.is_machine_busy {
            violations.extend(self.missing_status());
            violations.extend(self.leader_changes());
        }
        violations
    }

    /// Returns whether a write or a job of the episode is still waiting.
    pub fn has_waiting_work(&self) -> bool {
        let jobs = Worker::ALL.into_iter().flat_map(|worker| self.jobs(worker));
        jobs.chain(self.writes()).any(|wait| wait.ended.is_none())
    }

    /// Returns whether the status has yet to name the culprit.
    pub fn awaits_name(&self) -> bool {
        matches!(self.episode.expectation, Expectation::MustName(_)) && self.named_after().is_none()
    }

    fn writes(&self) -> Vec<Wait> {
        self.in_episode(self.history.writes.iter().map(|write| Wait {
            partition: write.partition,
            began: write.began,
            ended: write.job.as_ref().map(|job| job.acknowledged),
        }))
    }

    fn jobs(&self, worker: Worker) -> Vec<Wait> {
        self.in_episode(self.history.writes.iter().filter_map(|write| {
            let job = write.job.as_ref().filter(|job| job.worker == worker)?;
            // The time that a slow write took is its pause, and not also the lateness of its job.
            let began = job.due.max(job.acknowledged);
            Some(Wait { partition: write.partition, began, ended: self.history.arrivals.get(&job.id).copied() })
        }))
    }

    /// Keeps the waits that overlap the episode, except those that had broken the bound before it.
    fn in_episode(&self, waits: impl Iterator<Item = Wait>) -> Vec<Wait> {
        let beginnings = self.episode.began.saturating_sub(BOUND)..self.episode.ended;
        let overlaps = |wait: &Wait| wait.ended.is_none_or(|ended| ended >= self.episode.began);
        waits.filter(|wait| beginnings.contains(&wait.began) && overlaps(wait)).collect()
    }

    fn length(&self, wait: &Wait) -> Duration {
        wait.ended.unwrap_or(self.now).saturating_sub(wait.began)
    }

    fn stalled_partition(&self, waits: &[Wait]) -> Option<u32> {
        let stalled = waits.iter().filter(|wait| self.exceeds_bound(wait.began, wait.ended.unwrap_or(self.now)));
        stalled.max_by_key(|wait| self.length(wait)).map(|wait| wait.partition)
    }

    fn exceeds_bound(&self, from: Duration, to: Duration) -> bool {
        if self.is_machine_busy {
            self.samples(from, to).filter(|sample| self.counts(sample)).count() > BOUND_SAMPLES
        } else {
            to.saturating_sub(from) > BOUND
        }
    }

    fn samples(&self, from: Duration, to: Duration) -> impl DoubleEndedIterator<Item = &Sample> {
        self.history.samples.iter().filter(move |sample| from <= sample.began && sample.ended <= to)
    }

    fn samples_of_fault(&self) -> impl DoubleEndedIterator<Item = &Sample> {
        self.samples(self.episode.began, self.episode.healed)
    }

    fn is_sick(&self, node: u8) -> bool {
        self.episode.expectation.culprit() == Some(Subject::Node(node))
    }

    fn counts(&self, sample: &Sample) -> bool {
        sample.statuses.iter().all(|(node, status)| status.is_some() || self.is_sick(*node))
    }

    fn named_after(&self) -> Option<Duration> {
        let culprit = self.episode.expectation.culprit()?;
        let answered = self.samples_of_fault().filter(|sample| sample.responses().next().is_some());
        let first = answered.rev().take_while(|sample| unaware_node(sample, culprit).is_none()).last()?;
        Some(first.began - self.episode.began)
    }

    fn missing_name(&self) -> Option<Violation> {
        let Expectation::MustName(subject) = self.episode.expectation else { return None };
        let mut late = self.samples_of_fault().filter(|sample| self.exceeds_bound(self.episode.began, sample.began));
        let observer = late.find_map(|sample| unaware_node(sample, subject))?;
        // Overload can make all nodes equally slow for a moment, and then none is unfit.
        let was_named = self.samples_of_fault().any(|it| self.counts(it) && unaware_node(it, subject).is_none());
        (!(self.is_machine_busy && was_named)).then_some(Violation::NotNamed { observer, subject })
    }

    /// Returns the first occurrence of each false claim.
    fn wrong_names(&self) -> Vec<Violation> {
        let culprit = self.episode.expectation.culprit();
        let mut seen = Vec::new();
        let mut violations = Vec::new();
        for sample in self.samples(self.episode.began, self.episode.ended) {
            for (observer, status) in sample.responses() {
                for (blame, alarm) in status::blames(status) {
                    let is_true = culprit.is_some_and(|culprit| blame.fits(culprit));
                    if !is_true && !seen.contains(&blame) && (!self.is_machine_busy || self.persists(blame, sample)) {
                        seen.push(blame);
                        let after = sample.began - self.episode.began;
                        violations.push(Violation::WronglyNamed { observer, after, alarm });
                    }
                }
            }
        }
        violations
    }

    /// Returns whether every sample from `first` on has this claim, for longer than the bound.
    fn persists(&self, blame: Blame, first: &Sample) -> bool {
        let has_claim = |sample: &&Sample| {
            sample.responses().flat_map(|(_, status)| status::blames(status)).any(|(found, _)| found == blame)
        };
        let last = self.samples(first.began, self.episode.ended).take_while(has_claim).last();
        last.is_some_and(|last| self.exceeds_bound(first.began, last.ended))
    }

    /// Finds a healthy node that gave no status once the bound had passed. Its silence would pass the other checks.
    fn missing_status(&self) -> Option<Violation> {
        let late = || self.samples(self.episode.began + BOUND, self.episode.healed);
        let mut healthy = self.history.samples.first()?.statuses.keys().filter(|node| !self.is_sick(**node));
        let observer = *healthy.find(|node| late().all(|sample| sample.statuses[*node].is_none()))?;
        Some(Violation::NoStatus { observer })
    }

    fn leader_changes(&self) -> Option<Violation> {
        if self.episode.expectation != Expectation::Undisturbed {
            return None;
        }
        let before = self.samples(Duration::ZERO, self.episode.began).next_back()?.terms();
        let after = self.samples(self.episode.began, self.episode.ended).next_back()?.terms();
        let partitions: Vec<u32> = after.keys().copied().filter(|it| after.get(it) > before.get(it)).collect();
        (!partitions.is_empty()).then_some(Violation::LeadersChanged { partitions })
    }
}

/// Returns a node that responded without an alarm that names the culprit.
fn unaware_node(sample: &Sample, culprit: Subject) -> Option<u8> {
    let names_culprit = |alarm: &Alarm| Blame::of_alarm(alarm) == Some(Blame::Names(culprit));
    sample.responses().find(|(_, status)| !status.alarm_details.iter().any(names_culprit)).map(|(node, _)| node)
}
