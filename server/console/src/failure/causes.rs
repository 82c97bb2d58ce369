//! Explains an error from its reason and its metadata.

use node::error::Error;
use node::security::api_keys::DeniableRight;
use proto::gift::v1::GiftState;
use proto::sale::v1::{OrderState, VoucherState};
use rpc::http::Problem;

use crate::context::Cx;
use crate::format::to_proto_time;

impl Cx {
    /// Returns the cause of an error and what to do about it, if more is known than its title says.
    pub(super) fn cause_text(&self, error: &Error, problem: &Problem) -> Option<String> {
        let metadata = |name| problem.metadata_value(name);
        let time =
            |name| metadata(name).and_then(input::time::parse_timestamp).map(|at| self.format_time(to_proto_time(at)));
        let t = |korean, english| Some(self.t(korean, english).to_owned());
        match problem.reason() {
            "NOT_FOUND" => {
                let namespace = &self.namespace;
                Some(tr!(
                    self,
                    "{namespace} 네임스페이스에 없거나 보관 기간이 지났습니다. ID를 확인해 주세요.",
                    "It is not in the namespace {namespace}, or is no longer kept. Check the id."
                ))
            }
            "NO_SUCH_CALL" => t("주소가 올바른지 확인해 주세요.", "Check the address."),
            "ALREADY_EXISTS" => {
                t("같은 ID가 다른 내용으로 이미 등록되어 있습니다.", "This id exists with other content.")
            }
            "PERMISSION_DENIED" => self.permission_denied_text(error),
            "WRONG_STATE" => self.wrong_state_text(problem),
            "TOO_LATE" => match (time("startsAt"), self.state_name_in_error(problem)) {
                (Some(start), _) => Some(tr!(
                    self,
                    "취소할 수 있는 기간이 지났습니다. 공연 시작: {start}.",
                    "The time for cancelling has passed. The show starts at {start}."
                )),
                (_, Some(state)) => Some(tr!(
                    self,
                    "변경할 수 있는 기간이 지났습니다. 현재 상태: {state}.",
                    "The time for this change has passed. The current state is: {state}."
                )),
                _ => t("변경할 수 있는 기간이 지났습니다.", "The time for this change has passed."),
            },
            "NOT_CANCELLABLE" if metadata("voucher").is_some() => t(
                "이 주문의 이용권이 다른 사용자에게 양도되었습니다.",
                "A voucher of the order was passed to another user.",
            ),
            "NOT_CANCELLABLE" => t("판매자만 취소할 수 있는 주문입니다.", "Only the seller can cancel this order."),
            "REFUND_CHANGED" => {
                let won = self.format_won(metadata("refundWon")?.parse().ok()?);
                Some(tr!(self, "환불 금액이 {won}으로 바뀌었습니다.", "The refund is now {won}."))
            }
            "VERSION_MISMATCH" | "TOPIC_VERSION_STALE" => {
                t("다른 사람이나 프로그램이 먼저 변경했습니다.", "Another person or a program changed it first.")
            }
            "REQUEST_TOO_OLD" => t("양식을 연 지 너무 오래되었습니다.", "The form was open for too long."),
            "LIMIT_REACHED" => match time("retryAt") {
                Some(at) => Some(tr!(self, "{at}부터 다시 할 수 있습니다.", "It is possible again from {at}.")),
                None => t("허용된 횟수를 모두 사용했습니다.", "It was done as often as is allowed."),
            },
            "QUOTA_EXCEEDED" if metadata("quota") == Some("pending_max") => {
                let limit = self.format_trigger_count(metadata("limit")?.parse().ok()?);
                Some(tr!(
                    self,
                    "이 네임스페이스에는 {limit}까지만 예약해 둘 수 있습니다. 운영자에게 문의하세요.",
                    "This namespace may have at most {limit} pending. Ask an operator."
                ))
            }
            "QUOTA_EXCEEDED" | "OVERLOADED" => t("요청이 몰리고 있습니다.", "There are too many requests right now."),
            "OUTCOME_UNKNOWN" | "NO_QUORUM" | "NOT_LEADER" | "SHUTTING_DOWN" | "CLOCK_HELD" | "PAYMENT_NOT_REACHED" => {
                t(
                    "잠시 후 다시 시도하고, 계속되면 운영자에게 알려 주세요.",
                    "Try again in a moment. If it continues, inform an operator.",
                )
            }
            "DISK_LOW" | "UPGRADE_UNFINISHED" | "NOT_CONFIGURED" | "TOO_MANY_TOPICS" => {
                t("운영자의 조치가 필요합니다.", "An operator must resolve this.")
            }
            "ALREADY_FIRED" | "ALREADY_ENDED" | "NOT_DEAD_LETTERED" | "NOT_RETRYING" => {
                t("트리거의 현재 상태를 확인해 주세요.", "Check the trigger's current state.")
            }
            _ => None,
        }
    }

    fn permission_denied_text(&self, error: &Error) -> Option<String> {
        let caller = self.signed_in_caller.as_ref()?;
        let topics = caller.api_key_scope().map(|scope| scope.topics.join(", ")).unwrap_or_default();
        let text = match error {
            Error::RightDenied { right, .. } if *right == DeniableRight::FullData.name() => {
                tr!(
                    self,
                    "이 키로는 개인정보를 보거나 바꿀 수 없습니다.",
                    "This key cannot show or change personal data."
                )
            }
            Error::RightDenied { .. } => tr!(
                self,
                "이 키로는 약관을 넘어서는 환불을 할 수 없습니다.",
                "This key cannot refund beyond the terms."
            ),
            Error::TopicDenied { .. } if topics.is_empty() => {
                tr!(self, "이 키에는 사용할 수 있는 토픽이 없습니다.", "This key has no topics.")
            }
            Error::TopicDenied { .. } => tr!(
                self,
                "이 키로는 다음 토픽만 사용할 수 있습니다: {topics}.",
                "This key is limited to these topics: {topics}."
            ),
            _ => {
                tr!(self, "이 키의 역할로는 할 수 없는 작업입니다.", "The role of this key does not allow it.")
            }
        };
        Some(tr!(self, "{text} 필요하면 운영자에게 요청하세요.", "{text} Ask an operator if you need more."))
    }

    fn wrong_state_text(&self, problem: &Problem) -> Option<String> {
        let number = |name| problem.metadata_value(name)?.parse::<u64>().ok();
        if let Some((spent, needed)) = number("spentWon").zip(number("neededWon")) {
            let spent = self.format_won(spent);
            let needed = self.format_won(needed);
            return Some(tr!(
                self,
                "이 상품권은 {needed} 이상 사용해야 잔액을 환불할 수 있습니다. 지금까지 {spent}을 사용했습니다.",
                "The balance of this gift card is refunded once {needed} are spent. So far, {spent} are."
            ));
        }
        if let Some((sold, held)) = number("sold").zip(number("held")) {
            let taken = input::number::format_with_commas(sold + held);
            return Some(tr!(
                self,
                "이미 {taken}개가 판매되었거나 결제 대기 중이어서 수량을 그보다 줄일 수 없습니다.",
                "{taken} are already sold or held, so the stock cannot be smaller."
            ));
        }
        let state = self.state_name_in_error(problem)?;
        Some(match problem.metadata_value("voucher") {
            Some(_) => tr!(self, "이용권의 현재 상태: {state}.", "The voucher's current state is: {state}."),
            None => tr!(self, "현재 상태: {state}.", "The current state is: {state}."),
        })
    }

    /// Returns the name of the state of the gift, order or voucher that an error is about.
    fn state_name_in_error(&self, problem: &Problem) -> Option<&'static str> {
        let state = problem.metadata_value("state")?;
        let voucher =
            VoucherState::from_str_name(&format!("VOUCHER_STATE_{state}")).map(|parsed| self.state_name(parsed));
        let order = OrderState::from_str_name(&format!("ORDER_STATE_{state}")).map(|parsed| self.state_name(parsed));
        let gift = GiftState::from_str_name(&format!("GIFT_STATE_{state}")).map(|parsed| self.state_name(parsed));
        // Gifts, orders and vouchers share some names of states. Only the errors of gifts have `wanted`, the state that
        // the command tried to reach.
        if problem.metadata_value("wanted").is_some() { gift } else { order.or(voucher) }
    }
}
