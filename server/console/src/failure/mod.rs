//! Explains errors in the language of the console's user. `violations` translates the API's descriptions of invalid
//! fields, and `causes` explains other errors from their reason and metadata.

mod causes;
mod violations;

use node::error::Error;
use rpc::auth::caller::Caller;
use rpc::http::Problem;

use crate::context::Cx;
use crate::view::{Block, Notice, NoticeLine, Section, Tone};

impl Cx {
    /// Returns the notice for an error. Marketers and support staff see the API's own text only if the cause is
    /// unknown.
    pub fn error_notice(&self, error: &Error) -> Notice {
        // A `Problem` is the error as the HTTP API reports it.
        let problem = Problem::from(error.clone());
        let detail = problem.detail().to_owned();
        let title = self.error_title(problem.reason());
        if !problem.field_errors().is_empty() {
            let lines = problem.field_errors().iter().map(|field_error| match error {
                Error::Translated(_) => field_error.expected.clone(),
                _ => self.violation_text_with_field_label(field_error),
            });
            return Notice::new(Tone::Bad, title, lines);
        } else if matches!(error, Error::Translated(_)) {
            return Notice::new(Tone::Bad, title, [detail]);
        }
        // `command` is displayed as code. Here it holds the API's untranslated text.
        let line = match self.cause_text(error, &problem) {
            Some(text) if self.is_marketer_or_support() => NoticeLine::from(text),
            Some(text) => NoticeLine { command: detail, ..text.into() },
            None => NoticeLine { command: detail, ..tr!(self, "서버의 응답:", "The node's answer:").into() },
        };
        Notice::new(Tone::Bad, title, [line])
    }

    /// Returns an error as one text in the person's language.
    pub fn error_text(&self, error: &Error) -> String {
        let notice = self.error_notice(error);
        let parts = notice.lines.iter().flat_map(|line| [&line.text, &line.command]).filter(|part| !part.is_empty());
        parts.fold(format!("{}.", notice.title), |text, part| format!("{text} {part}"))
    }

    /// Returns the message that the rejection of a form has for the field `name`, or an empty text.
    pub fn field_error(&self, name: &str) -> String {
        let Some(problem) = self.form_error.clone().map(Problem::from) else { return String::new() };
        let found =
            problem.field_errors().iter().find(|field_error| violations::matches_form_field(&field_error.field, name));
        match (found, &self.form_error) {
            (None, _) => String::new(),
            (Some(field_error), Some(Error::Translated(_))) => field_error.expected.clone(),
            (Some(field_error), _) => self.violation_text(field_error),
        }
    }

    fn is_marketer_or_support(&self) -> bool {
        self.signed_in_caller.as_ref().is_some_and(Caller::is_marketer_or_support)
    }

    /// Returns a section with the blocks, or with the error. If a section fails while its page refreshes itself, the
    /// browser keeps its earlier content.
    pub fn section_or_error(&self, title: impl Into<String>, blocks: Result<Vec<Block>, Error>) -> Section {
        let has_failed = blocks.is_err();
        let blocks = blocks.unwrap_or_else(|error| vec![self.error_notice(&error).into()]);
        Section { has_failed, ..Section::new(title, blocks) }
    }

    pub fn error_title(&self, reason: &str) -> &'static str {
        let t = |korean, english| self.t(korean, english);
        match reason {
            "INVALID_FIELD" | "BEYOND_HORIZON" => t("입력한 내용을 확인해 주세요", "Check your input"),
            "NOT_FOUND" | "NO_SUCH_CALL" => t("찾을 수 없습니다", "Not found"),
            "ALREADY_EXISTS" => t("이미 사용 중인 ID입니다", "The id is already in use"),
            "ALREADY_FIRED" => t("트리거가 이미 발동되었습니다", "The trigger has already fired"),
            "ALREADY_ENDED" => t("트리거가 이미 종료되었습니다", "The trigger has already ended"),
            "VERSION_MISMATCH" | "TOPIC_VERSION_STALE" | "REFUND_CHANGED" | "REQUEST_TOO_OLD" => t(
                "그 사이에 내용이 바뀌었습니다. 확인한 뒤 다시 보내 주세요",
                "It has changed meanwhile. Check it, and submit again",
            ),
            "WRONG_STATE" | "NOT_DEAD_LETTERED" | "NOT_RETRYING" => {
                t("현재 상태에서는 할 수 없습니다", "The current state does not allow this")
            }
            "TOO_LATE" => t("기한이 지났습니다", "The deadline has passed"),
            "NOT_CANCELLABLE" => t("약관상 취소할 수 없습니다", "The terms do not allow a cancellation"),
            "LIMIT_REACHED" | "QUOTA_EXCEEDED" | "TOO_MANY_TOPICS" => t("한도에 도달했습니다", "The limit is reached"),
            "PERMISSION_DENIED" => t("이 키에는 권한이 없습니다", "Your key does not allow this"),
            "UNAUTHENTICATED" => t("로그인이 필요합니다", "You are not signed in"),
            "OUTCOME_UNKNOWN" | "NO_QUORUM" | "NOT_LEADER" | "SHUTTING_DOWN" => {
                t("클러스터가 응답하지 않습니다", "The cluster did not answer")
            }
            "OVERLOADED" => t("노드가 바쁩니다. 잠시 후 다시 시도해 주세요", "The node is busy. Try again in a moment"),
            "CLOCK_HELD" => t("클러스터의 시계가 멈춰 있습니다", "The cluster's clock is held"),
            "PAYMENT_NOT_REACHED" => t("결제사에 연결할 수 없습니다", "The payment provider cannot be reached"),
            "DISK_LOW" => t("디스크 공간이 부족합니다", "The disk is nearly full"),
            "UPGRADE_UNFINISHED" => t("모든 노드를 업그레이드해야 합니다", "All nodes must be upgraded first"),
            "NOT_CONFIGURED" => t("노드에 필요한 설정이 없습니다", "The node lacks a setting"),
            "SOLD_OUT" => t("품절", "Sold out"),
            "NOT_OPEN" => t("판매 시작 전", "Not open yet"),
            "CLOSED" => t("판매 종료", "Closed"),
            "NOT_ADMITTED" => t("대기열 미입장", "Not admitted"),
            "LINE_FULL" => t("대기열 가득 참", "Waiting line full"),
            "INSUFFICIENT_BALANCE" => t("잔액 부족", "Balance too low"),
            "SEAT_TAKEN" => t("이미 선택된 좌석", "Seat taken"),
            _ => t("요청을 처리하지 못했습니다", "The request failed"),
        }
    }
}

/// Returns the error for a page, form or action that does not exist. It reads "there is no such …".
pub fn no_such_error(what: &str) -> Error {
    Error::NoSuchCall { what: format!("such {what}") }
}
