//! The form that changes a sale, or one of its items.
//!
//! Each field `NAME` comes with `was-NAME`, the stamp of the value that it first showed. Only a field that differs from
//! its stamp is applied, and only while the sale still has that value.

use input::number::grouped;
use node::error::Error;
use proto::sale::v1::{PutSaleRequest, Sale, SaleState};

use super::sale_forms::{check_closing, check_period, get};
use super::sale_settings::{Setting, item_name};
use super::stale::stamp;
use crate::calls::reason;
use crate::context::Cx;
use crate::failure::no_such;
use crate::format::timestamp;
use crate::view::{Answer, Block, Cell, Field, Form};

/// The parameter with the state that the sale had when the form was shown.
const WAS_STATE: &str = "was-state";
/// The number of times that the edits are applied to a sale that keeps changing.
const ATTEMPTS_MAX: u32 = 3;

/// Returns the index of the item that the parameter `item` names, if it is given.
fn item(cx: &Cx, sale: &Sale) -> Result<Option<usize>, Error> {
    let find = || sale.items.iter().position(|item| item.id == cx.param("item")).ok_or_else(|| no_such("item"));
    cx.has("item").then(find).transpose()
}

/// Returns the stamp that came with a field, if the person has edited it.
fn edited<'a>(cx: &'a Cx, sale: &Sale, setting: Setting) -> Option<&'a str> {
    let name = setting.name(sale);
    let (typed, was) = (*cx.all(&name).first()?, cx.param(&format!("was-{name}")));
    (!was.is_empty() && stamp(typed) != was).then_some(was)
}

/// Returns the message for a field whose edit rests on something that has changed since.
fn conflict(cx: &Cx, sale: &Sale, setting: Setting) -> Option<String> {
    let was = edited(cx, sale, setting)?;
    if setting.affects_state() && cx.param(WAS_STATE) != sale.state().as_str_name() {
        let (state, now) = (cx.state_name(sale.state()), setting.shown(cx, sale));
        return Some(tr!(
            cx,
            "그 사이에 판매 상태가 바뀌었습니다(현재 상태: {state}, 현재 값: {now}). 그래도 바꾸려면 다시 보내세요.",
            "The sale's state has changed meanwhile to {state}, and this is now {now}. To change it, submit again."
        ));
    }
    let now = setting.shown(cx, sale);
    (stamp(&setting.typed(cx, sale)) != was).then(|| {
        tr!(
            cx,
            "그 사이에 값이 바뀌었습니다(현재 값: {now}). 입력한 값으로 바꾸려면 다시 보내세요.",
            "This has changed meanwhile to {now}. To replace that with your value, submit again."
        )
    })
}

/// Returns the form. Edited fields keep their input, and the others show the sale as it is now.
pub fn form(cx: &Cx, sale: &Sale, item: Option<usize>) -> Form {
    let item_id = item.map_or("", |at| &sale.items[at].id);
    let hidden = [("id", &*sale.id), ("item", item_id), (WAS_STATE, sale.state().as_str_name())];
    let (mut form, mut rare) = (cx.form("sale-edit", &hidden, cx.t("다음", "Continue")), Vec::new());
    for setting in Setting::all(sale, item) {
        let (field, now) = (setting.field(cx, sale), setting.typed(cx, sale));
        let (was, field) = match (edited(cx, sale, setting), conflict(cx, sale, setting)) {
            (None, _) => (stamp(&now), Field { value: now, ..field }),
            (Some(was), None) => (was.to_owned(), field),
            // The person sees the conflict now, so the next submission decides it.
            (Some(_), Some(error)) => (stamp(&now), Field { error, ..field }),
        };
        form.hidden.push((format!("was-{}", field.name), was));
        match setting {
            Setting::Stock(_) | Setting::OpensAt | Setting::ClosesAt => form.fields.push(field),
            _ if cx.screen == "sale" => rare.push(field),
            _ => form.fields.push(field),
        }
    }
    Form { more: (!rare.is_empty()).then(|| (cx.t("그 밖의 설정", "More settings"), rare)), ..form }
}

pub async fn show(cx: &Cx) -> Answer {
    let sale = get(cx).await?;
    let (item, id) = (item(cx, &sale)?, &sale.id);
    let mut blocks = vec![Block::facts([(cx.t("상태", "State"), cx.state(sale.state()))])];
    if item.is_some_and(|at| !sale.items[at].show.is_empty()) {
        let text = cx.t("같은 공연의 모든 가격 등급에 적용됩니다.", "This applies to all price classes of the show.");
        blocks.push(Block::Text(text.into()));
    }
    let name = item.map_or(id.as_str(), |at| item_name(&sale.items[at]));
    let title = tr!(cx, "{name} 설정 변경", "Change the settings of {name}");
    Ok(cx.form_page(title, blocks, form(cx, &sale, item), cx.url("sale", &[("id", id)])))
}

pub async fn submit(cx: &Cx) -> Answer {
    let mut attempt = 1;
    loop {
        match apply(cx).await {
            Err(error) if attempt < ATTEMPTS_MAX && matches!(reason(&error), "VERSION_MISMATCH" | "WRONG_STATE") => {}
            answer => return answer,
        }
        attempt += 1;
    }
}

async fn apply(cx: &Cx) -> Answer {
    let before = get(cx).await?;
    let (after, changed) = merge(cx, &before)?;
    let id = before.id.as_str();
    if changed.is_empty() {
        let notice = cx.t("판매가 이미 이 값으로 되어 있습니다.", "The sale has these values already.");
        return Ok(cx.done(notice, "sale", &[("id", id)]));
    }
    check(cx, &after, &changed)?;
    if !cx.has("confirmed") {
        let (title, button) = (cx.t("변경 내용 확인", "Check the changes"), tr!(cx, "{id} 변경", "Change {id}"));
        return Ok(cx.confirmation(title, changes(cx, &before, &after, &changed), button));
    }
    let request = PutSaleRequest { sale: Some(after), expected_version: before.version, ..Default::default() };
    cx.call(request).await?;
    Ok(cx.done(cx.t("판매를 변경했습니다.", "The sale is changed."), "sale", &[("id", id)]))
}

/// Returns the sale with the person's edits, and the settings that they change.
fn merge(cx: &Cx, before: &Sale) -> Result<(Sale, Vec<Setting>), Error> {
    let (mut after, mut changed) = (before.clone(), Vec::new());
    for setting in Setting::all(before, item(cx, before)?) {
        let Some(was) = edited(cx, before, setting) else { continue };
        let mut next = after.clone();
        setting.read_into(cx, &mut next)?;
        let value = setting.typed(cx, &next);
        // The old value was only spelled differently, or the sale has the new one already, as after a repeat.
        if stamp(&value) == was || value == setting.typed(cx, before) {
            continue;
        }
        if let Some(message) = conflict(cx, before, setting) {
            return Err(Error::invalid(setting.name(before), message));
        }
        after = next;
        changed.push(setting);
    }
    Ok((after, changed))
}

fn check(cx: &Cx, sale: &Sale, changed: &[Setting]) -> Result<(), Error> {
    for setting in changed {
        let Setting::Stock(at) = *setting else { continue };
        let item = &sale.items[at];
        if item.stock < item.sold + item.held {
            let taken = grouped((item.sold + item.held).into());
            let text =
                tr!(cx, "이미 {taken}개가 판매되었거나 결제 대기 중입니다.", "{taken} are already sold or held.");
            return Err(Error::invalid(setting.name(sale), text));
        }
    }
    check_period(cx, sale.opens_at, sale.closes_at)?;
    check_closing(cx, sale, sale.closes_at)
}

/// Lists the changes, and the change of state that they cause.
fn changes(cx: &Cx, before: &Sale, after: &Sale, changed: &[Setting]) -> Block {
    let row = |setting: &Setting| {
        let new = setting.time(after).map_or_else(|| setting.shown(cx, after), |at| cx.long_time(Some(at)));
        (setting.label(cx, before), Cell::Text(format!("{} → {new}", setting.shown(cx, before))))
    };
    let has_passed = |at| timestamp(at).is_some_and(|at| at <= cx.now());
    let was_sold_out = before.state() == SaleState::Closed && !has_passed(before.closes_at);
    let stays_sold_out = was_sold_out && after.close_when_sold_out && after.opens_at == before.opens_at;
    let state = match has_passed(after.opens_at) {
        _ if stays_sold_out || has_passed(after.closes_at) => SaleState::Closed,
        true => SaleState::Open,
        false => SaleState::Scheduled,
    };
    let effect = (state != before.state() && changed.iter().any(|setting| setting.affects_state())).then(|| {
        let text = format!("{} → {}", cx.state_name(before.state()), cx.state_name(state));
        (cx.t("상태", "State").to_owned(), Cell::Text(text))
    });
    Block::facts(changed.iter().map(row).chain(effect))
}
