//! The form that changes a sale, or one of its items.
//!
//! Each field `NAME` comes with a hidden field `was-NAME`, the fingerprint (a short hash) of the value that it first
//! showed. Only a field that differs from its fingerprint is applied, and only while the sale still has the old value.
//!
//! For example, one person changes the title while a colleague raises the stock. Both changes are kept. If both edit
//! the stock, the second sees the new value, and must submit again.

use input::number::format_with_commas;
use node::error::Error;
use proto::sale::v1::{PutSaleRequest, Sale, SaleState};

use super::sale_forms::{check_closes_before_voucher_expiry, check_opens_before_closing, get_sale};
use super::sale_settings::{SaleSetting, item_name};
use super::stale_form::fingerprint;
use crate::calls::error_reason;
use crate::context::Cx;
use crate::failure::no_such_error;
use crate::format::from_proto_time;
use crate::view::{Block, Cell, Field, Form, ScreenResult};

/// The parameter with the state that the sale had when the form was shown.
const SHOWN_STATE_PARAM: &str = "was-state";
/// The maximum number of attempts to apply the edits, if other callers keep changing the sale.
const ATTEMPTS_MAX: u32 = 3;

/// Returns the index of the item that the parameter `item` names, if it is given.
fn item_index(cx: &Cx, sale: &Sale) -> Result<Option<usize>, Error> {
    let find = || sale.items.iter().position(|item| item.id == cx.param("item")).ok_or_else(|| no_such_error("item"));
    cx.has_non_empty_param("item").then(find).transpose()
}

/// Returns the fingerprint that came with a field, if the person has edited it.
fn fingerprint_if_edited<'a>(cx: &'a Cx, sale: &Sale, setting: SaleSetting) -> Option<&'a str> {
    let name = setting.field_name(sale);
    let typed = *cx.param_values(&name).first()?;
    let shown_fingerprint = cx.param(&format!("was-{name}"));
    (!shown_fingerprint.is_empty() && fingerprint(typed) != shown_fingerprint).then_some(shown_fingerprint)
}

/// Returns the error message for an edited field whose stored value has changed since the form was shown. For a field
/// that can open or close the sale, a change of the sale's state is a conflict too.
fn conflict_message(cx: &Cx, sale: &Sale, setting: SaleSetting) -> Option<String> {
    let shown_fingerprint = fingerprint_if_edited(cx, sale, setting)?;
    if setting.can_open_or_close_sale() && cx.param(SHOWN_STATE_PARAM) != sale.state().as_str_name() {
        let state = cx.state_name(sale.state());
        let current = setting.display_value(cx, sale);
        return Some(tr!(
            cx,
            "그 사이에 판매 상태가 바뀌었습니다(현재 상태: {state}, 현재 값: {current}). 그래도 바꾸려면 다시 보내세요.",
            "The sale's state has changed meanwhile to {state}, and this is now {current}. To change it, submit again."
        ));
    }
    let current = setting.display_value(cx, sale);
    (fingerprint(&setting.stored_value_as_input(cx, sale)) != shown_fingerprint).then(|| {
        tr!(
            cx,
            "그 사이에 값이 바뀌었습니다(현재 값: {current}). 입력한 값으로 바꾸려면 다시 보내세요.",
            "This has changed meanwhile to {current}. To replace that with your value, submit again."
        )
    })
}

/// Returns the form for the sale, or for its item with the index `item`. Edited fields keep their input, and the others
/// show the sale as it is now.
pub fn edit_form(cx: &Cx, sale: &Sale, item: Option<usize>) -> Form {
    let item_id = item.map_or("", |index| &sale.items[index].id);
    let hidden = [("id", &*sale.id), ("item", item_id), (SHOWN_STATE_PARAM, sale.state().as_str_name())];
    let mut form = cx.new_post_form("sale-edit", &hidden, cx.t("다음", "Continue"));
    let mut collapsed_fields = Vec::new();
    for setting in SaleSetting::all_in_form(sale, item) {
        let field = setting.field(cx, sale);
        let current = setting.stored_value_as_input(cx, sale);
        let (shown_fingerprint, field) =
            match (fingerprint_if_edited(cx, sale, setting), conflict_message(cx, sale, setting)) {
                (None, _) => (fingerprint(&current), Field { value: current, ..field }),
                (Some(shown_fingerprint), None) => (shown_fingerprint.to_owned(), field),
                // The form now shows the conflict, and carries the current value's fingerprint, so the next submission
                // overwrites that value.
                (Some(_), Some(error)) => (fingerprint(&current), Field { error, ..field }),
            };
        form.hidden.push((format!("was-{}", field.name), shown_fingerprint));
        match setting {
            SaleSetting::Stock(_) | SaleSetting::OpensAt | SaleSetting::ClosesAt => form.fields.push(field),
            // On the sale's own page, the form shows only the stock and the times at first.
            _ if cx.screen == "sale" => collapsed_fields.push(field),
            _ => form.fields.push(field),
        }
    }
    Form {
        more: (!collapsed_fields.is_empty()).then(|| (cx.t("그 밖의 설정", "More settings"), collapsed_fields)),
        ..form
    }
}

pub async fn show(cx: &Cx) -> ScreenResult {
    let sale = get_sale(cx).await?;
    let item = item_index(cx, &sale)?;
    let id = &sale.id;
    let mut blocks = vec![Block::non_empty_facts([(cx.t("상태", "State"), cx.state_badge(sale.state()))])];
    if item.is_some_and(|index| !sale.items[index].show.is_empty()) {
        let text = cx.t("같은 공연의 모든 가격 등급에 적용됩니다.", "This applies to all price classes of the show.");
        blocks.push(Block::Text(text.into()));
    }
    let name = item.map_or(id.as_str(), |index| item_name(&sale.items[index]));
    let title = tr!(cx, "{name} 설정 변경", "Change the settings of {name}");
    Ok(cx.form_page(title, blocks, edit_form(cx, &sale, item), cx.url("sale", &[("id", id)])))
}

pub async fn submit(cx: &Cx) -> ScreenResult {
    let mut attempt = 1;
    loop {
        match confirm_or_apply_edits(cx).await {
            Err(error)
                if attempt < ATTEMPTS_MAX && matches!(error_reason(&error), "VERSION_MISMATCH" | "WRONG_STATE") => {}
            answer => return answer,
        }
        attempt += 1;
    }
}

/// Shows the changes for confirmation first. That page sends the same form again with the parameter `confirmed`, and
/// then the changes are applied.
async fn confirm_or_apply_edits(cx: &Cx) -> ScreenResult {
    let before = get_sale(cx).await?;
    let (after, changed) = merge_edits(cx, &before)?;
    let id = before.id.as_str();
    if changed.is_empty() {
        let notice = cx.t("판매가 이미 이 값으로 되어 있습니다.", "The sale has these values already.");
        return Ok(cx.redirect_with_notice(notice, "sale", &[("id", id)]));
    }
    check_changes(cx, &after, &changed)?;
    if !cx.has_non_empty_param("confirmed") {
        let title = cx.t("변경 내용 확인", "Check the changes");
        let button = tr!(cx, "{id} 변경", "Change {id}");
        return Ok(cx.confirmation_page(title, change_list(cx, &before, &after, &changed), button));
    }
    let request = PutSaleRequest { sale: Some(after), expected_version: before.version, ..Default::default() };
    cx.call(request).await?;
    Ok(cx.redirect_with_notice(cx.t("판매를 변경했습니다.", "The sale is changed."), "sale", &[("id", id)]))
}

/// Returns the sale with the person's edits, and the settings that they change.
fn merge_edits(cx: &Cx, before: &Sale) -> Result<(Sale, Vec<SaleSetting>), Error> {
    let mut after = before.clone();
    let mut changed = Vec::new();
    for setting in SaleSetting::all_in_form(before, item_index(cx, before)?) {
        let Some(shown_fingerprint) = fingerprint_if_edited(cx, before, setting) else { continue };
        let mut next = after.clone();
        setting.apply_input_to(cx, &mut next)?;
        let value = setting.stored_value_as_input(cx, &next);
        // The old value was only spelled differently, or the sale has the new one already, as when a form is sent
        // twice.
        if fingerprint(&value) == shown_fingerprint || value == setting.stored_value_as_input(cx, before) {
            continue;
        }
        if let Some(message) = conflict_message(cx, before, setting) {
            return Err(Error::invalid(setting.field_name(before), message).translated());
        }
        after = next;
        changed.push(setting);
    }
    Ok((after, changed))
}

fn check_changes(cx: &Cx, sale: &Sale, changed: &[SaleSetting]) -> Result<(), Error> {
    for setting in changed {
        let SaleSetting::Stock(index) = *setting else { continue };
        let item = &sale.items[index];
        if item.stock < item.sold + item.held {
            let taken = format_with_commas((item.sold + item.held).into());
            let text =
                tr!(cx, "이미 {taken}개가 판매되었거나 결제 대기 중입니다.", "{taken} are already sold or held.");
            return Err(Error::invalid(setting.field_name(sale), text).translated());
        }
    }
    check_opens_before_closing(cx, sale.opens_at, sale.closes_at)?;
    check_closes_before_voucher_expiry(cx, sale, sale.closes_at)
}

/// Lists the changes, and the change of state that they cause.
fn change_list(cx: &Cx, before: &Sale, after: &Sale, changed: &[SaleSetting]) -> Block {
    let row = |setting: &SaleSetting| {
        let new = setting
            .time_value(after)
            .map_or_else(|| setting.display_value(cx, after), |at| cx.format_long_time(Some(at)));
        (setting.label(cx, before), Cell::Text(format!("{} → {new}", setting.display_value(cx, before))))
    };
    let has_passed = |at| from_proto_time(at).is_some_and(|at| at <= cx.now());
    let was_sold_out = before.state() == SaleState::Closed && !has_passed(before.closes_at);
    let stays_sold_out = was_sold_out && after.close_when_sold_out && after.opens_at == before.opens_at;
    let state = match has_passed(after.opens_at) {
        _ if stays_sold_out || has_passed(after.closes_at) => SaleState::Closed,
        true => SaleState::Open,
        false => SaleState::Scheduled,
    };
    let effect =
        (state != before.state() && changed.iter().any(|setting| setting.can_open_or_close_sale())).then(|| {
            let text = format!("{} → {}", cx.state_name(before.state()), cx.state_name(state));
            (cx.t("상태", "State").to_owned(), Cell::Text(text))
        });
    Block::non_empty_facts(changed.iter().map(row).chain(effect))
}
