//! The shorthand `{"date": "2027-02-14", "time": "09:30"}` for a local time. The date may be lunar.

use serde_json::json;

use crate::error::Error;
use crate::raw::RawJson;

/// The keys of the shorthand.
pub(crate) const KEYS: &[&str] = &["date", "time"];

/// Returns the JSON of the local time that `date` and `time` in an object stand for, or `None` if it has neither. A
/// date without a time means its midnight. Fails if either is invalid, or if the object also has another kind of time.
pub(crate) fn expand_to_local_time(object: RawJson<'_>) -> Result<Option<String>, Error> {
    let time = object.get("time")?;
    let Some(date) = object.get("date")? else {
        return match time {
            None => Ok(None),
            Some(_) => Err(Error::for_field("date", "expected a date with the time, such as 2027-02-14")),
        };
    };
    if object.members_except(KEYS)?.any(|(_, value)| !value.is_null()) {
        return Err(Error::without_field_path("expected one of date, local, at, got several"));
    }
    let text = date.decode_string().ok().flatten().unwrap_or_default();
    // Converts a lunar date to the Gregorian calendar. `None` means that the date is not lunar.
    let solar = input::lunar_formats::to_solar_if_marked_lunar(&text)
        .map_err(|error| Error::for_field("date", error.to_string()))?;
    let day = input::time::parse_date(solar.as_deref().unwrap_or(&text))
        .ok_or_else(|| date.mismatch_error("a date such as 2027-02-14").with_path_prefix("date"))?;
    let date_time = match time {
        None => day.to_string(),
        Some(time) => {
            let text = time
                .decode_string()
                .ok()
                .flatten()
                .map(|text| format!("{day}T{}", input::text::fold_lookalikes_and_trim(&text)));
            let text = text.filter(|text| input::time::parse_date_time(text).is_some());
            text.ok_or_else(|| time.mismatch_error("a time such as 09:30").with_path_prefix("time"))?
        }
    };
    Ok(Some(json!({ "dateTime": date_time }).to_string()))
}

#[cfg(test)]
mod tests {
    use proto::gift::v1::ReserveRequest;

    fn read(send: &str) -> Result<ReserveRequest, String> {
        crate::parse(&format!(r#"{{"send": {send}}}"#)).map_err(|error| error.to_string())
    }

    #[test]
    fn a_day_alone_and_a_day_with_a_time_are_local_times() {
        for (send, expected) in [
            (r#"{"date": "2027-02-14", "local": null}"#, r#"{"local": {"dateTime": "2027-02-14"}}"#),
            (r#"{"date": "2027-02-14", "time": "09:30"}"#, r#"{"local": {"dateTime": "2027-02-14T09:30"}}"#),
            (r#"{"date": null, "at": "2027-02-13T15:00:00Z"}"#, r#"{"at": "2027-02-13T15:00:00Z"}"#),
        ] {
            assert_eq!(read(send), Ok(read(expected).expect(expected)), "{send}");
        }
    }

    #[test]
    fn invalid_and_conflicting_dates_are_rejected() {
        for (send, expected) in [
            (r#"{"time": "09:30"}"#, "send.date: expected a date with the time"),
            (r#"{"date": "2027-02-30"}"#, "send.date: expected a date"),
            (r#"{"date": "2027-02-14T09:30"}"#, "send.date: expected a date"),
            (r#"{"date": 20270214}"#, "send.date: expected a date"),
            (r#"{"date": "2027-02-14", "date": "2027-02-15"}"#, "send.date: expected one value"),
            (r#"{"date": "2027-02-14", "time": "25:00"}"#, "send.time: expected a time"),
            (r#"{"date": "2027-02-14", "time": "T09:30"}"#, "send.time: expected a time"),
            (r#"{"date": "2027-02-14", "at": "2027-02-14T00:00:00Z"}"#, "send: expected one of"),
        ] {
            let error = read(send).expect_err(expected);
            assert!(error.contains(expected), "{error}");
        }
    }
}
