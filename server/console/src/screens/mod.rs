//! The screens. `show` answers a GET, and also shows a rejected form again. `submit` answers a POST.

mod campaigns;
mod commerce;
mod overview;
mod settings;
pub mod sign_in;
mod triggers;

use futures::FutureExt;
use futures::future::BoxFuture;

use self::campaigns::{import, progress};
use self::commerce::{customers, gift, manual_review, order, sale_edit, sale_forms, sales};
use self::overview::{cluster, delivery_controls, tonight, topic};
use self::triggers::{
    attention, bulk, dead_letters, list, run_again, search, selected_rows, series, series_results, trigger,
};
use crate::context::Cx;
use crate::failure::no_such_error;
use crate::view::{Page, ScreenResult};

pub fn show(cx: &Cx) -> BoxFuture<'_, ScreenResult> {
    let ready = |answer: ScreenResult| std::future::ready(answer).boxed();
    match cx.screen {
        "sign-in" => ready(Ok(sign_in::show(cx))),
        "settings" => ready(settings::show(cx)),
        // An empty page, from which other pages refresh the time and the pauses in their header.
        "header" => ready(Ok(Page::new("Bosingak", Vec::new()).into())),
        // The overview page, with the verdict on the next 24 hours.
        "tonight" => tonight::show(cx).boxed(),
        "gifts-today" => tonight::show_gift_summary(cx).boxed(),
        "pause" => delivery_controls::pause_form(cx).boxed(),
        "resume" => delivery_controls::resume_form(cx).boxed(),
        "rate" => delivery_controls::rate_and_target_form(cx).boxed(),
        "cluster" => cluster::show(cx).boxed(),
        "audit" => cluster::show_audit_log(cx).boxed(),
        "search" => search::show(cx).boxed(),
        "triggers" => list::show(cx).boxed(),
        "dead-letters" => dead_letters::show(cx).boxed(),
        "selected" => selected_rows::show(cx).boxed(),
        "topic" => topic::show(cx).boxed(),
        "campaigns" => progress::show(cx).boxed(),
        "trigger" => trigger::show(cx).boxed(),
        "trigger-change" => trigger::change_form(cx).boxed(),
        "run-again" => run_again::show(cx).boxed(),
        "bulk" => bulk::show(cx).boxed(),
        "series" => series::show(cx).boxed(),
        "series-results" => series_results::show(cx).boxed(),
        "calendars" => series::show_calendars(cx).boxed(),
        "series-run" => ready(Ok(series::run_now_form(cx))),
        "series-change" => series::pause_or_resume_form(cx).boxed(),
        // The list of dead letters, parents that are not closed, and gifts and orders that need manual review. "settle"
        // records the result of such a review.
        "attention" => attention::show(cx).boxed(),
        "settle" => manual_review::show(cx).boxed(),
        "sales" => sales::list(cx).boxed(),
        "sale" => sales::show(cx).boxed(),
        "export" | "orders.csv" => sales::export_form(cx).boxed(),
        // A sale of coupons, unlike "campaigns", which shows the progress of campaigns of triggers.
        "campaign" => ready(Ok(sale_forms::coupon_campaign_form(cx))),
        "sale-edit" => sale_edit::show(cx).boxed(),
        "sale-state" => sale_forms::open_or_close_form(cx).boxed(),
        "import" => ready(Ok(import::show(cx))),
        "customers" => ready(Ok(customers::show(cx))),
        "gift" => gift::show(cx).boxed(),
        "gift-change" => gift::change_form(cx).boxed(),
        "order" => order::show(cx).boxed(),
        "order-cancel" => order::cancel_form(cx).boxed(),
        "order-reissue" => order::reissue_form(cx).boxed(),
        _ => ready(Err(no_such_error("page"))),
    }
}

/// The forms that set a state which can be switched back, such as a pause. A form that is sent twice normally gets its
/// cached reply, which for these could be out of date. So the duplicate runs again, and is checked against the current
/// state.
pub const TOGGLE_FORMS: [&str; 5] = ["pause", "resume", "rate", "series-change", "sale-state"];

pub fn submit(cx: &Cx) -> BoxFuture<'_, ScreenResult> {
    match cx.screen {
        "pause" => delivery_controls::pause(cx).boxed(),
        "resume" => delivery_controls::resume(cx).boxed(),
        "rate" => delivery_controls::set_rate_and_target(cx).boxed(),
        "trigger-change" => trigger::submit_change(cx).boxed(),
        "selected" => selected_rows::submit(cx).boxed(),
        "run-again" => run_again::submit(cx).boxed(),
        "bulk" => bulk::apply(cx).boxed(),
        "series-run" => series::run_now(cx).boxed(),
        "series-change" => series::pause_or_resume(cx).boxed(),
        "settle" => manual_review::submit(cx).boxed(),
        "campaign" => sale_forms::create_coupon_campaign(cx).boxed(),
        "sale-edit" => sale_edit::submit(cx).boxed(),
        "sale-state" => sale_forms::open_or_close(cx).boxed(),
        "orders.csv" => sales::submit_export(cx).boxed(),
        "import" => import::submit(cx).boxed(),
        "customers" => customers::search(cx).boxed(),
        "gift" => gift::reveal_personal_data(cx).boxed(),
        "gift-change" => gift::change(cx).boxed(),
        "order-cancel" => order::cancel(cx).boxed(),
        "order-reissue" => order::reissue(cx).boxed(),
        _ => std::future::ready(Err(no_such_error("form"))).boxed(),
    }
}
