//! Detects that a record has changed since its form was shown. The form carries a fingerprint of the values that it
//! showed in a hidden field, so any node can check it.

use node::error::Error;

use crate::cache;
use crate::context::Cx;

/// Returns a short fingerprint of a text that a form shows. It ignores the line endings that browsers change.
pub fn fingerprint(text: &str) -> String {
    hex::encode(&cache::hash_parts([input::text::normalize_multiline(text).as_bytes()])[..8])
}

/// Returns the error for a form whose record has changed. The form is then shown again, with the record as it is now.
pub fn stale_form_error(cx: &Cx) -> Error {
    let text = cx.t(
        "그 사이에 내용이 바뀌어 적용하지 않았습니다. 현재 내용을 확인한 뒤 다시 보내 주세요.",
        "It has changed meanwhile, so nothing was done. Check it, and submit again.",
    );
    // No visible field has this name, so the error concerns the whole form.
    Error::invalid("request", text).translated()
}
