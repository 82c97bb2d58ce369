//! Validation of user ids, which are opaque texts that the caller chooses.

use business::Refusal;

/// Validates a user id. `field` is its name in the request.
pub fn check_user_id(field: &str, user: &str) -> Result<(), Refusal> {
    let is_valid = (1..=64).contains(&user.len()) && user.bytes().all(|byte| byte.is_ascii_graphic());
    if is_valid { Ok(()) } else { Err(Refusal::invalid(field, "1 to 64 printable ASCII characters without spaces")) }
}
