//! The JSON of a message in a send request.

use serde::Serialize;

/// One message of a send request. Absent fields are not serialized.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct MessageBody {
    /// The recipient's number, without the country code.
    pub(super) to: String,
    /// The country code of a number outside Korea.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) country: Option<String>,
    pub(super) from: String,
    /// `ATA` for a KakaoTalk notification (AlimTalk), `SMS` for a short text message, or `LMS` for a long one.
    #[serde(rename = "type")]
    pub(super) kind: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) subject: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) text: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) kakao_options: Option<KakaoOptions>,
    /// The message to send if this one is not delivered. There is at most one.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) replacements: Vec<MessageBody>,
    /// The tag by which the message can be found: the hash of its idempotency key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) custom_fields: Option<CustomFields>,
    /// Always false, because the type is set explicitly.
    pub(super) auto_type_detect: bool,
}

/// The fields that only an AlimTalk has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct KakaoOptions {
    /// The id of the sender's Kakao channel in SOLAPI's console.
    pub(super) pf_id: String,
    pub(super) template_id: String,
    /// Whether SOLAPI must not fall back to a text message.
    pub(super) disable_sms: bool,
    /// The template's values, with keys of the form `#{name}`.
    #[serde(serialize_with = "as_map")]
    pub(super) variables: Vec<(String, String)>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) buttons: Option<[Button; 1]>,
}

/// A button that opens a link.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Button {
    /// Always `WL`, a web link.
    pub(super) button_type: &'static str,
    pub(super) button_name: String,
    /// The URL for mobile devices.
    pub(super) link_mo: String,
    pub(super) link_pc: String,
}

/// The fields that SOLAPI returns with every status of a message. The JSON name must equal [`super::TAG_FIELD`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct CustomFields {
    #[serde(rename = "bosingakTag")]
    pub(super) tag: String,
}

impl MessageBody {
    /// Sets the tag of the message and of its replacement.
    pub(super) fn set_tag(&mut self, tag: &str) {
        self.custom_fields = Some(CustomFields { tag: tag.to_owned() });
        for replacement in &mut self.replacements {
            replacement.set_tag(tag);
        }
    }
}

fn as_map<S: serde::Serializer>(pairs: &[(String, String)], to: S) -> Result<S::Ok, S::Error> {
    to.collect_map(pairs.iter().map(|(name, value)| (name, value)))
}
