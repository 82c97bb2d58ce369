//! The actions that change a single trigger, and the conditions under which the API accepts each.

use commerce_rules::triggers::{self as commerce_triggers, OwningRecordKind};
use node::error::Error;
use node::validate::{INTERNAL_NAME_PREFIX, is_application_trigger};
use proto::v1::{
    AbortRequest, CloseChildrenRequest, DropDeadLetterRequest, RequeueDeadLetterRequest, RescheduleRequest,
    RetryNowRequest, RunNowRequest, Trigger, TriggerState, When, when,
};

use crate::context::Cx;
use crate::failure::no_such_error;
use crate::view::{Link, NoticeLine, Tone};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum TriggerAction {
    Reschedule,
    RunNow,
    RetryNow,
    Requeue,
    /// Stops a trigger, whether it waits, retries or runs.
    Cancel,
    DropDeadLetter,
    /// Declares that a parent gets no further children.
    CloseChildren,
}

impl TriggerAction {
    /// The actions that apply to several rows at once.
    pub const MULTI_ROW_ACTIONS: [TriggerAction; 5] = [
        TriggerAction::RunNow,
        TriggerAction::RetryNow,
        TriggerAction::Requeue,
        TriggerAction::Cancel,
        TriggerAction::DropDeadLetter,
    ];

    /// Returns the action that the request names.
    pub fn from_request(cx: &Cx) -> Result<TriggerAction, Error> {
        let mut all = TriggerAction::MULTI_ROW_ACTIONS
            .into_iter()
            .chain([TriggerAction::Reschedule, TriggerAction::CloseChildren]);
        all.find(|action| action.param_value() == cx.param("action")).ok_or_else(|| no_such_error("action"))
    }

    /// Returns the value of the request parameter `action`.
    pub fn param_value(self) -> &'static str {
        ["move", "run", "retry", "requeue", "cancel", "drop", "close"][self as usize]
    }

    pub fn button_text(self, cx: &Cx) -> &'static str {
        match self {
            TriggerAction::Reschedule => cx.t("트리거 옮기기", "Move trigger"),
            TriggerAction::RunNow => cx.t("지금 실행", "Run now"),
            TriggerAction::RetryNow => cx.t("지금 재시도", "Retry now"),
            TriggerAction::Requeue => cx.t("재처리", "Requeue"),
            TriggerAction::Cancel => cx.t("트리거 취소", "Cancel trigger"),
            TriggerAction::DropDeadLetter => cx.t("데드 레터 폐기", "Drop dead letter"),
            TriggerAction::CloseChildren => cx.t("부모 트리거 마감", "Close parent"),
        }
    }

    pub fn is_dangerous(self) -> bool {
        matches!(self, TriggerAction::Cancel | TriggerAction::DropDeadLetter)
    }

    pub fn tone(self) -> Tone {
        if self.is_dangerous() { Tone::Bad } else { Tone::Plain }
    }

    /// Returns whether the action would have an effect on a trigger, and the API accepts it.
    pub fn applies_to(self, trigger: &Trigger) -> bool {
        self.is_allowed_in_state(trigger) && self.is_allowed_for_id(&trigger.id)
    }

    fn is_allowed_in_state(self, trigger: &Trigger) -> bool {
        match self {
            TriggerAction::Reschedule => trigger.state() == TriggerState::Scheduled,
            TriggerAction::RunNow => trigger.state() == TriggerState::Scheduled && trigger.blocked.is_none(),
            TriggerAction::RetryNow => trigger.retry_at.is_some() && !trigger.delivered,
            TriggerAction::Cancel => matches!(trigger.state(), TriggerState::Scheduled | TriggerState::Fired),
            TriggerAction::Requeue | TriggerAction::DropDeadLetter => {
                trigger.state() == TriggerState::DeadLettered && !trigger.dropped
            }
            TriggerAction::CloseChildren => trigger.child_counts.is_some_and(|counts| !counts.closed),
        }
    }

    /// Returns whether the action is allowed on the trigger with this id. The id shows whether an API caller, a
    /// business such as gifts, or the server created it.
    pub fn is_allowed_for_id(self, id: &str) -> bool {
        match self {
            TriggerAction::Reschedule | TriggerAction::RunNow | TriggerAction::CloseChildren => {
                !id.starts_with(INTERNAL_NAME_PREFIX)
            }
            TriggerAction::Requeue if OwningRecordKind::from_trigger_id(id).is_some() => {
                commerce_triggers::check_dead_letter_requeue(id).is_ok()
            }
            TriggerAction::DropDeadLetter if OwningRecordKind::from_trigger_id(id).is_some() => {
                commerce_triggers::check_dead_letter_drop(id).is_ok()
            }
            TriggerAction::DropDeadLetter if business::series::series_id_of_timer(id).is_some() => true,
            _ => is_application_trigger(id),
        }
    }

    /// Returns the link to the form of the action, if it applies.
    pub fn form_link_if_applicable(self, cx: &Cx, trigger: &Trigger) -> Option<Link> {
        let link = cx.link_if_permitted(
            self.button_text(cx),
            "trigger-change",
            &[("id", &trigger.id), ("action", self.param_value())],
        );
        link.filter(|_| self.applies_to(trigger)).map(|link| Link { tone: self.tone(), ..link })
    }

    /// Returns why the action does not apply to a trigger, and what to do instead. Returns `None` if it applies.
    pub fn why_not_applicable(self, cx: &Cx, trigger: &Trigger) -> Option<NoticeLine> {
        let record_link = owning_record_link(cx, &trigger.id);
        let (text, link) = match self {
            _ if self.applies_to(trigger) => return None,
            _ if trigger.dropped => (cx.t("이미 폐기되었습니다.", "It has been dropped."), None),
            TriggerAction::RunNow if trigger.blocked.is_some() => {
                (cx.t("다른 트리거를 기다리고 있습니다.", "It waits for other triggers."), None)
            }
            _ if !self.is_allowed_in_state(trigger) => {
                (cx.t("현재 상태에서는 할 수 없습니다.", "Its state does not allow this."), None)
            }
            TriggerAction::Requeue if OwningRecordKind::from_trigger_id(&trigger.id).is_some() => (
                cx.t(
                    "재처리하면 결제, 환불, 발송이 두 번 될 수 있습니다. 선물이나 주문에서 처리한 뒤 폐기하세요.",
                    "A requeue could charge, refund or send twice. Settle its gift or order, and then drop it.",
                ),
                record_link,
            ),
            TriggerAction::DropDeadLetter => (
                cx.t(
                    "폐기하면 선물이나 대기 순번이 끝나지 않습니다. 재처리하세요.",
                    "Without it, its gift or its place in a queue would never end. Requeue it instead.",
                ),
                record_link,
            ),
            _ if OwningRecordKind::from_trigger_id(&trigger.id).is_some() => (
                cx.t(
                    "선물, 주문, 판매에 속한 트리거입니다. 그쪽에서 변경하세요.",
                    "It belongs to a gift, an order or a sale. Change that instead.",
                ),
                record_link,
            ),
            _ => (cx.t("서버가 실행 시각을 관리하는 트리거입니다.", "The server decides when it runs."), None),
        };
        Some(NoticeLine::new(text.to_owned(), link))
    }

    /// Changes a trigger if it still has this generation. The call has the form's request id, so it is idempotent.
    pub async fn apply(self, cx: &Cx, id: String, expected_generation: u64) -> Result<(), Error> {
        match self {
            TriggerAction::Reschedule => {
                let when = Some(When { when: cx.read_required_time("due")?.map(when::When::At) });
                cx.call(RescheduleRequest { id, when, expected_generation, ..Default::default() }).await.map(drop)
            }
            TriggerAction::RunNow => {
                cx.call(RunNowRequest { id, expected_generation, ..Default::default() }).await.map(drop)
            }
            TriggerAction::RetryNow => {
                cx.call(RetryNowRequest { id, expected_generation, ..Default::default() }).await.map(drop)
            }
            TriggerAction::Requeue => {
                cx.call(RequeueDeadLetterRequest { id, expected_generation, ..Default::default() }).await.map(drop)
            }
            TriggerAction::Cancel => {
                cx.call(AbortRequest { id, expected_generation, ..Default::default() }).await.map(drop)
            }
            TriggerAction::DropDeadLetter => {
                let request = DropDeadLetterRequest {
                    id,
                    expected_generation,
                    reason: cx.read_required_reason()?,
                    ..Default::default()
                };
                cx.call(request).await.map(drop)
            }
            TriggerAction::CloseChildren => {
                cx.call(CloseChildrenRequest { id, expected_generation, ..Default::default() }).await.map(drop)
            }
        }
    }
}

/// Returns the link to the gift, order or sale that a trigger belongs to.
pub fn owning_record_link(cx: &Cx, id: &str) -> Option<Link> {
    // The subject is a gift id, `SALE=ORDER`, or `SALE=` for a sale.
    let subject = commerce_triggers::parse_id(id)?.subject;
    match commerce_rules::subject::parse_sale_and_order(&subject) {
        None => cx.link_if_permitted(tr!(cx, "선물 {subject}", "Gift {subject}"), "gift", &[("id", &subject)]),
        Some((sale, "")) => cx.link_if_permitted(tr!(cx, "판매 {sale}", "Sale {sale}"), "sale", &[("id", sale)]),
        Some((sale, id)) => {
            cx.link_if_permitted(tr!(cx, "주문 {subject}", "Order {subject}"), "order", &[("sale", sale), ("id", id)])
        }
    }
}
