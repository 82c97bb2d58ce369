//! Tells a node what the topics, triggers and results of commerce mean.

mod follow_on;
mod results;
mod send_errors;
mod topics;

use std::collections::BTreeMap;
use std::ops::Range;

use business::{BusinessCommand, stored};
use commerce_rules::gift::{self, LocalTimeGift, TimeZoneMove, TimeZoneMoveBusiness};
use commerce_rules::results::{convert_if_order_approval, is_result_required};
use commerce_rules::triggers::{self, OwningRecordKind};
use commerce_rules::{AllBusinesses, sale};
use node::config::Config;
use node::extension::{BuiltInTopics, BusinessBits, Extension, OwnedTriggerRules, ResolveAgain, Rush};
use prost_types::Any;
use scheduler::dispatcher::{Withdrawal, WorkResult};
use scheduler::domain::Domain;
use scheduler::record::Topic;
use scheduler::store::{Read, StoreError};
use scheduler::time::Timestamp;

/// The value with which a node is opened, so that it runs commerce.
pub struct CommerceExtension;

impl Extension for CommerceExtension {
    fn domain(&self) -> &'static dyn Domain {
        &AllBusinesses
    }

    fn topics(&self) -> BuiltInTopics {
        topics::TOPICS
    }

    fn businesses_with_records(&self, rows: &dyn Read, namespace: &str) -> Result<BusinessBits, StoreError> {
        topics::businesses_with_records(rows, namespace)
    }

    fn owned_trigger(&self, trigger_id: &str) -> Option<&dyn OwnedTriggerRules> {
        OwningRecordKind::from_trigger_id(trigger_id)?;
        Some(self)
    }

    fn decode_result(&self, trigger_id: &str, result: &Any) -> Result<WorkResult, String> {
        results::parse_business_result(trigger_id, result)
    }

    fn withdrawal_before(
        &self,
        rows: &dyn Read,
        namespace: &str,
        trigger_id: &str,
    ) -> Result<Option<Withdrawal>, StoreError> {
        sale::find_capture_trigger_to_withdraw(rows, namespace, trigger_id)
    }

    fn errors_of_postponed_jobs(
        &self,
        rows: &dyn Read,
        topic: &Topic,
        now: Timestamp,
    ) -> Result<Vec<String>, StoreError> {
        send_errors::gift_send_errors(rows, topic, now)
    }

    fn missing_option_by_topic(&self, config: &Config) -> BTreeMap<String, String> {
        let option = if config.gift_key_file.is_none() {
            "gift.key_file"
        } else if config.gift_link_base.is_none() {
            "gift.link_base"
        } else {
            return BTreeMap::new();
        };
        BTreeMap::from([(triggers::GIFT_SEND_TOPIC.to_owned(), option.to_owned())])
    }

    fn follow_on_per_trigger(
        &self,
        rows: &dyn Read,
        topic: &Topic,
        due_ms: Range<u64>,
    ) -> Result<BTreeMap<String, f64>, StoreError> {
        follow_on::estimate_triggers_per_gift(rows, topic, due_ms)
    }

    fn expected_rushes(
        &self,
        rows: &dyn Read,
        is_wanted_namespace: &dyn Fn(&str) -> bool,
        now_ms: u64,
        until_ms: u64,
    ) -> Result<Vec<Rush>, StoreError> {
        follow_on::estimate_sale_triggers(rows, is_wanted_namespace, now_ms, until_ms)
    }

    fn local_time_moves(
        &self,
        rows: &dyn Read,
        from: Option<&[u8]>,
        rows_max: usize,
        resolve_again: ResolveAgain<'_>,
    ) -> Result<stored::Page<BusinessCommand>, StoreError> {
        let (gifts, next) = gift::scan_local_time_gifts(rows, from, rows_max)?;
        let to_move = |LocalTimeGift { namespace, id, send_at, send_at_local }| {
            let (new_send_at, local) = resolve_again(&namespace, &id, send_at, send_at_local)?;
            // The move expects the old time instead of a version, because the version also changes with a payment.
            let command = TimeZoneMove { gift_id: id, old_send_at: send_at, new_send_at, send_at_local: Some(local) };
            Some((namespace, BusinessCommand::wrap::<TimeZoneMoveBusiness>(&command)))
        };
        Ok((gifts.into_iter().filter_map(to_move).collect(), next))
    }
}

impl OwnedTriggerRules for CommerceExtension {
    fn check_success_without_result(&self, trigger_id: &str) -> Result<(), &'static str> {
        if is_result_required(trigger_id) { Err("a gift or an order waits for it") } else { Ok(()) }
    }

    fn convert_outcome(&self, trigger_id: &str, reported: WorkResult) -> WorkResult {
        convert_if_order_approval(trigger_id, reported)
    }

    fn check_requeue(&self, trigger_id: &str) -> Result<(), &'static str> {
        triggers::check_dead_letter_requeue(trigger_id)
    }

    fn check_drop(&self, trigger_id: &str) -> Result<(), &'static str> {
        triggers::check_dead_letter_drop(trigger_id)
    }
}
