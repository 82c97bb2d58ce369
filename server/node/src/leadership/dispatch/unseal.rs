//! Decrypts sealed payloads, and the outputs of dependencies, before delivery. If that fails, the trigger becomes a
//! dead letter.

use prost::Message;
use prost::encoding::{WireType, decode_key, decode_varint};
use scheduler::command::encrypted_payload::is_encrypted;
use scheduler::dispatcher::{Action, Delivery, ExecutorLeaseRef, OutcomeReporterId, ReportedOutcome, WorkResult};
use scheduler::record::Trigger;

use super::DispatchLoop;
use crate::security::payload_keys::Keyring;

/// The executor name in the receipts of such dead letters.
const EXECUTOR: &str = "bosingakd";
/// The dispatcher replies to the session or call that reported an outcome. Calls are numbered from 1, so the replies to
/// call 0 go nowhere.
const NO_CALLER: OutcomeReporterId = OutcomeReporterId::Call(0);
/// The number of the field `payload` of a [`Trigger`].
const PAYLOAD_FIELD: u32 = 2;

impl DispatchLoop {
    /// Decrypts the payloads of deliveries, and removes the deliveries for which that fails. Returns whether the
    /// dispatcher has failures to propose.
    pub(super) fn decrypt_deliveries(&mut self, action: &mut Action) -> bool {
        let Action::Deliver { session, deliveries } = action else { return false };
        let mut failures = Vec::new();
        deliveries.retain_mut(|delivery| {
            let decrypted = decrypt(&self.context.keyring, delivery);
            failures.extend(decrypted.err().map(|part_name| failed_outcome(delivery, part_name)));
            decrypted.is_ok()
        });
        if failures.is_empty() {
            return false;
        }
        let now = self.now();
        let count = failures.len() as u32;
        self.driver.dispatcher.report_outcomes(now, NO_CALLER, &EXECUTOR.into(), failures);
        // The executor never sees these deliveries, so it would not return their credit.
        self.driver.dispatcher.grant_credit(now, *session, count);
        true
    }
}

/// Decrypts the row of a delivery. The error names the part that cannot be decrypted.
fn decrypt(keyring: &Keyring, delivery: &mut Delivery) -> Result<(), &'static str> {
    if !delivery.row.has_links && !payload_of(&delivery.row.encoded_trigger).is_some_and(is_encrypted) {
        return Ok(());
    }
    let mut trigger = Trigger::decode(delivery.row.encoded_trigger.clone()).map_err(|_| "the payload")?;
    let dependencies = trigger.links.iter_mut().flat_map(|links| &mut links.dependencies);
    let outputs = dependencies.map(|dependency| ("the output of a dependency", &mut dependency.output));
    let mut has_changed = false;
    for (part_name, part) in [("the payload", &mut trigger.payload)].into_iter().chain(outputs) {
        has_changed |= is_encrypted(part);
        *part = keyring.decrypt_if_encrypted(&delivery.topic.namespace, std::mem::take(part)).map_err(|_| part_name)?;
    }
    if has_changed {
        delivery.row.encoded_trigger = trigger.encode_to_vec().into();
    }
    Ok(())
}

/// Finds the payload in an encoded [`Trigger`] without decoding it. Only the shard key can precede the payload.
fn payload_of(mut value: &[u8]) -> Option<&[u8]> {
    loop {
        let (number @ ..=PAYLOAD_FIELD, WireType::LengthDelimited) = decode_key(&mut value).ok()? else { return None };
        let length = usize::try_from(decode_varint(&mut value).ok()?).ok()?;
        let (field, rest) = value.split_at_checked(length)?;
        if number == PAYLOAD_FIELD {
            return Some(field);
        }
        value = rest;
    }
}

fn failed_outcome(Delivery { topic, row, token, .. }: &Delivery, part_name: &str) -> ReportedOutcome {
    let namespace = topic.namespace.clone();
    let generation = row.position.generation;
    let error = format!("{part_name} is sealed, and the leader's {namespace}.key is missing or holds another key");
    let lease = ExecutorLeaseRef {
        namespace,
        id: row.id.clone(),
        generation,
        token: *token,
        attempt: row.attempt,
        progress: None,
    };
    // `sequence` is only echoed in the answer.
    ReportedOutcome { sequence: 0, lease, result: WorkResult::Fail { error } }
}
