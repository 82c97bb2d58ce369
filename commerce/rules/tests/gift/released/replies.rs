//! Short digests of the replies of apply.
//!
//! Replies have no encoding, and their `Debug` text changes when a type is renamed. So this file names each value that
//! counts. The golden logs depend on the texts below: add cases, but do not change what an existing case returns.

use prost::Message;
use scheduler::command::LocalTime;
use scheduler::reply::{Receipt, Refusal, Reply, TriggerStatus};
use sha2::{Digest, Sha256};

/// Returns `KIND:HASH`.
pub fn digest(reply: &Reply) -> String {
    let (kind, content) = describe(reply);
    format!("{kind}:{}", hex(&Sha256::digest(content)[..4]))
}

fn describe(reply: &Reply) -> (&'static str, String) {
    match reply {
        Reply::Scheduled { receipt, replayed, local_time: local } => {
            ("scheduled", scheduled(receipt, *replayed, local.as_ref()))
        }
        Reply::KeptOrReplaced { receipt, replayed, local_time: local } => {
            ("existed", scheduled(receipt, *replayed, local.as_ref()))
        }
        Reply::Transacted { replies, replayed } => {
            ("transacted", format!("{} {replayed}", replies.iter().map(digest).collect::<Vec<_>>().join(" ")))
        }
        Reply::Moved(found) => ("moved", receipt(found)),
        Reply::Ended(found) => ("ended", receipt(found)),
        Reply::OutcomeDecided(found) => ("decided", receipt(found)),
        Reply::AlreadyDecided(found) => ("already-decided", receipt(found)),
        Reply::Superseded => ("superseded", String::new()),
        Reply::RunDecided { rejected } => {
            let rejected = rejected.iter().map(|at| format!("{} {}", at.due.as_millis(), at.generation.number()));
            ("run", rejected.collect::<Vec<_>>().join(" "))
        }
        Reply::ChildrenClosed(counts) => {
            ("closed", counts.as_ref().map(|it| hex(&it.encode_to_vec())).unwrap_or_default())
        }
        Reply::Done => ("done", String::new()),
        Reply::Business(bytes) => ("business", hex(bytes)),
        Reply::Refused(refusal) => ("rejected", rejection(refusal)),
    }
}

fn scheduled(found: &Receipt, replayed: bool, local: Option<&LocalTime>) -> String {
    let local = local.map(|local| hex(&local.encode_to_vec())).unwrap_or_default();
    format!("{} {replayed} {local}", receipt(found))
}

fn receipt(receipt: &Receipt) -> String {
    let Receipt {
        log_index,
        generation,
        due,
        fired,
        outcome,
        decided_at: decided,
        executor,
        attempt,
        fencing_token: token,
        delivered_at: _,
    } = receipt;
    let outcome = match outcome {
        TriggerStatus::Scheduled => "scheduled",
        TriggerStatus::Fired => "fired",
        TriggerStatus::Completed => "completed",
        TriggerStatus::Cancelled => "cancelled",
        TriggerStatus::DeadLettered => "dead-lettered",
        TriggerStatus::Retrying => "retrying",
        TriggerStatus::Aborted => "aborted",
    };
    let (generation, due, decided) = (generation.number(), due.as_millis(), decided.as_millis());
    let fired = fired.map(|fired| format!("{}/{}", fired.time.as_millis(), fired.index)).unwrap_or_default();
    let token = token.as_ref().map(|token| hex(&token.encode_to_vec())).unwrap_or_default();
    format!("{log_index} {generation} {due} {fired} {outcome} {decided} {executor} {attempt} {token}")
}

/// Leaves out the sentences for people, which may be reworded.
fn rejection(refusal: &Refusal) -> String {
    match refusal {
        Refusal::NotFound => "not-found".into(),
        Refusal::AlreadyExists(found) => format!("already-exists {}", receipt(found)),
        Refusal::AlreadyFired(found) => format!("already-fired {}", receipt(found)),
        Refusal::AlreadyEnded(found) => format!("already-ended {}", receipt(found)),
        Refusal::NotRetrying(found) => format!("not-retrying {}", receipt(found)),
        Refusal::Link { id, .. } => format!("link {id}"),
        Refusal::Operation { index, refusal } => format!("operation {index} {}", rejection(refusal)),
        Refusal::Business(bytes) => {
            let refusal = business::Refusal::decode(bytes.clone()).expect("a rejection by a domain");
            hex(&business::Refusal { expected: String::new(), ..refusal }.encode_to_vec())
        }
        other => panic!("no golden log had this rejection so far: {other:?}"),
    }
}

fn hex(bytes: &[u8]) -> String {
    ::golden::hex(bytes).replace('\n', "")
}
