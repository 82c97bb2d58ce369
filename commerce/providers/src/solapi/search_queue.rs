//! A *search* checks whether SOLAPI has accepted a message. This queue serves searches with as few reads as
//! possible, because SOLAPI allows only a few per second.
//!
//! There are two ways to find a message:
//!
//! - A *read by number* lists the messages to one phone number. It usually takes one call, and suits a few searches.
//! - A *listing*, or pass, reads all messages of a period into a [`TagIndex`], keyed by their *tags*, the hashes of
//!   their idempotency keys. It can take hundreds of calls, but serves any number of searches, including later ones.
//!
//! A search is *due* at its `listed_by`, the time by which SOLAPI must have listed its message. One task makes the
//! reads, one after the other.

use std::time::{Duration, SystemTime};

use executor_runtime::outbound::format_rfc3339;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use super::Solapi;
use super::index::{ListPass, TagIndex, TagSearch};
use super::limits::ReadPurpose;
use super::list::{self, ListedMessage, Page};
use crate::TemporaryError;
use crate::address::Address;

/// The number of messages per page of the list.
pub(super) const PAGE_SIZE: &str = "500";
/// Up to this many waiting searches read by number, because a listing can take hundreds of pages.
const SEARCHES_WITHOUT_LISTING_MAX: usize = 8;
/// More reads by number than this within [`BY_NUMBER_WINDOW`] also justify a listing.
const BY_NUMBER_MAX: usize = 32;
const BY_NUMBER_WINDOW: Duration = Duration::from_secs(60);
/// A long listing must not hold up a small number of searches. Once it has read as many pages as there are searches,
/// one search is read by number after every this many pages.
const PAGES_BETWEEN_NUMBER_READS: usize = 3;
/// A listing waits this long for further searches to become due, which would otherwise need the next one.
const SEARCH_BATCHING_WINDOW: Duration = Duration::from_secs(3);
/// How often a page of a listing is tried. Thousands of searches can depend on it.
const PAGE_TRIES_MAX: u32 = 3;
/// The lifetime of an index. It limits how outdated the status of a message can be.
const INDEX_LIFETIME: Duration = Duration::from_secs(1_200);

type SearchResult = Result<Vec<ListedMessage>, TemporaryError>;

/// The waiting searches with one [`ReadPurpose`], and their index.
#[derive(Debug)]
pub(super) struct SearchQueue {
    state: Mutex<QueueState>,
    has_new_search: Notify,
}

#[derive(Debug)]
struct QueueState {
    waiting: Vec<WaitingSearch>,
    index: TagIndex,
    /// The end of the index's lifetime, unless it is empty.
    index_expires_at: Option<Instant>,
    listing_delay: Duration,
    /// The times of the latest reads by number.
    number_read_times: Vec<Instant>,
    pages_since_number_read: usize,
    /// Whether a task is serving the searches.
    has_search_task: bool,
}

#[derive(Debug)]
struct WaitingSearch {
    search: TagSearch,
    /// The recipient's number in SOLAPI's format.
    phone_number: String,
    /// The recipient, for redaction from error texts.
    to: Address,
    reply: oneshot::Sender<SearchResult>,
}

/// The next step of the task.
enum NextRead {
    ReadPage(ListPass),
    /// Reads the messages to the number that these searches share.
    ReadByNumber(Vec<WaitingSearch>),
    Wait(Instant),
    End,
}

impl SearchQueue {
    /// `listing_delay` is the longest time from the creation of a message until it appears in SOLAPI's list. A search
    /// can specify a longer one.
    pub(super) fn new(listing_delay: Duration) -> Self {
        let state = QueueState {
            waiting: Vec::new(),
            index: TagIndex::new(listing_delay),
            index_expires_at: None,
            listing_delay,
            number_read_times: Vec::new(),
            pages_since_number_read: 0,
            has_search_task: false,
        };
        SearchQueue { state: Mutex::new(state), has_new_search: Notify::new() }
    }

    /// Returns whether a further search would be read by number.
    pub(super) fn would_read_by_phone_number(&self) -> bool {
        let mut state = self.state.lock();
        state.waiting.len() < SEARCHES_WITHOUT_LISTING_MAX && state.may_read_by_number(Instant::now())
    }
}

impl QueueState {
    /// Answers the searches that the index covers, and chooses the next read for the others.
    fn plan_next_read(&mut self, now: Instant) -> NextRead {
        if self.index_expires_at.take_if(|index_expires_at| *index_expires_at <= now).is_some() {
            self.index = TagIndex::new(self.listing_delay);
        }
        self.answer_from_index();
        let Some(first_due) = self.waiting.iter().map(|waiter| waiter.search.listed_by).min() else {
            self.has_search_task = self.index_expires_at.is_some();
            return self.index_expires_at.map_or(NextRead::End, NextRead::Wait);
        };
        if first_due > now {
            return NextRead::Wait(first_due);
        }
        let due_times = self.waiting.iter().map(|waiter| waiter.search.listed_by);
        let due_soon: Vec<Instant> =
            due_times.filter(|listed_by| *listed_by <= now.max(first_due + SEARCH_BATCHING_WINDOW)).collect();
        let by_number = match self.index.current_pass().map(|pass| pass.pages_read) {
            _ if due_soon.len() <= SEARCHES_WITHOUT_LISTING_MAX && self.may_read_by_number(now) => true,
            Some(pages) => pages >= due_soon.len() && self.pages_since_number_read >= PAGES_BETWEEN_NUMBER_READS,
            None => false,
        };
        if by_number {
            return NextRead::ReadByNumber(self.take_searches_for_one_number(now));
        }
        if self.index.current_pass().is_none() {
            match due_soon.into_iter().max() {
                Some(last_due) if last_due > now => return NextRead::Wait(last_due),
                _ => self.begin_pass(now),
            }
        }
        self.pages_since_number_read += 1;
        self.index.current_pass().cloned().map_or(NextRead::Wait(now), NextRead::ReadPage)
    }

    fn answer_from_index(&mut self) {
        for waiter in std::mem::take(&mut self.waiting) {
            match self.index.lookup_if_conclusive(&waiter.search) {
                Some(found) => waiter.reply.send(Ok(found)).unwrap_or(()),
                None if waiter.reply.is_closed() => {}
                None => self.waiting.push(waiter),
            }
        }
    }

    fn may_read_by_number(&mut self, now: Instant) -> bool {
        self.number_read_times.retain(|at| now - *at < BY_NUMBER_WINDOW);
        self.number_read_times.len() < BY_NUMBER_MAX
    }

    /// Takes the longest waiting search that is due, and the other due ones for its number.
    fn take_searches_for_one_number(&mut self, now: Instant) -> Vec<WaitingSearch> {
        if self.may_read_by_number(now) {
            self.number_read_times.push(now);
        }
        self.pages_since_number_read = 0;
        let number =
            self.waiting.iter().find(|waiter| waiter.search.listed_by <= now).map(|waiter| waiter.phone_number.clone());
        self.waiting
            .extract_if(.., |waiter| waiter.search.listed_by <= now && Some(&waiter.phone_number) == number.as_ref())
            .collect()
    }

    fn begin_pass(&mut self, now: Instant) {
        let mut due: Vec<&TagSearch> =
            self.waiting.iter().map(|waiter| &waiter.search).filter(|search| search.listed_by <= now).collect();
        due.sort_by_key(|search| search.created_from);
        // A few old searches must not lengthen the listing for all others. If it misses them, they read by number.
        let Some(oldest) = due.get(SEARCHES_WITHOUT_LISTING_MAX).or(due.last()) else { return };
        self.index.begin_pass(&due, oldest.created_from, now, SystemTime::now());
        self.index_expires_at.get_or_insert(now + INDEX_LIFETIME);
    }

    fn add_page(&mut self, page: Result<Page, TemporaryError>, now: Instant) {
        let searches = self.waiting.iter().map(|waiter| &waiter.search);
        if let Err(reason) = page.and_then(|page| self.index.add_page(&page, now, searches)) {
            self.index.abort_pass();
            for waiter in self.waiting.extract_if(.., |waiter| waiter.search.listed_by <= now) {
                let _ = waiter.reply.send(Err(reason.clone()));
            }
        }
    }
}

impl Solapi {
    pub(super) fn search_queue(&self, purpose: ReadPurpose) -> &SearchQueue {
        match purpose {
            ReadPurpose::Search => &self.0.searches_in_doubt,
            ReadPurpose::SearchOfPast => &self.0.searches_of_past,
            ReadPurpose::DeliveryCheck => &self.0.searches_of_checks,
        }
    }

    /// Returns the listed messages that a search wants. `number` is `to` in SOLAPI's format.
    pub(super) async fn search_list(
        &self,
        purpose: ReadPurpose,
        search: TagSearch,
        number: &str,
        to: &Address,
    ) -> SearchResult {
        let search_queue = self.search_queue(purpose);
        let (reply, result) = oneshot::channel();
        let had_search_task = {
            let mut state = search_queue.state.lock();
            if let Some(found) = state.index.lookup_if_conclusive(&search) {
                return Ok(found);
            }
            state.waiting.push(WaitingSearch { search, phone_number: number.to_owned(), to: to.clone(), reply });
            std::mem::replace(&mut state.has_search_task, true)
        };
        if had_search_task {
            search_queue.has_new_search.notify_one();
        } else {
            tokio::spawn(self.clone().serve_searches(purpose));
        }
        result.await.unwrap_or_else(|_| Err("the search was cut off".into()))
    }

    /// Serves searches until none waits and the index has expired.
    async fn serve_searches(self, purpose: ReadPurpose) {
        let search_queue = self.search_queue(purpose);
        loop {
            let next = search_queue.state.lock().plan_next_read(Instant::now());
            match next {
                NextRead::ReadPage(pass) => {
                    let page = self.fetch_page_with_retries(purpose, &pass).await;
                    search_queue.state.lock().add_page(page, Instant::now());
                }
                NextRead::ReadByNumber(waiters) => {
                    let index = self.read_by_number(purpose, &waiters).await;
                    for WaitingSearch { search, reply, .. } in waiters {
                        let found =
                            index.as_ref().map_err(Clone::clone).map(|index| index.lookup_if_conclusive(&search));
                        // A complete pass answers every search for which it began.
                        let _ =
                            reply.send(found.and_then(|found| found.ok_or_else(|| "the list is incomplete".into())));
                    }
                }
                NextRead::Wait(until) => {
                    let _ = tokio::time::timeout_at(until, search_queue.has_new_search.notified()).await;
                }
                NextRead::End => return,
            }
        }
    }

    async fn fetch_page_with_retries(&self, purpose: ReadPurpose, pass: &ListPass) -> Result<Page, TemporaryError> {
        for _ in 1..PAGE_TRIES_MAX {
            match self.fetch_page(purpose, pass, None).await {
                Err(reason) if !reason.is_throttled => {}
                page => return page,
            }
        }
        self.fetch_page(purpose, pass, None).await
    }

    /// Reads the messages to the number of these searches, until all of them have an answer.
    async fn read_by_number(
        &self,
        purpose: ReadPurpose,
        waiters: &[WaitingSearch],
    ) -> Result<TagIndex, TemporaryError> {
        let searches: Vec<&TagSearch> = waiters.iter().map(|waiter| &waiter.search).collect();
        // The listing delay can start at zero: `begin_pass` raises it to that of the searches.
        let mut index = TagIndex::new(Duration::ZERO);
        let wall_time = SystemTime::now();
        let from = searches.iter().map(|search| search.created_from).min().unwrap_or(wall_time);
        index.begin_pass(&searches, from, Instant::now(), wall_time);
        index.keep_only_tags_of(searches.iter().copied());
        while let Some(pass) = index.current_pass()
            && searches.iter().any(|search| index.lookup_if_conclusive(search).is_none())
        {
            let page = self.fetch_page(purpose, pass, waiters.first()).await?;
            // The last argument lists the searches whose tags a full index keeps. This index already keeps only the
            // wanted tags.
            index.add_page(&page, Instant::now(), std::iter::empty())?;
        }
        Ok(index)
    }

    /// Reads the next page of a pass, with all messages or with those to the number of one search.
    async fn fetch_page(
        &self,
        purpose: ReadPurpose,
        pass: &ListPass,
        recipient_filter: Option<&WaitingSearch>,
    ) -> Result<Page, TemporaryError> {
        let from = format_rfc3339(pass.created_from);
        let until = format_rfc3339(pass.created_until);
        let mut query = vec![("dateType", "CREATED"), ("startDate", &from), ("endDate", &until), ("limit", PAGE_SIZE)];
        query.extend(recipient_filter.map(|waiter| ("to", waiter.phone_number.as_str())));
        query.extend(pass.next_page_key.as_deref().map(|key| ("startKey", key)));
        let response = self.rate_limited_get(purpose, &["list"], &query).await?;
        // The address is only redacted from error texts. Without a recipient, the operators' address is a placeholder.
        list::parse_page(&response, &recipient_filter.map_or_else(Address::operators, |waiter| waiter.to.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::recipient;
    use super::*;

    /// Adds searches for different numbers, and returns the receivers that keep them waiting.
    fn add_page(
        state: &mut QueueState,
        count: usize,
        not_before: SystemTime,
        as_of: Instant,
    ) -> Vec<oneshot::Receiver<SearchResult>> {
        let add = |_| {
            let (place, (reply, result)) = (state.waiting.len(), oneshot::channel());
            let search = TagSearch::new(vec![place as u128], not_before, as_of);
            state.waiting.push(WaitingSearch { search, phone_number: place.to_string(), to: recipient(), reply });
            result
        };
        (0..count).map(add).collect()
    }

    fn page(next_key: Option<usize>) -> Result<Page, TemporaryError> {
        let page = serde_json::json!({ "messageList": {}, "nextKey": next_key.map(|key| key.to_string()) });
        Ok(serde_json::from_value(page).expect("a page"))
    }

    #[test]
    fn a_listing_waits_for_searches_that_are_nearly_due_and_leaves_out_a_few_old_ones() {
        let (search_queue, now, wall) = (SearchQueue::new(Duration::ZERO), Instant::now(), SystemTime::now());
        let state = &mut *search_queue.state.lock();
        let (soon, hour) = (now + SEARCH_BATCHING_WINDOW / 2, Duration::from_secs(3_600));
        let _old = add_page(state, 1, wall - 24 * hour, now);
        let mut recent = add_page(state, 100, wall, soon);
        let mut distant = add_page(state, 1, wall, now + hour);
        assert!(matches!(state.plan_next_read(now), NextRead::Wait(until) if until == soon));
        assert!(matches!(state.plan_next_read(soon), NextRead::ReadPage(pass) if pass.created_from > wall - hour));
        state.add_page(page(None), soon);
        assert!(matches!(state.plan_next_read(soon), NextRead::ReadByNumber(old) if old[0].phone_number == "0"));
        assert!(recent.iter_mut().all(|result| result.try_recv() == Ok(Ok(Vec::new()))));
        assert!(distant[0].try_recv().is_err(), "the listing began before its message had to be listed");
    }

    #[test]
    fn an_endless_listing_does_not_starve_its_searches() {
        let (search_queue, now) = (SearchQueue::new(Duration::ZERO), Instant::now());
        let state = &mut *search_queue.state.lock();
        let _results = add_page(state, 20, SystemTime::now(), now);
        for read in 0..100 {
            if let NextRead::ReadPage(_) = state.plan_next_read(now) {
                state.add_page(page(Some(read)), now);
            }
        }
        assert!(state.waiting.is_empty());
        assert!(matches!(state.plan_next_read(now + INDEX_LIFETIME), NextRead::End));
    }
}
