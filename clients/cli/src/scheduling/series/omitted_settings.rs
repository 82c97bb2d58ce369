//! Finds the settings that `series put` would remove or reset.

use client::Client;
use proto::series::v1::{GetSeriesRequest, Series};

use crate::common::failure::Failure;
use crate::common::omissions::{self, Omission, OmissionRules};

const OMISSION_RULES: OmissionRules = OmissionRules {
    response_only_fields: &["status", "unreadable"],
    defaults: &[
        ("clockChange", r#""LOCAL_TIME_POLICY_COMPATIBLE""#),
        ("missed", r#""MISSED_LATEST""#),
        ("overlap", r#""OVERLAP_SKIP""#),
        ("priority", r#""PRIORITY_NORMAL""#),
        ("dayOff", r#""DAY_OFF_SKIP""#),
    ],
    messages_absent_if_empty: &["retry"],
};

/// Returns the settings of the stored series that `request` leaves out, and its version (0 if there is no stored
/// series).
pub(super) async fn find_with_stored_version(
    client: &Client,
    request: Series,
) -> Result<(Vec<Omission>, u64), Failure> {
    let result = client.send(GetSeriesRequest { id: request.id.clone(), ..Default::default() }).await;
    match omissions::none_if_read_rejected(result)?.and_then(|response| response.series) {
        Some(stored) => {
            let version = stored.status.as_ref().map_or(0, |status| status.version);
            Ok((omitted_from_request(stored, &request)?, version))
        }
        None => Ok((Vec::new(), 0)),
    }
}

fn omitted_from_request(mut stored: Series, request: &Series) -> Result<Vec<Omission>, Failure> {
    // Omitting a default value loses nothing. This default depends on `day_off`, so `OMISSION_RULES` cannot list it.
    omissions::clear_default_weekend(&mut stored);
    omissions::find_omissions(&stored, request, &OMISSION_RULES)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn another_rule_is_no_omission_and_a_payload_is_not_shown() {
        let series = |value| crate::common::json::to_message::<Series>(value).expect("a series");
        let stored = series(json!({
            "cron": "0 9 * * *", "missed": "MISSED_ALL", "overlap": "OVERLAP_SKIP",
            "calendars": ["office"], "dayOff": "DAY_OFF_SKIP", "weekend": "NONE",
            "trigger": { "topic": "t", "payload": "YQ==", "retry": { "maxAttempts": 3 } },
        }));
        let request = series(json!({ "every": "60s", "missed": "MISSED_LATEST", "trigger": { "topic": "t" } }));
        let lost = omissions::join_with_commas(&omitted_from_request(stored, &request).expect("compared"));
        assert_eq!(lost, r#"missed="MISSED_ALL", trigger.payload, trigger.retry.maxAttempts=3, calendars"#);
    }
}
