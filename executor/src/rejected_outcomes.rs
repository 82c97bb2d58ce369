//! Handles an outcome that a server of release 0.1.0 rejects. A server normally answers each reported outcome with a
//! *verdict*, such as accepted or error. That release instead ends the whole stream, with an error that names the
//! outcome. The error is treated as the verdict on that outcome, because resending it would end every later stream too.

use proto::v1::{OutcomeResult, OutcomeResults, OutcomeVerdict, WorkResponse, work_response};

/// Converts the error of a stream to verdicts on the outcomes that it names. Returns `None` if it names none.
pub(crate) fn outcome_rejections_from_error(error: &client::Error) -> Option<WorkResponse> {
    let refusal = error.refusal()?;
    let mut sequences: Vec<u64> = refusal.fields.iter().filter_map(|field| sequence_in(&field.field)).collect();
    sequences.dedup();
    if sequences.is_empty() {
        return None;
    }
    let result = |sequence| OutcomeResult {
        sequence,
        verdict: OutcomeVerdict::Error.into(),
        receipt: None,
        error: Some(proto::RpcStatus {
            code: refusal.code as i32,
            message: refusal.message.clone(),
            details: Vec::new(),
        }),
    };
    let results = OutcomeResults { results: sequences.into_iter().map(result).collect() };
    Some(WorkResponse { message: Some(work_response::Message::Results(results)) })
}

/// Extracts the sequence number from a field path: 17 from `outcomes[17].retry.retry_after`.
fn sequence_in(field: &str) -> Option<u64> {
    field.strip_prefix("outcomes[")?.split_once(']')?.0.parse().ok()
}
