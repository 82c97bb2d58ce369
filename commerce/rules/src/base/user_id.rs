//! Validation of user ids, which are opaque texts that the caller chooses.

use business::expectation::{Expectation, InvalidField, RangeUnit};

/// Validates a user id. `field` is its name in the request.
pub fn check_user_id(field: &str, user: &str) -> Result<(), InvalidField> {
    let is_valid = (1..=64).contains(&user.len()) && user.bytes().all(|byte| byte.is_ascii_graphic());
    if is_valid {
        return Ok(());
    }
    let bounds = RangeUnit::AsciiChars.within(1..=64);
    Err(InvalidField {
        field: field.to_owned(),
        expected: bounds.to_string(),
        expectation: Some(Expectation::Within(bounds)),
    })
}
