//! Detects when each alarm or warning starts and ends, from the list of current texts that each check produces.
//!
//! An **episode** is the time for which one alarm lasts. Its text may change meanwhile, so it is identified by the
//! stable words of that text: "node 2 is silent for 4 s" and "node 2 is silent for 15 s" are the same alarm.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The texts that are present now, or were a moment ago.
pub(super) struct EpisodeTracker {
    /// How long a text must be present before its episode starts.
    starts_after: Duration,
    /// How long a text must be absent before its episode ends. Shorter gaps are ignored.
    ends_after: Duration,
    by_identifying_words: BTreeMap<String, Episode>,
}

struct Episode {
    text: String,
    first_seen: Instant,
    last_seen: Instant,
    has_started: bool,
}

/// The texts that have started or ended in one update.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct EpisodeChanges {
    pub started: Vec<String>,
    pub ended: Vec<String>,
}

impl EpisodeTracker {
    pub fn new(starts_after: Duration, ends_after: Duration) -> EpisodeTracker {
        EpisodeTracker { starts_after, ends_after, by_identifying_words: BTreeMap::new() }
    }

    /// Records the texts that are present at `now`.
    pub fn update(&mut self, texts: &[String], now: Instant) -> EpisodeChanges {
        let mut changes = EpisodeChanges::default();
        for text in texts {
            let new_episode = || Episode { text: String::new(), first_seen: now, last_seen: now, has_started: false };
            let episode = self.by_identifying_words.entry(identifying_words(text)).or_insert_with(new_episode);
            episode.text = text.clone();
            episode.last_seen = now;
            if !episode.has_started && now - episode.first_seen >= self.starts_after {
                episode.has_started = true;
                changes.started.push(text.clone());
            }
        }
        self.by_identifying_words.retain(|_, episode| {
            let has_ended = now - episode.last_seen > self.ends_after;
            if has_ended && episode.has_started {
                changes.ended.push(episode.text.clone());
            }
            !has_ended
        });
        changes
    }
}

/// Returns the part of a text that identifies it: the words before its details, which follow a colon, without the
/// quantities and their units. The numbers of nodes and partitions are not quantities.
fn identifying_words(text: &str) -> String {
    let is_number = |word: &str| word.trim_start_matches('(').starts_with(|first: char| first.is_ascii_digit());
    let mut parts = text.split(": ");
    let first = parts.next().unwrap_or_default();
    // A text may begin with the nodes that it is about, as in "node 3: ".
    let is_prefix = first.starts_with("node") && first.split(' ').skip(1).all(is_number);
    let mut words = first.split(' ').chain(parts.take(usize::from(is_prefix)).flat_map(|part| part.split(' ')));
    let mut kept_words: Vec<&str> = Vec::new();
    while let Some(word) = words.next() {
        if !is_number(word) || matches!(kept_words.last(), Some(&("node" | "partition"))) {
            kept_words.push(word);
        } else if !matches!(kept_words.last(), Some(&("nodes" | "partitions"))) {
            // Skip the unit after a quantity.
            words.next();
        }
    }
    kept_words.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantities_and_details_do_not_change_the_subject() {
        for (one, other) in [
            ("node 2 is silent for 4 s in partition 7", "node 2 is silent for 15 s in partition 7"),
            ("the clock of node 3 is 900 ms behind the majority", "the clock of node 3 is 2 s behind the majority"),
            ("partition 7 has no leader", "partition 7 has no leader: 2 of its 3 voters are unreachable"),
            ("node 1: writes are refused: the disk has 5 bytes", "node 1: writes are refused: the disk has 9 bytes"),
            ("node 1 cannot forward to node 2 at 1.2.3.4:5: reset", "node 1 cannot forward to node 2 at 1.2.3.4:5: no"),
            ("plain connections are accepted (3 open); set it", "plain connections are accepted (0 open); set it"),
        ] {
            assert_eq!(identifying_words(one), identifying_words(other));
        }
        for (one, other) in [
            ("node 2 is unreachable", "node 3 is unreachable"),
            ("node 2 is silent for 4 s in partition 7", "node 2 is silent for 4 s in partition 8"),
            ("node 1: writes are refused: full", "node 1: partition 0 halted on this node: odd"),
            ("node 1: clock of partition 1: held", "node 1: clock of partition 2: held"),
            ("nodes 1, 2: no TLS: see setup", "nodes 1, 2: calls need no API key"),
        ] {
            assert_ne!(identifying_words(one), identifying_words(other));
        }
    }

    /// Returns "+" or "-" and the second of each change. The text is present in the seconds that have an `x`.
    fn changes(delay_s: u64, timeline: &str) -> Vec<String> {
        let delay = Duration::from_secs(delay_s);
        let mut episodes = EpisodeTracker::new(delay, delay);
        let begin = Instant::now();
        let mut found = Vec::new();
        for (second, mark) in (0..).zip(timeline.chars()) {
            let texts = Vec::from_iter((mark == 'x').then(|| format!("node 2 is silent for {second} s")));
            let changes = episodes.update(&texts, begin + Duration::from_secs(second));
            found.extend(changes.started.iter().map(|_| format!("+{second}")));
            found.extend(changes.ended.iter().map(|_| format!("-{second}")));
        }
        found
    }

    #[test]
    fn a_lasting_text_starts_and_ends_once_and_a_brief_one_never() {
        assert_eq!(changes(3, "xxxxxxx.....xxxx"), ["+3", "-10", "+15"]);
        assert_eq!(changes(3, "xx......xxx....."), [""; 0]);
        assert_eq!(changes(3, "x.x.x.x.x....."), ["+4", "-12"]);
        assert_eq!(changes(0, "xx.x"), ["+0", "-2", "+3"]);
    }
}
