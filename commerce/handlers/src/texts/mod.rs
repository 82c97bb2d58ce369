//! The texts of the gift message and of all notifications, by language and channel.
//!
//! A text for a customer contains only names, the product, its price and times, and may come with a *link*: the
//! recipient's secret URL of the gift. It never contains a redemption code, an address or internal details. Names are
//! user input: they are reduced to one line and shortened, and never affect any decision.

mod en;
mod ko;
mod templates;
mod values;

pub use templates::{TEMPLATE_FIELDS, TemplateConfig, Templates};

pub(super) use values::TextValues;

use proto::gift::v1::Channel;
use proto::notification::v1::{News, Notice};
use providers::address::Address;
use providers::charset;
use providers::message::Language;
use providers::solapi::text::{SMS_BYTES_MAX, euc_kr_length, truncate_at_sentence_or_word};

/// The length limit of the seller's name in a title. Inboxes and lock screens show only a title's beginning.
const TITLE_SELLER_CHARS_MAX: usize = 20;

/// The kind of a message: the event that it is about. It is not the subject line of an e-mail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Subject {
    /// To the recipient: the gift itself.
    Gift,
    /// To the sender: the gift is reserved.
    Reserved,
    /// To the sender: the gift was sent.
    Sent,
    /// To the sender: the recipient has accepted the gift.
    Received,
    /// To the sender: the gift could not be sent.
    Failed,
    /// To the sender: the link, which the sender must forward to the recipient.
    PassOn,
    /// To the sender: the payment was refunded.
    Refunded,
    /// To the new holder: a gift was transferred to them.
    Arrived,
    /// To the recipient: the gift expires soon.
    ExpiresSoon,
    /// To the operators: a gift or an order needs manual review.
    Attention,
    /// To the sender: the payment was declined.
    Declined,
    /// To the operators: a shop's terminal is locked.
    TerminalLocked,
    /// To a former recipient: the link no longer works.
    Withdrawn,
}

impl Subject {
    /// All subjects.
    pub const ALL: [Subject; 13] = [
        Subject::Gift,
        Subject::Reserved,
        Subject::Sent,
        Subject::Received,
        Subject::Failed,
        Subject::PassOn,
        Subject::Refunded,
        Subject::Arrived,
        Subject::ExpiresSoon,
        Subject::Attention,
        Subject::Declined,
        Subject::TerminalLocked,
        Subject::Withdrawn,
    ];

    /// Returns the name of the subject in the configuration file, such as `gift` or `expires_soon`.
    pub fn name(self) -> &'static str {
        match self {
            Subject::Gift => "gift",
            Subject::Reserved => "reserved",
            Subject::Sent => "sent",
            Subject::Received => "received",
            Subject::Failed => "failed",
            Subject::PassOn => "pass_on",
            Subject::Refunded => "refunded",
            Subject::Arrived => "arrived",
            Subject::ExpiresSoon => "expires_soon",
            Subject::Attention => "attention",
            Subject::Declined => "declined",
            Subject::TerminalLocked => "terminal_locked",
            Subject::Withdrawn => "withdrawn",
        }
    }

    /// Returns the subject of a notification, or `None` if this build does not know its kind.
    pub(super) fn of_notice(notice: &Notice) -> Option<Self> {
        Some(match notice.news() {
            News::Unspecified => return None,
            News::Withdrawn => Subject::Withdrawn,
            // The cluster sends a withdrawal as a kind that executors of every release know.
            _ if notice.withdrawn => Subject::Withdrawn,
            News::Reserved => Subject::Reserved,
            News::Sent => Subject::Sent,
            News::Received => Subject::Received,
            News::Failed => Subject::Failed,
            News::PassOn => Subject::PassOn,
            News::Refunded => Subject::Refunded,
            News::Arrived => Subject::Arrived,
            News::ExpiresSoon => Subject::ExpiresSoon,
            News::Attention => Subject::Attention,
            News::Declined => Subject::Declined,
            News::TerminalLocked => Subject::TerminalLocked,
        })
    }

    /// Returns whether the message needs the link to the gift.
    pub(super) fn needs_gift_url(self) -> bool {
        matches!(self, Subject::Gift | Subject::PassOn | Subject::Arrived | Subject::ExpiresSoon)
    }
}

/// A text, without the link that goes below it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct MessageText {
    /// One line, at most 200 characters.
    pub title: String,
    /// At most 2,000 characters; for SMS and KakaoTalk at most 90 bytes of EUC-KR.
    pub body: String,
    /// The label of the link's button, at most 14 characters. It is empty if there is no link.
    pub link_label: &'static str,
}

impl MessageText {
    /// Puts the seller's name where a customer reads it first. The name is cut or omitted, so that it never displaces
    /// the link, the sender or the gift. `link` is empty if the message has none.
    pub(super) fn with_seller_name(self, name: &str, channel: Channel, to: &Address, link: &str) -> MessageText {
        let prefixed = |name: &str, text: String| if name.is_empty() { text } else { format!("[{name}] {text}") };
        match channel {
            Channel::Operator => self,
            Channel::Sms | Channel::Kakao => {
                let bytes_left = SMS_BYTES_MAX.saturating_sub(self.essential_sms_bytes(to, link) + "[] ".len());
                let name = charset::to_carrier_charset(name);
                MessageText {
                    body: prefixed(truncate_at_sentence_or_word(&name, bytes_left).trim(), self.body),
                    ..self
                }
            }
            _ => MessageText { title: prefixed(&values::ellipsize(name, TITLE_SELLER_CHARS_MAX), self.title), ..self },
        }
    }

    /// Returns the bytes of a short text message that the seller's name must leave free.
    fn essential_sms_bytes(&self, to: &Address, link: &str) -> usize {
        // In Korea, a link that does not fit makes it a long message.
        if link.is_empty() || to.as_korean_phone().is_some() {
            return euc_kr_length(&self.body);
        }
        // Abroad, the provider's adapter cuts the text to fit the link. Only the expiry, after the last period, may go.
        let sentence = self.body.rfind('.').map_or(self.body.as_str(), |period| &self.body[..=period]);
        euc_kr_length(sentence) + "\n".len() + link.len()
    }
}

/// Returns the text for a subject. SMS and KakaoTalk get the short text: KakaoTalk itself shows its template, and uses
/// this text only for its fallback to SMS.
pub(super) fn render(subject: Subject, values: &TextValues, language: Language, channel: Channel) -> MessageText {
    let mut text = match (language, channel) {
        (Language::Korean, Channel::Sms | Channel::Kakao) => ko::sms_text(subject, &values.shortened_for_sms(language)),
        (Language::Korean, _) => ko::full_text(subject, values),
        (Language::English, Channel::Sms | Channel::Kakao) => {
            en::sms_text(subject, &values.shortened_for_sms(language))
        }
        (Language::English, _) => en::full_text(subject, values),
    };
    if !subject.needs_gift_url() {
        text.link_label = "";
    }
    text
}

fn non_empty_or<'a>(text: &'a str, otherwise: &'a str) -> &'a str {
    if text.is_empty() { otherwise } else { text }
}

#[cfg(test)]
mod tests;
