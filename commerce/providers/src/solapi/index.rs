//! A local index of the tags in the account's message list, and the passes over the list that fill it. It does no I/O.
//!
//! SOLAPI cannot search by *tag*, the hash of a message's idempotency key, but it can list the messages that were
//! created in a period. A *pass* reads all pages of such a list.
//!
//! ```text
//! time of creation ---------------------------------------------------->
//! pass 1   |=========================| began
//! pass 2               |<- listing ->|=================| began
//!                           delay
//! ```
//!
//! # Why "not found" is true
//!
//! A message appears in the list some time after its creation, at most the *listing delay*. A complete pass has seen
//! every message of its period that was listed when the pass began. It proves nothing about later ones. So the index
//! answers a search only if it covers the search's period, as of the search's time or later.
//!
//! A later pass reads only what the previous one can have missed: the messages that were created at most the listing
//! delay before that one began. SOLAPI's clock may be behind ours, so that time is derived from the dates in the list,
//! each of which is a lower bound of SOLAPI's clock.
//!
//! The status of a message is as old as the pass that saw it. Only a pending one can change, and "pending" never lets a
//! caller send again.

use std::collections::{HashMap, HashSet};
use std::time::{Duration, SystemTime};

use tokio::time::Instant;

use super::list::{ListedMessage, Page, Tag};
use super::status::DeliveryState;
use crate::TemporaryError;

/// The maximum number of messages in an index, which then takes about 100 MB.
const MESSAGES_MAX: usize = 500_000;
/// A period is this much longer at each end, because the provider's clock may differ from ours.
const CLOCK_MARGIN: Duration = Duration::from_secs(600);
/// A period ends this far in the future. The list requires an end date, and no message may lie after it.
const PERIOD_END_AHEAD: Duration = Duration::from_secs(24 * 3_600);
/// A pass begins this much earlier than it must, so that it also serves searches that are slightly older.
const PERIOD_SLACK: Duration = Duration::from_secs(60);

/// The messages that a search looks for.
#[derive(Clone, Debug)]
pub(super) struct TagSearch {
    pub(super) tags: Vec<Tag>,
    /// The period in which they may have been created.
    pub(super) created_from: SystemTime,
    pub(super) created_until: SystemTime,
    /// The time by which SOLAPI has listed the messages if they exist. Only a pass that began then or later proves that
    /// they do not.
    pub(super) listed_by: Instant,
    pub(super) listing_delay: Duration,
    /// If false, Kakao messages with these tags are ignored.
    pub(super) includes_kakao: bool,
}

impl TagSearch {
    pub(super) fn new(tags: Vec<Tag>, not_before: SystemTime, listed_by: Instant) -> Self {
        // The clock of the executor that first sent the message may be ahead of ours.
        let until = saturating_later(not_before.max(SystemTime::now()), PERIOD_END_AHEAD);
        let from = saturating_earlier(not_before, CLOCK_MARGIN);
        TagSearch {
            tags,
            created_from: from,
            created_until: until,
            listed_by,
            listing_delay: Duration::ZERO,
            includes_kakao: true,
        }
    }

    /// Leaves out the messages that were sent after this time.
    pub(super) fn end_period_at(&mut self, not_after: SystemTime) {
        self.created_until = saturating_later(not_after, CLOCK_MARGIN).max(self.created_from);
    }
}

/// The part of the list that an index has completely: the messages that were created in this period, and were listed at
/// `as_of`.
#[derive(Clone, Copy, Debug)]
struct Coverage {
    created_from: SystemTime,
    created_until: SystemTime,
    as_of: Instant,
    /// A lower bound of SOLAPI's clock at `as_of`, once a message has been seen.
    provider_time: Option<SystemTime>,
}

/// A reading of all pages of a period.
#[derive(Clone, Debug)]
pub(super) struct ListPass {
    pub(super) created_from: SystemTime,
    pub(super) created_until: SystemTime,
    /// The key of the next page, or `None` for the first.
    pub(super) next_page_key: Option<String>,
    pub(super) pages_read: usize,
    /// The coverage of the index once the pass is complete.
    coverage_when_done: Coverage,
}

/// The tagged messages that passes have seen.
#[derive(Debug)]
pub(super) struct TagIndex {
    messages: HashMap<Tag, Vec<ListedMessage>>,
    /// The number of messages that may still be added.
    capacity_left: usize,
    /// If set, the index has only these tags.
    tag_filter: Option<HashSet<Tag>>,
    /// The longest time from the creation of a message until it is listed.
    listing_delay: Duration,
    coverage: Option<Coverage>,
    current_pass: Option<ListPass>,
}

impl TagIndex {
    pub(super) fn new(listing_delay: Duration) -> Self {
        TagIndex {
            messages: HashMap::new(),
            capacity_left: MESSAGES_MAX,
            tag_filter: None,
            listing_delay,
            coverage: None,
            current_pass: None,
        }
    }

    /// Returns the messages of a search, or `None` if a further pass could change its outcome.
    pub(super) fn lookup_if_conclusive(&self, search: &TagSearch) -> Option<Vec<ListedMessage>> {
        let found = search.tags.iter().filter_map(|tag| self.messages.get(tag)).flatten();
        let found: Vec<ListedMessage> =
            found.filter(|found| search.includes_kakao || !found.is_kakao).cloned().collect();
        (found.iter().any(|found| found.delivery_state == DeliveryState::Delivered) || self.covers(search))
            .then_some(found)
    }

    fn covers(&self, search: &TagSearch) -> bool {
        self.coverage
            .is_some_and(|coverage| coverage.created_from <= search.created_from && coverage.as_of >= search.listed_by)
            && self.can_grow_to_cover(search)
    }

    /// Returns whether further passes can make this index cover the search.
    fn can_grow_to_cover(&self, search: &TagSearch) -> bool {
        search.listing_delay <= self.listing_delay
            && self.coverage.is_some_and(|coverage| search.created_until <= coverage.created_until)
            && self.tag_filter.as_ref().is_none_or(|tag_filter| search.tags.iter().all(|tag| tag_filter.contains(tag)))
    }

    pub(super) fn current_pass(&self) -> Option<&ListPass> {
        self.current_pass.as_ref()
    }

    /// Begins a pass for these searches, which reaches back to `from`. If it only adds an older period, a search may
    /// need a second pass.
    pub(super) fn begin_pass(
        &mut self,
        searches: &[&TagSearch],
        from: SystemTime,
        now: Instant,
        wall_time: SystemTime,
    ) {
        let can_reuse_index = searches.iter().all(|search| self.can_grow_to_cover(search));
        let existing = self.coverage.map(|old| (old, self.complete_until(&old, now, wall_time)));
        let (from, until, coverage_when_done) = match existing {
            // Extend the index into the past.
            Some((old, _)) if can_reuse_index && from < old.created_from => {
                let from = saturating_earlier(from, PERIOD_SLACK);
                (
                    from,
                    saturating_later(old.created_from, Duration::from_secs(1)),
                    Coverage { created_from: from, ..old },
                )
            }
            // Read what the previous pass can have missed.
            Some((old, complete_until)) if can_reuse_index && from <= complete_until => {
                let provider_time = old.provider_time.map(|time| saturating_later(time, now - old.as_of));
                (complete_until, old.created_until, Coverage { as_of: now, provider_time, ..old })
            }
            // Start again with an empty index.
            _ => {
                let delays = searches.iter().map(|search| search.listing_delay);
                *self = TagIndex::new(delays.fold(self.listing_delay, Duration::max));
                let mut until = searches.iter().map(|search| search.created_until).max().unwrap_or(wall_time);
                // Ending an open period later than these searches need lets the index serve later searches too.
                if until >= wall_time {
                    until = saturating_later(until, PERIOD_END_AHEAD);
                }
                let from = saturating_earlier(from, PERIOD_SLACK);
                (from, until, Coverage { created_from: from, created_until: until, as_of: now, provider_time: None })
            }
        };
        self.current_pass = Some(ListPass {
            created_from: from,
            created_until: until,
            next_page_key: None,
            pages_read: 0,
            coverage_when_done,
        });
    }

    /// Returns a time of creation, by SOLAPI's clock, before which the index lacks no message of its period.
    fn complete_until(&self, coverage: &Coverage, now: Instant, wall_time: SystemTime) -> SystemTime {
        let Some(provider_time) = coverage.provider_time else { return coverage.created_from };
        // A single wrong date in the future must not hide messages.
        let began = provider_time.min(saturating_earlier(wall_time, now - coverage.as_of));
        saturating_earlier(began, self.listing_delay).min(coverage.created_until).max(coverage.created_from)
    }

    /// Adds the next page of the pass, which arrived at `now` or earlier. If the index is full, it keeps only the tags
    /// of `searches` from then on. Returns an error if the list does not advance.
    pub(super) fn add_page<'a>(
        &mut self,
        page: &Page,
        now: Instant,
        searches: impl Iterator<Item = &'a TagSearch>,
    ) -> Result<(), TemporaryError> {
        let Some(mut pass) = self.current_pass.take() else { return Ok(()) };
        if self.capacity_left == 0 && self.tag_filter.is_none() {
            self.keep_only_tags_of(searches);
        }
        for (tag, found) in page.tagged_messages() {
            self.insert(tag, found);
        }
        let provider_time =
            page.newest_creation_time().map(|newest| saturating_earlier(newest, now - pass.coverage_when_done.as_of));
        pass.coverage_when_done.provider_time = pass.coverage_when_done.provider_time.max(provider_time);
        match &page.next_key {
            None => self.coverage = Some(pass.coverage_when_done),
            key if *key == pass.next_page_key => return Err("the message list repeats a page".into()),
            key => {
                self.current_pass =
                    Some(ListPass { next_page_key: key.clone(), pages_read: pass.pages_read + 1, ..pass })
            }
        }
        Ok(())
    }

    /// Gives up the current pass.
    pub(super) fn abort_pass(&mut self) {
        self.current_pass = None;
    }

    /// Drops and ignores all tags that none of these searches wants.
    pub(super) fn keep_only_tags_of<'a>(&mut self, searches: impl Iterator<Item = &'a TagSearch>) {
        let tag_filter: HashSet<Tag> = searches.flat_map(|search| search.tags.iter().copied()).collect();
        self.messages.retain(|tag, _| tag_filter.contains(tag));
        self.messages.shrink_to_fit();
        self.tag_filter = Some(tag_filter);
    }

    fn insert(&mut self, tag: Tag, found: ListedMessage) {
        if self.tag_filter.as_ref().is_some_and(|tag_filter| !tag_filter.contains(&tag)) {
            return;
        }
        let copies = self.messages.entry(tag).or_insert_with(|| Vec::with_capacity(1));
        match copies.iter_mut().find(|copy| copy.message_id == found.message_id) {
            Some(copy) => *copy = found,
            None => {
                copies.push(found);
                self.capacity_left = self.capacity_left.saturating_sub(1);
            }
        }
    }
}

fn saturating_earlier(time: SystemTime, by: Duration) -> SystemTime {
    time.checked_sub(by).unwrap_or(time).max(SystemTime::UNIX_EPOCH)
}

fn saturating_later(time: SystemTime, by: Duration) -> SystemTime {
    time.checked_add(by).unwrap_or(time)
}

#[cfg(test)]
mod tests {
    use executor_runtime::outbound::format_rfc3339;
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    const DELAY_S: u64 = 15;
    const PAGE: usize = 3;

    /// A message list whose times are seconds since the start of a test.
    struct List {
        start: (Instant, SystemTime),
        /// How far its clock is behind the executor's.
        behind_s: u64,
        /// When each message is created, and how much later it is listed. Its place is its tag.
        messages: Vec<(u64, u64)>,
        now_s: u64,
    }

    impl List {
        fn new(behind_s: u64, messages: Vec<(u64, u64)>) -> Self {
            List { start: (Instant::now(), SystemTime::now()), behind_s, messages, now_s: 0 }
        }

        fn at(&self, seconds: u64) -> (Instant, SystemTime) {
            let elapsed = Duration::from_secs(seconds);
            (self.start.0 + elapsed, self.start.1 + elapsed)
        }

        fn wanted(&self, tag: usize, not_before_s: u64) -> TagSearch {
            TagSearch::new(vec![tag as Tag], self.at(not_before_s).1, self.at(self.now_s).0)
        }

        fn page(&self, pass: &ListPass) -> Page {
            let first = pass.next_page_key.as_ref().map_or(0, |key| key.parse().expect("a key"));
            let listed = self.messages.iter().enumerate().skip(first).filter_map(|(tag, (created_s, late_s))| {
                let created = self.at(*created_s).1 - Duration::from_secs(self.behind_s);
                let fits =
                    created_s + late_s <= self.now_s && (pass.created_from..pass.created_until).contains(&created);
                let fields = json!({ "bosingakTag": format!("{tag:x}") });
                fits.then(|| {
                    (tag.to_string(), json!({ "dateCreated": format_rfc3339(created), "customFields": fields }))
                })
            });
            let mut listed: Vec<_> = listed.take(PAGE + 1).collect();
            let next_key = (listed.len() > PAGE).then(|| listed.remove(PAGE).0);
            let listed: serde_json::Map<_, _> = listed.into_iter().collect();
            serde_json::from_value(json!({ "messageList": listed, "nextKey": next_key })).expect("a page")
        }

        /// Reads a page a second until the index answers. Returns whether it found the message, and the pages read.
        fn search(&mut self, index: &mut TagIndex, wanted: &TagSearch) -> (bool, usize) {
            for pages in 0..1_000 {
                if let Some(found) = index.lookup_if_conclusive(wanted) {
                    return (!found.is_empty(), pages);
                }
                let (now, wall) = self.at(self.now_s);
                if index.current_pass().is_none() {
                    index.begin_pass(&[wanted], wanted.created_from, now, wall);
                }
                let page = self.page(index.current_pass().expect("a pass"));
                self.now_s += 1;
                index.add_page(&page, self.at(self.now_s).0, [wanted].into_iter()).expect("the list advances");
            }
            panic!("no answer");
        }
    }

    fn index() -> TagIndex {
        TagIndex::new(Duration::from_secs(DELAY_S))
    }

    #[test]
    fn a_later_search_reads_only_what_is_new() {
        let mut list = List::new(0, (0..30).map(|second| (second, 0)).chain([(99, 0), (200, 0)]).collect());
        let mut index = index();
        list.now_s = 100;
        let (first, second) = (list.wanted(0, 0), list.wanted(77, 0));
        assert_eq!(list.search(&mut index, &first), (true, 11));
        assert_eq!(list.search(&mut index, &second), (false, 0));
        list.now_s = 200;
        let newest = list.wanted(31, 200);
        assert_eq!(list.search(&mut index, &newest), (true, 1));
    }

    #[test]
    fn a_search_of_the_past_reads_no_later_messages() {
        let mut list = List::new(0, (0..6).chain(1_000..1_030).map(|second| (second, 0)).collect());
        let mut index = index();
        list.now_s = 2_000;
        let mut sent = list.wanted(5, 0);
        let mut unsent = list.wanted(77, 0);
        sent.end_period_at(list.at(10).1);
        unsent.end_period_at(list.at(10).1);
        assert_eq!(list.search(&mut index, &sent), (true, 2));
        assert_eq!(list.search(&mut index, &unsent), (false, 0));
    }

    #[test]
    fn a_full_index_keeps_only_the_tags_that_are_wanted() {
        let mut list = List::new(0, vec![(0, 0); 30]);
        let mut index = index();
        let (last, other) = (list.wanted(29, 0), list.wanted(1, 0));
        index.begin_pass(&[&last], last.created_from, list.start.0, list.start.1);
        index.capacity_left = 5;
        assert_eq!(list.search(&mut index, &last), (true, 10));
        assert_eq!(index.messages.len(), 1);
        assert_eq!(list.search(&mut index, &other), (true, 10));
    }

    #[test]
    fn a_list_that_repeats_a_page_is_an_error() {
        let (list, mut index) = (List::new(0, vec![(0, 0); 30]), index());
        let wanted = list.wanted(29, 0);
        index.begin_pass(&[&wanted], wanted.created_from, list.start.0, list.start.1);
        let page = list.page(index.current_pass().expect("a pass"));
        assert_eq!([(); 2].map(|()| index.add_page(&page, list.start.0, std::iter::empty()).is_ok()), [true, false]);
    }

    proptest! {
        /// Fails if a pass skips a message that was listed late, by a clock that is behind, or in an older period.
        #[test]
        fn a_message_that_was_listed_in_time_is_always_found(
            behind_s in prop_oneof![Just(0), 0u64..590],
            messages in prop::collection::vec((prop_oneof![0u64..1_000, 1_000u64..1_100], 0..=DELAY_S), 1..30),
            searches in prop::collection::vec((0u64..10, any::<prop::sample::Index>()), 1..40),
        ) {
            let (mut list, mut index) = (List::new(behind_s, messages), index());
            list.now_s = 1_000;
            for (pause_s, choice) in searches {
                list.now_s += pause_s;
                let tag = choice.index(list.messages.len());
                let (created_s, late_s) = list.messages[tag];
                let (is_listed, wanted) = (created_s + late_s <= list.now_s, list.wanted(tag, created_s));
                prop_assert!(list.search(&mut index, &wanted).0 || !is_listed, "message {tag} was missed");
            }
        }
    }
}
