//! The choice of the time zone. `cx.t` selects the Korean or the English text.

use node::error::Error;

use crate::context::Cx;
use crate::view::{Field, Page, ScreenResult, Section};

pub fn show(cx: &Cx) -> ScreenResult {
    let expected = cx.t("Asia/Seoul과 같은 시간대 이름을 입력하세요.", "Enter the name of a zone, such as Asia/Seoul.");
    // `form_error` is set when the form is shown again with an error, and must not fail a second time.
    if cx.form_error.is_none() && cx.has_non_empty_param("zone") && input::time::find_zone(cx.param("zone")).is_none() {
        return Err(Error::invalid("zone", expected).translated());
    }
    let zone: Field = cx.field_with_default("zone", cx.t("시간대", "Time zone"), cx.zone_name()).required();
    // The form only reloads this screen with the zone as a parameter. `&[]`: no extra hidden fields.
    let form = cx.new_filter_form("settings", &[], cx.t("저장", "Save")).fields([zone.with_placeholder("Asia/Seoul")]);
    let note = cx.t(
        "이 브라우저에서 모든 시각을 이 시간대로 표시하고 입력합니다.",
        "In this browser, all times are shown and read in this zone.",
    );
    let sections =
        vec![Section { is_narrow: true, ..Section::new(cx.t("시간", "Time"), vec![form.into()]).note(note) }];
    Ok(Page::new(cx.t("설정", "Settings"), sections).into())
}
