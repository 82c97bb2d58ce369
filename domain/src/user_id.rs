//! Users are known only by the text that the caller passes.

use crate::refusal::Refusal;

/// Refuses what a user cannot be called. `field` is what the caller calls it.
///
/// # Errors
///
/// [`Reason::Invalid`](crate::Reason::Invalid).
pub fn check_user(field: &str, user: &str) -> Result<(), Refusal> {
    let fits = (1..=64).contains(&user.len()) && user.bytes().all(|byte| byte.is_ascii_graphic());
    if fits { Ok(()) } else { Err(Refusal::invalid(field, "1 to 64 printable ASCII characters without spaces")) }
}
