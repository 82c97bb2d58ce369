//! Releases up to 0.3.0 [rounded](protojson::legacy_rounded_payload) the numbers in `payloadJson` before storing it. A
//! retry after an upgrade has the exact numbers, and would look like a different request. This module recognizes such
//! retries of transactions and series. [`CanonicalScheduleBytes`](super::CanonicalScheduleBytes) does the same for
//! single triggers.

use bytes::Bytes;
use node::admission::NamespaceAdmission;
use node::error::Error;
use node::time::zones::TimeZones;
use proto::v1;
use proto::v1::operation::Operation as ProtoOperation;
use rpc::calls::LeaderContext;
use scheduler::command::{Transact, TransactChange};

/// Returns the command of a transaction with its exact payloads, but with the fingerprints of the rounded ones. A
/// fingerprint is the hash by which a retried request is recognized. Returns `None` if rounding changes no payload.
pub(crate) fn transact_with_rounded_fingerprints(exact: v1::TransactRequest, zones: &TimeZones) -> Option<Transact> {
    let mut rounded = exact.clone();
    for operation in &mut rounded.operations {
        if let Some(ProtoOperation::Schedule(request)) = &mut operation.operation
            && let Some(payload) = protojson::legacy_rounded_payload(&request.payload)
        {
            request.payload = payload.into();
        }
    }
    if rounded == exact {
        return None;
    }
    let mut command = super::transact_command(exact, zones).ok()?;
    let rounded = super::transact_command(rounded, zones).ok()?;
    for (operation, rounded) in command.operations.iter_mut().zip(rounded.operations) {
        if let (Some(TransactChange::Schedule(schedule)), Some(TransactChange::Schedule(rounded))) =
            (&mut operation.change, rounded.change)
        {
            schedule.fingerprint = rounded.fingerprint;
        }
    }
    Some(command)
}

/// Encrypts the payload of a series, if its namespace requires that.
///
/// A request with an outdated `expected_version` (0 means none) can succeed only as a retry. If the stored payload is
/// `payload` or its rounded form, under any key, the stored bytes replace `payload`, so that the retry is recognized.
/// Any other request gets the exact payload and the current key.
pub(crate) fn encrypt_series_payload(
    admission: &NamespaceAdmission<'_>,
    leader: LeaderContext<'_>,
    id: &str,
    expected_version: u64,
    payload: &mut Bytes,
) -> Result<(), Error> {
    let plaintext = payload.clone();
    admission.encrypt_payload_if_configured(id, payload)?;
    if expected_version == 0 {
        return Ok(());
    }
    let series = leader.replica.read_few_rows_local(|rows| business::series::get(rows, leader.namespace, id))?;
    let Some(series) = series.filter(|series| series.version > expected_version) else { return Ok(()) };
    let stored = series.settings.template.payload;
    let rounded = protojson::legacy_rounded_payload(&plaintext).map(Bytes::from);
    let decrypted = leader.replica.payload_keyring().decrypt_if_encrypted(leader.namespace, stored.clone());
    if decrypted.is_ok_and(|decrypted| decrypted == plaintext || Some(decrypted) == rounded) {
        *payload = stored;
    }
    Ok(())
}
