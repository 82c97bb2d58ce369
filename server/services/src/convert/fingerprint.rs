//! Recognizes the retry of a Schedule request by its fingerprint.
//!
//! A fingerprint is a hash of the encoded request. A retry may be written differently, for example with `default`
//! instead of an empty namespace, and then has another hash. So a request that conflicts with a stored trigger is
//! compared in all its equivalent forms.

use node::partition::Replica;
use node::security::payload_keys::{PayloadKey, fingerprint_forms};
use node::validate::DEFAULT_NAMESPACE;
use prost::Message;
use proto::v1::when::When;
use proto::v1::{LocalTimePolicy as Policy, Priority, ScheduleRequest};
use scheduler::command::{IfExists, Schedule};
use scheduler::read;
use scheduler::store::Read;
use sha2::{Digest, Sha256};

/// An encoded Schedule request. The encoding is canonical: fields are ordered by number, and labels by key.
#[derive(Clone, Debug)]
pub struct CanonicalScheduleBytes(Vec<u8>);

impl CanonicalScheduleBytes {
    pub fn of(request: &ScheduleRequest) -> CanonicalScheduleBytes {
        CanonicalScheduleBytes(request.encode_to_vec())
    }

    /// Returns the hash that is stored with the trigger. It must never change, or a retry after an upgrade would be
    /// rejected.
    pub fn fingerprint(&self) -> u64 {
        u64::from_le_bytes(Sha256::digest(&self.0)[..8].try_into().expect("8 of 32 bytes"))
    }

    /// Returns whether the request has this fingerprint, with its defaults either explicit or omitted, and the JSON
    /// numbers of its payload either exact or rounded, as releases up to 0.3.0 stored them. The fingerprint may be
    /// plain, or hashed with any of the keys.
    pub fn matches_fingerprint(&self, fingerprint: u64, keys: &[PayloadKey]) -> bool {
        let mut forms: Vec<ScheduleRequest> = ScheduleRequest::decode(&self.0[..]).into_iter().collect();
        let rewrites = [
            round_payload,
            toggle_default_namespace,
            toggle_default_priority,
            toggle_default_local_time_policy,
            toggle_zero_seconds,
            toggle_zero_jitter,
        ];
        for rewrite in rewrites {
            for mut form in forms.clone() {
                forms.extend(rewrite(&mut form).map(|()| form));
            }
        }
        let mut unkeyed = forms.iter().map(|form| CanonicalScheduleBytes::of(form).fingerprint());
        unkeyed.any(|unkeyed| fingerprint_forms(unkeyed, keys).any(|form| form == fingerprint))
    }

    /// Handles the retry of a request whose JSON numbers an older release has rounded. If the id has only the
    /// fingerprint of the rounded form, the command gets that fingerprint. The payload stays exact.
    ///
    /// `IfExists::Same` accepts an existing id only for the same request. So apply rejects a differing fingerprint, and
    /// [`matches_fingerprint`](Self::matches_fingerprint) can check that rejection afterwards. In the other modes,
    /// apply itself must recognize the retry.
    pub fn adopt_rounded_fingerprint(&self, replica: &Replica, command: &mut Schedule) {
        if command.if_exists() == IfExists::Same {
            return;
        }
        let Ok(mut request) = ScheduleRequest::decode(&self.0[..]) else { return };
        let Some(()) = round_payload(&mut request) else { return };
        let unkeyed = CanonicalScheduleBytes::of(&request).fingerprint();
        let now = replica.current_time();
        let keys = replica.payload_keyring().keys(&command.namespace).unwrap_or_default();
        // A failed read halts the replica, which then rejects the command.
        let is_stored = |fingerprint: &u64| {
            let find =
                |rows: &dyn Read| read::has_fingerprint(rows, &command.namespace, &command.id, *fingerprint, now);
            replica.read_few_rows_local(find).unwrap_or_default()
        };
        if let Some(stored) =
            std::iter::once(command.fingerprint).chain(fingerprint_forms(unkeyed, &keys)).find(is_stored)
        {
            command.fingerprint = stored;
        }
    }
}

/// Replaces one value of the pair with the other. Like all rewrites below, it returns `None` if it does not apply.
fn toggle<T: PartialEq>(value: &mut T, pair: [T; 2]) -> Option<()> {
    let index = pair.iter().position(|candidate| candidate == value)?;
    *value = pair.into_iter().nth(1 - index)?;
    Some(())
}

/// Releases up to 0.3.0 rounded the numbers in `payloadJson`.
fn round_payload(request: &mut ScheduleRequest) -> Option<()> {
    request.payload = protojson::legacy_rounded_payload(&request.payload)?.into();
    Some(())
}

fn toggle_default_namespace(request: &mut ScheduleRequest) -> Option<()> {
    toggle(&mut request.namespace, [String::new(), DEFAULT_NAMESPACE.into()])
}

fn toggle_default_priority(request: &mut ScheduleRequest) -> Option<()> {
    toggle(&mut request.priority, [Priority::Unspecified.into(), Priority::Normal.into()])
}

fn toggle_default_local_time_policy(request: &mut ScheduleRequest) -> Option<()> {
    let When::Local(local) = request.when.as_mut()?.when.as_mut()? else { return None };
    toggle(&mut local.policy, [Policy::Unspecified.into(), Policy::Compatible.into()])
}

fn toggle_zero_seconds(request: &mut ScheduleRequest) -> Option<()> {
    let When::Local(local) = request.when.as_mut()?.when.as_mut()? else { return None };
    let minute = local.date_time.get(.."2027-02-14T00:00".len())?.to_owned();
    toggle(&mut local.date_time, [format!("{minute}:00"), minute])
}

/// A jitter of 0 in JSON now becomes `proto::NONE`, "no jitter". The first release kept it as 0, which means "not set".
fn toggle_zero_jitter(request: &mut ScheduleRequest) -> Option<()> {
    toggle(&mut request.retry.as_mut()?.jitter_percent, [0, proto::NONE])
}
