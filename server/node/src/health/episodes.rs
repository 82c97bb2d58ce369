//! Detects when each alarm or warning starts and ends, from the list of current ones that each check produces.
//!
//! An **episode** is the time for which one such *problem* lasts. Its figures may change meanwhile: "node 2 is silent
//! for 4 s" and "node 2 is silent for 15 s" are the same alarm.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use proto::admin::v1::{Alarm, AlarmKind};

/// An alarm or a warning.
pub(super) trait Problem: Clone {
    type Identity: Ord;

    /// Returns the part that stays the same during an episode.
    fn identity(&self) -> Self::Identity;
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct AlarmIdentity {
    kind: AlarmKind,
    node: u64,
    other_node: u64,
    partitions: Vec<u32>,
    namespace: String,
    subject: String,
}

impl Problem for Alarm {
    type Identity = AlarmIdentity;

    fn identity(&self) -> AlarmIdentity {
        use AlarmKind::{CanaryOverdue, ClockHeld, Halted, NoLeader, Rebuilding, Unspecified};
        let kind = self.kind();
        // The other kinds list all affected partitions in one alarm, and that list changes while it lasts.
        let is_per_partition = matches!(kind, NoLeader | CanaryOverdue | Halted | Rebuilding | ClockHeld);
        AlarmIdentity {
            kind,
            node: self.node,
            other_node: self.other_node,
            partitions: if is_per_partition { self.partitions.clone() } else { Vec::new() },
            namespace: self.namespace.clone(),
            subject: if kind == Unspecified { self.text.clone() } else { self.subject.clone() },
        }
    }
}

/// The problems that are present now, or were a moment ago.
pub(super) struct EpisodeTracker<P: Problem> {
    /// How long a problem must be present before its episode starts.
    starts_after: Duration,
    /// How long a problem must be absent before its episode ends. Shorter gaps are ignored.
    ends_after: Duration,
    by_identity: BTreeMap<P::Identity, Episode<P>>,
}

struct Episode<P> {
    latest: P,
    first_seen: Instant,
    last_seen: Instant,
    has_started: bool,
}

/// The problems that have started or ended in one update.
pub(super) struct EpisodeChanges<P> {
    pub started: Vec<P>,
    pub ended: Vec<P>,
}

impl<P: Problem> EpisodeTracker<P> {
    pub fn new(starts_after: Duration, ends_after: Duration) -> EpisodeTracker<P> {
        EpisodeTracker { starts_after, ends_after, by_identity: BTreeMap::new() }
    }

    /// Records the problems that are present at `now`.
    pub fn update(&mut self, problems: &[P], now: Instant) -> EpisodeChanges<P> {
        let mut changes = EpisodeChanges { started: Vec::new(), ended: Vec::new() };
        for problem in problems {
            let new_episode =
                || Episode { latest: problem.clone(), first_seen: now, last_seen: now, has_started: false };
            let episode = self.by_identity.entry(problem.identity()).or_insert_with(new_episode);
            episode.latest = problem.clone();
            episode.last_seen = now;
            if !episode.has_started && now - episode.first_seen >= self.starts_after {
                episode.has_started = true;
                changes.started.push(problem.clone());
            }
        }
        self.by_identity.retain(|_, episode| {
            let has_ended = now - episode.last_seen > self.ends_after;
            if has_ended && episode.has_started {
                changes.ended.push(episode.latest.clone());
            }
            !has_ended
        });
        changes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_and_details_do_not_change_an_identity() {
        use AlarmKind::{CatchingUp, Halted, NoLeader, ProviderFails};
        let of = |kind, node, partition| Alarm { node, partitions: vec![partition], ..Alarm::new(kind) };
        for (one, other) in [
            (of(NoLeader, 0, 7), Alarm { count: 2, total: 3, ..of(NoLeader, 0, 7) }),
            (of(Halted, 1, 7), Alarm { detail: "odd".into(), text: "any".into(), ..of(Halted, 1, 7) }),
            (of(CatchingUp, 1, 7), of(CatchingUp, 1, 8)),
        ] {
            assert_eq!(one.identity(), other.identity());
        }
        let provider = |name: &str| Alarm { subject: name.into(), ..Alarm::new(ProviderFails) };
        let only_text = |text: &str| Alarm { text: text.into(), ..Alarm::default() };
        for (one, other) in [
            (of(NoLeader, 0, 7), of(NoLeader, 0, 8)),
            (of(CatchingUp, 1, 7), of(CatchingUp, 2, 7)),
            (of(CatchingUp, 1, 7), of(Halted, 1, 7)),
            (provider("toss"), provider("solapi")),
            (only_text("one"), only_text("other")),
        ] {
            assert_ne!(one.identity(), other.identity());
        }
    }

    /// Returns "+" or "-" and the second of each change. The alarm is present in the seconds that have an `x`.
    fn changes(delay_s: u64, timeline: &str) -> Vec<String> {
        let delay = Duration::from_secs(delay_s);
        let mut episodes = EpisodeTracker::new(delay, delay);
        let begin = Instant::now();
        let mut found = Vec::new();
        for (second, mark) in (0..).zip(timeline.chars()) {
            let alarms =
                Vec::from_iter((mark == 'x').then(|| Alarm { count: second, ..Alarm::new(AlarmKind::CatchingUp) }));
            let changes = episodes.update(&alarms, begin + Duration::from_secs(second));
            found.extend(changes.started.iter().map(|_| format!("+{second}")));
            found.extend(changes.ended.iter().map(|_| format!("-{second}")));
        }
        found
    }

    #[test]
    fn a_lasting_alarm_starts_and_ends_once_and_a_brief_one_never() {
        assert_eq!(changes(3, "xxxxxxx.....xxxx"), ["+3", "-10", "+15"]);
        assert_eq!(changes(3, "xx......xxx....."), [""; 0]);
        assert_eq!(changes(3, "x.x.x.x.x....."), ["+4", "-12"]);
        assert_eq!(changes(0, "xx.x"), ["+0", "-2", "+3"]);
    }
}
