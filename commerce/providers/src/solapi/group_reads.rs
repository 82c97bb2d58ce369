//! Speeds up a backlog of delivery checks by reading whole *groups*, the messages of one send call.
//!
//! A lookup by id checks 100 messages, and a page of a group lists 500. A check knows only the id of its message, so
//! lookups reveal the groups. The statuses of their delivered and replaced messages are remembered, and need no lookup.
//!
//! Reading a group is wasted if the group is small, or if other executors get its checks. So these reads must pay for
//! themselves from a *budget*: each page costs as many checks as a lookup would have answered, and each check that is
//! answered from memory is added again. Every full lookup also adds a little, so that groups are tried now and then.

use std::collections::{HashMap, HashSet};

use futures::future::join_all;
use parking_lot::Mutex;

use super::Solapi;
use super::limits::ReadPurpose;
use super::list::{self, ListedMessage, MessageStatus, Page, Tag};
use super::search_queue::PAGE_SIZE;
use super::status::DeliveryState;
use super::status_lookup::{IDS_PER_LOOKUP_MAX, found_status, status_of_replaced};
use crate::TemporaryError;
use crate::address::Address;
use crate::message::DeliveryStatus;

const COST_OF_PAGE: i64 = IDS_PER_LOOKUP_MAX as i64;
/// Useless reads of groups can add at most a tenth to the lookups.
const GRANT_PER_LOOKUP: i64 = COST_OF_PAGE / 10;
const BUDGET_MAX: i64 = 100 * COST_OF_PAGE;
/// The pages of the largest group, if all its messages were replaced.
const PAGES_MAX: usize = 40;
/// The most remembered messages and groups, which take about 10 MB. Some messages are never asked for.
const REMEMBERED_MAX: usize = 50_000;

/// The results of an account's reads of groups.
#[derive(Debug, Default)]
pub(super) struct GroupReads(Mutex<FindingsAndBudget>);

#[derive(Debug, Default)]
struct FindingsAndBudget {
    status_by_message_id: HashMap<String, DeliveryStatus>,
    /// The groups that were read, or are being read.
    known_groups: HashSet<String>,
    budget: i64,
}

impl GroupReads {
    /// Returns the status of a message if a read of its group has shown it.
    pub(super) fn take_status(&self, provider_id: &str) -> Option<DeliveryStatus> {
        let mut state = self.0.lock();
        let status = state.status_by_message_id.remove(provider_id)?;
        state.budget = BUDGET_MAX.min(state.budget + 1);
        Some(status)
    }

    /// Returns the new groups of a full lookup, as far as the budget pays for their first pages.
    fn choose_groups<'a>(&self, lookup: &'a Page) -> Vec<&'a str> {
        let mut state = self.0.lock();
        if state.status_by_message_id.len() + state.known_groups.len() > REMEMBERED_MAX {
            *state = FindingsAndBudget { budget: state.budget, ..FindingsAndBudget::default() };
        }
        state.budget += GRANT_PER_LOOKUP;
        let mut chosen = Vec::new();
        for group_id in lookup.group_ids() {
            if state.budget > 0 && state.known_groups.insert(group_id.to_owned()) {
                state.budget -= COST_OF_PAGE;
                chosen.push(group_id);
            }
        }
        chosen
    }

    fn remember(&self, group: &Page) {
        let mut listed_by_tag: HashMap<Tag, Vec<ListedMessage>> = HashMap::new();
        for (tag, message) in group.tagged_messages() {
            listed_by_tag.entry(tag).or_default().push(message);
        }
        let known_status = |id: &str| match group.status_of(id)? {
            MessageStatus::InState(state @ DeliveryState::Delivered) => Some(found_status(id.to_owned(), state, false)),
            MessageStatus::ReplacedByText(failed) => {
                // Only a search can show that a replacement is missing.
                let listed = listed_by_tag.get(&failed.tag).filter(|listed| listed.iter().any(|one| one.is_text))?;
                Some(status_of_replaced(id.to_owned(), failed.code, listed.clone()))
            }
            _ => None,
        };
        let statuses = group.message_ids().filter_map(|id| Some((id.to_owned(), known_status(id)?)));
        self.0.lock().status_by_message_id.extend(statuses);
    }
}

impl Solapi {
    /// Reads groups of the messages in a full lookup, and answers the checks that wait for a lookup.
    pub(super) async fn read_groups_of(&self, lookup: &Page) {
        let reads = &self.0.group_reads;
        let read_and_answer = |group_id| async move {
            // After an error, the group's messages are left to lookups.
            if let Ok(group) = self.read_group(group_id).await {
                reads.remember(&group);
                self.0.status_lookups.answer_waiting(|provider_id| reads.take_status(provider_id));
            }
        };
        join_all(reads.choose_groups(lookup).into_iter().map(read_and_answer)).await;
    }

    async fn read_group(&self, group_id: &str) -> Result<Page, TemporaryError> {
        let mut group = Page::default();
        for _ in 0..PAGES_MAX {
            let mut query = vec![("groupId", group_id), ("limit", PAGE_SIZE)];
            query.extend(group.next_key.as_deref().map(|key| ("startKey", key)));
            let response = self.rate_limited_get(ReadPurpose::DeliveryCheck, &["list"], &query).await?;
            // The address is a placeholder: this query contains no phone number that an error text could repeat.
            group.append(list::parse_page(&response, &Address::operators())?);
            if group.next_key.is_none() {
                break;
            }
            self.0.group_reads.0.lock().budget -= COST_OF_PAGE;
        }
        Ok(group)
    }
}
