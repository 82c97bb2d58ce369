//! The size limits of an error.
//!
//! gRPC sends an error in trailers, and many clients accept only 8 KiB of them. The message travels twice: percent-
//! encoded, which can triple it, and with the details in base64. The limits fit into that, and keep the errors of a
//! full batch below 3 MiB.

use std::borrow::Cow;

pub const MESSAGE_BYTES_MAX: usize = 1_024;
/// The limit for the path of a field.
pub const PATH_BYTES_MAX: usize = 256;
/// The limit for the description of an invalid field, or a value of the metadata.
pub const DETAIL_BYTES_MAX: usize = 768;
/// The limit for all invalid fields of an error together.
pub const FIELDS_BYTES_MAX: usize = 1_792;

const ELLIPSIS: char = '…';

/// Removes the middle of a text that is longer than `bytes_max`. An error begins with its field, and often ends with
/// advice. The caller's input is between them.
pub fn truncate_middle(text: &str, bytes_max: usize) -> Cow<'_, str> {
    if text.len() <= bytes_max {
        return text.into();
    }
    let half = (bytes_max - ELLIPSIS.len_utf8()) / 2;
    let start = text.floor_char_boundary(half);
    let end = text.ceil_char_boundary(text.len() - half);
    format!("{}{ELLIPSIS}{}", &text[..start], &text[end..]).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_ends_stay_and_no_character_is_split() {
        for (text, short) in [("0123456789a", "0123456789a"), ("0123456789ab", "0123…89ab"), ("가나다라마", "가…마")]
        {
            assert_eq!(truncate_middle(text, 11), short);
        }
    }
}
