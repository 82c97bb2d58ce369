//! Prepares new triggers before the leader proposes them: checks their topics, encrypts their payloads and checks
//! the quotas of their namespace.
//!
//! Every call that stores a caller's payload, or creates triggers for a caller, goes through a [`NamespaceAdmission`].
//!
//! A namespace is **sealed** if its payloads are stored encrypted. A **fingerprint** is the hash of a request, by which
//! the state machine recognizes a retry.

use std::sync::Arc;

use business::expectation::Expectation;
use bytes::Bytes;
use scheduler::command::{IfExists, NamespaceSettings, Schedule};
use scheduler::machine::is_duplicate_request_id;
use scheduler::read;
use scheduler::record::ALERT_TOPIC;
use scheduler::reply::TriggerStatus;
use scheduler::store::{Read, StoreError};
use scheduler::time::Timestamp;

use crate::cluster::quota::{self, QuotaReservation};
use crate::error::{Error, Violation};
use crate::node::Node;
use crate::partition::Replica;
use crate::security::payload_keys::{PayloadKey, fingerprint_forms};

/// The settings of a namespace, as they apply to one call at the leader of a partition.
pub struct NamespaceAdmission<'a> {
    node: &'a Node,
    partition: &'a Replica,
    namespace: &'a str,
    settings: Option<Arc<NamespaceSettings>>,
}

impl<'a> NamespaceAdmission<'a> {
    /// Waits until a new leader knows the current settings. Fails if this node stops leading meanwhile.
    pub async fn for_namespace(
        node: &'a Node,
        partition: &'a Replica,
        namespace: &'a str,
    ) -> Result<NamespaceAdmission<'a>, Error> {
        partition.wait_until_leader_ready().await?;
        let settings = partition.published_state().namespaces().settings(namespace);
        Ok(NamespaceAdmission { node, partition, namespace, settings })
    }

    /// Returns true if the call certainly needs no encryption and no checks.
    pub fn needs_no_encryption_or_checks(node: &Node, partition: &Replica, namespace: &str, topic: &str) -> bool {
        partition.is_leader_ready()
            && partition.published_state().namespaces().settings(namespace).is_none()
            // `None` would mean that only other nodes know whether a business has reserved the topic.
            && node.cluster().reserved_topics_cache.contains_locally(node.partitions(), namespace, topic) == Some(false)
    }

    async fn is_reserved_topic(&self, topic: &str) -> bool {
        self.node
            .cluster()
            .reserved_topics_cache
            .contains(self.node.queries(), self.node.partitions(), self.namespace, topic)
            .await
    }

    /// Rejects a topic that a business of the namespace uses. `field` is the path of the topic in the request.
    pub async fn check_topic_not_reserved(&self, field: &str, topic: &str) -> Result<(), Error> {
        if !self.is_reserved_topic(topic).await {
            return Ok(());
        }
        let namespace = self.namespace;
        let description = format!(
            "expected a topic of your own: {topic} is reserved for the gifts, orders and payments of the \
                 namespace {namespace}. Use their calls, or choose another topic or namespace"
        );
        Err(Error::Invalid(vec![Violation {
            expectation: Some(Expectation::NotReserved),
            ..Violation::new(field, description)
        }]))
    }

    /// Like [`Self::check_topic_not_reserved`], but accepts a request that cannot create a trigger because its id is
    /// taken. It may be a retry, first sent before the topic was reserved. `field_prefix` starts the field path in the
    /// error.
    pub async fn check_schedule_topic_not_reserved(&self, field_prefix: &str, command: &Schedule) -> Result<(), Error> {
        if !self.is_reserved_topic(&command.topic).await {
            return Ok(());
        }
        let find = |rows: &dyn Read| {
            read::get_if_retained_at(rows, self.namespace, &command.id, self.partition.current_time())
        };
        // These two rules leave an existing trigger unchanged.
        if matches!(command.if_exists(), IfExists::Same | IfExists::Keep)
            && self.partition.read_few_rows_local(find)?.is_some()
        {
            return Ok(());
        }
        self.check_topic_not_reserved(&format!("{field_prefix}topic"), &command.topic).await
    }

    /// Encrypts the payload of the record `id` if the namespace is sealed, and returns the key that was used. The same
    /// id and payload give the same bytes. Fails if this node lacks the key.
    pub fn encrypt_payload_if_configured(&self, id: &str, payload: &mut Bytes) -> Result<Option<PayloadKey>, Error> {
        let Some(settings) = &self.settings else { return Ok(None) };
        if settings.encryption_key_hash.is_empty() || payload.is_empty() {
            return Ok(None);
        }
        let key = self.partition.payload_keyring().key_with_hash(self.namespace, &settings.encryption_key_hash);
        let key = key.map_err(|why| Error::NoPayloadKey { node: self.node.raft().id(), why })?;
        *payload = key.encrypt(id, payload);
        Ok(Some(key))
    }

    /// Like [`Self::encrypt_payload_if_configured`], and also replaces the request's fingerprint with a keyed hash.
    /// With a plain fingerprint, a reader of the disk could confirm a guessed payload.
    pub fn encrypt_schedule(&self, command: &mut Schedule) -> Result<(), Error> {
        let Some(key) = self.encrypt_payload_if_configured(&command.id, &mut command.payload)? else { return Ok(()) };
        // The common case needs no read. `Same` accepts an existing id only for a duplicate request, so a stored plain
        // fingerprint causes a rejection, which the handler examines.
        command.fingerprint = if command.if_exists() == IfExists::Same && self.payload_keys().len() == 1 {
            key.keyed_fingerprint(command.fingerprint)
        } else {
            self.stored_or_keyed_fingerprint(command, &key)?
        };
        Ok(())
    }

    /// Like [`Self::encrypt_schedule`], for an operation of a transaction. `fingerprint_key` replaces the current key
    /// for the fingerprint, but not for the payload.
    pub fn encrypt_schedule_in_transaction(
        &self,
        command: &mut Schedule,
        fingerprint_key: Option<&PayloadKey>,
    ) -> Result<(), Error> {
        if let Some(key) = self.encrypt_payload_if_configured(&command.id, &mut command.payload)? {
            command.fingerprint = self.stored_or_keyed_fingerprint(command, fingerprint_key.unwrap_or(&key))?;
        }
        Ok(())
    }

    /// Returns the command's fingerprint in the form that its id has already stored, so that the state machine detects
    /// a retry. The fingerprint of a new request is hashed with `key`.
    fn stored_or_keyed_fingerprint(&self, command: &Schedule, key: &PayloadKey) -> Result<u64, Error> {
        let keyed = key.keyed_fingerprint(command.fingerprint);
        let now = self.partition.current_time();
        for form in fingerprint_forms(command.fingerprint, &self.payload_keys()).filter(|form| *form != keyed) {
            let is_stored = |rows: &dyn Read| read::has_fingerprint(rows, &command.namespace, &command.id, form, now);
            if self.partition.read_few_rows_local(is_stored)? {
                return Ok(form);
            }
        }
        Ok(keyed)
    }

    fn payload_keys(&self) -> Arc<[PayloadKey]> {
        self.partition.payload_keyring().keys(self.namespace).unwrap_or_default()
    }

    /// Counts the triggers that a call creates against the quotas. Keep the result until the command has its reply.
    ///
    /// `count_new` returns their number. It leaves out triggers that exist, so that a retry is never rejected. The
    /// quota of schedules per second counts them all as one schedule.
    pub async fn reserve_quota(
        &self,
        count_new: impl Fn(&dyn Read) -> Result<u64, StoreError> + Sync,
    ) -> Result<QuotaReservation, Error> {
        self.reserve_quota_up_to(1, count_new).await
    }

    /// Like [`Self::reserve_quota`], but up to `schedules_max` of the new triggers count against the quota of schedules
    /// per second.
    async fn reserve_quota_up_to(
        &self,
        schedules_max: u64,
        count_new: impl Fn(&dyn Read) -> Result<u64, StoreError> + Sync,
    ) -> Result<QuotaReservation, Error> {
        let Some(settings) = &self.settings else { return Ok(QuotaReservation::default()) };
        let NamespaceAdmission { node, partition, namespace, .. } = *self;
        let check = quota::QuotaCheck {
            own_node_id: node.raft().id(),
            quotas: &node.cluster().quotas,
            queries: node.queries(),
            clock: node.clock(),
            partitions: node.partitions(),
            replica: partition,
            namespace,
            settings,
        };
        // The future is large, and most namespaces have no quota.
        Box::pin(check.reserve_quota(schedules_max, &count_new)).await
    }

    /// Like [`Self::reserve_quota`], but each new trigger counts as one schedule. Alerts for operators are never
    /// rejected.
    pub async fn reserve_quota_for_schedules(&self, commands: &[&Schedule]) -> Result<QuotaReservation, Error> {
        self.reserve_quota_for_transaction(commands, &[]).await
    }

    /// Like [`Self::reserve_quota_for_schedules`], for commands that share the request id of their transaction. If that
    /// id is empty, each command's own request id is used.
    pub async fn reserve_quota_for_transaction(
        &self,
        commands: &[&Schedule],
        transaction_request_id: &[u8],
    ) -> Result<QuotaReservation, Error> {
        let alerts_namespace = self.node.config().alerts_namespace.as_ref();
        let count_new = |rows: &dyn Read| {
            let mut new_triggers = 0;
            for command in commands
                .iter()
                .filter(|command| command.topic != ALERT_TOPIC || Some(&command.namespace) != alerts_namespace)
            {
                let request_id =
                    if transaction_request_id.is_empty() { &command.request_id[..] } else { transaction_request_id };
                new_triggers += u64::from(adds_trigger(rows, command, request_id, self.partition.current_time())?);
            }
            Ok(new_triggers)
        };
        self.reserve_quota_up_to(commands.len() as u64, count_new).await
    }
}

/// Returns whether a command adds a pending trigger: its id is free, or it restarts an ended trigger and is no retry.
fn adds_trigger(rows: &dyn Read, command: &Schedule, request_id: &[u8], now: Timestamp) -> Result<bool, StoreError> {
    let Schedule { namespace, id, .. } = command;
    let Some(existing) = read::get_if_retained_at(rows, namespace, id, now)? else { return Ok(true) };
    let is_pending =
        matches!(existing.state, TriggerStatus::Scheduled | TriggerStatus::Fired | TriggerStatus::Retrying);
    let restarts = !is_pending && command.if_exists() == IfExists::Restart;
    Ok(restarts && !is_duplicate_request_id(rows, namespace, id, request_id, now)?)
}
