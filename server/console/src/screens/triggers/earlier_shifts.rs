//! Warns of earlier shifts in the preview of a new one. A **shift** is a bulk change that moves due times by a
//! duration. It is not idempotent: a second one would move the same triggers again.

use node::error::Error;
use prost::Message;
use proto::v1::{BulkChange, BulkShift};

use crate::context::Cx;
use crate::format::duration_ms;
use crate::view::{Block, Notice, Tone};

const FINISHED_SHIFTS_SHOWN_MAX: usize = 3;

/// Returns the change of the interrupted shift that the submitted form finishes, or `None` for any other form.
pub fn interrupted_shift_from_form(cx: &Cx) -> Option<Result<BulkChange, Error>> {
    let change = hex::decode(cx.param("change")).ok().and_then(|bytes| BulkChange::decode(&bytes[..]).ok());
    let invalid = || cx.invalid_field("action", "미리 보기를 다시 여세요.", "Open the preview again.");
    cx.has_non_empty_param("change").then(|| change.ok_or_else(invalid))
}

/// Returns the notices about the shifts, with a form for each unfinished one that the person can finish. `params` are
/// those of the preview.
pub fn warning_blocks(cx: &Cx, shifts: &[BulkShift], params: &[(&str, &str)]) -> Vec<Block> {
    let mut blocks = Vec::new();
    for shift in shifts.iter().filter(|shift| shift.finished.is_none()) {
        let title = cx.t("끝나지 않은 옮기기가 있습니다", "An earlier shift is unfinished");
        let advice = cx.t(
            "중단되었거나 아직 진행 중입니다. 마저 옮기면 남은 트리거만 옮깁니다.",
            "It was interrupted, or is still running. Finishing it moves only the remaining triggers.",
        );
        blocks.push(Notice::new(Tone::Warning, title, [describe(cx, shift), advice.to_owned()]).into());
        let change = shift.change.clone().unwrap_or_default();
        let topic = change.filter.as_ref().map_or("", |filter| &filter.topic);
        // A marketer may change only the topics that their API key lists. Other roles pass this check.
        if cx.caller().is_ok_and(|caller| caller.check_marketer_topic(topic).is_ok()) {
            let change = hex::encode(change.encode_to_vec());
            let shift_params =
                [("token", &*shift.token), ("change", &change), ("reason", "finish an interrupted shift")];
            blocks.push(
                cx.new_post_form("bulk", &[params, &shift_params].concat(), cx.t("마저 옮기기", "Finish that shift"))
                    .into(),
            );
        }
    }
    let finished = shifts.iter().filter(|shift| shift.finished.is_some()).take(FINISHED_SHIFTS_SHOWN_MAX);
    let lines: Vec<String> = finished.map(|shift| describe(cx, shift)).collect();
    if !lines.is_empty() {
        let title = cx.t("이미 옮긴 트리거일 수 있습니다", "These triggers may have been shifted already");
        blocks.push(Notice::new(Tone::Warning, title, lines).into());
    }
    blocks
}

fn describe(cx: &Cx, shift: &BulkShift) -> String {
    let BulkChange { filter, by, earlier, .. } = shift.change.clone().unwrap_or_default();
    let filter = filter.unwrap_or_default();
    let topic = if filter.topic.is_empty() { cx.t("모든 토픽", "all topics") } else { &filter.topic };
    let mut filter_parts = vec![topic.to_owned()];
    filter_parts.extend(filter.labels.iter().map(|(key, value)| format!("{key}={value}")));
    if filter.due_from.is_some() || filter.due_to.is_some() {
        filter_parts
            .push(format!("{} – {}", cx.format_time(filter.due_from), cx.format_time(filter.due_to)).trim().to_owned());
    }
    let subject = filter_parts.join(", ");
    let by = cx.format_duration(duration_ms(by));
    let started = cx.format_time(shift.started);
    let direction = if earlier { cx.t("앞당기기", "earlier") } else { cx.t("미루기", "later") };
    format!("{started}: {by} {direction} ({subject})")
}
