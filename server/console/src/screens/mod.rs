//! The screens. `show` answers a GET, and also shows a rejected form again. `submit` answers a POST.

mod attention;
mod bulk;
mod campaign;
mod cluster;
mod customers;
mod delivery;
mod forecast;
mod gift;
mod import;
mod links;
mod order;
mod sales;
mod series;
mod settings;
mod settle;
pub mod sign_in;
mod timeline;
mod tonight;
mod trigger;
mod triggers;
mod verdict;

use futures::FutureExt;
use futures::future::BoxFuture;

use crate::context::Cx;
use crate::failure::no_such;
use crate::view::{Answer, Page};

pub fn show(cx: &Cx) -> BoxFuture<'_, Answer> {
    let now = |answer: Answer| std::future::ready(answer).boxed();
    match cx.screen {
        "sign-in" => now(Ok(sign_in::show(cx))),
        "settings" => settings::show(cx).boxed(),
        "header" => now(Ok(Page::new("Bosingak", Vec::new()).into())),
        "tonight" => tonight::show(cx).boxed(),
        "gifts-today" => tonight::gifts(cx).boxed(),
        "pause" => now(Ok(delivery::pause_form(cx))),
        "resume" => delivery::resume_form(cx).boxed(),
        "rate" => delivery::rate_form(cx).boxed(),
        "cluster" => cluster::show(cx).boxed(),
        "audit" => cluster::audit(cx).boxed(),
        "triggers" => triggers::show(cx).boxed(),
        "trigger" => trigger::show(cx).boxed(),
        "trigger-change" => trigger::change_form(cx).boxed(),
        "bulk" => bulk::show(cx).boxed(),
        "series" => series::show(cx).boxed(),
        "series-change" => now(Ok(series::change_form(cx))),
        "attention" => attention::show(cx).boxed(),
        "settle" => settle::show(cx).boxed(),
        "sales" => sales::list(cx).boxed(),
        "sale" => sales::show(cx).boxed(),
        "orders.csv" => sales::export(cx).boxed(),
        "campaign" => now(Ok(campaign::create_form(cx))),
        "sale-edit" => campaign::edit_page(cx).boxed(),
        "sale-state" => campaign::state_form(cx).boxed(),
        "import" => now(Ok(import::show(cx))),
        "customers" => now(Ok(customers::show(cx))),
        "gift" => gift::show(cx).boxed(),
        "gift-change" => gift::change_form(cx).boxed(),
        "order" => order::show(cx).boxed(),
        "order-cancel" => order::cancel_form(cx).boxed(),
        "order-reissue" => order::reissue_form(cx).boxed(),
        _ => now(Err(no_such("page"))),
    }
}

pub fn submit(cx: &Cx) -> BoxFuture<'_, Answer> {
    match cx.screen {
        "pause" => delivery::pause(cx).boxed(),
        "resume" => delivery::resume(cx).boxed(),
        "rate" => delivery::rate(cx).boxed(),
        "trigger-change" => trigger::change(cx).boxed(),
        "bulk" => bulk::apply(cx).boxed(),
        "series-change" => series::change(cx).boxed(),
        "settle" => settle::submit(cx).boxed(),
        "campaign" => campaign::create(cx).boxed(),
        "sale-edit" => campaign::edit(cx).boxed(),
        "sale-state" => campaign::change_state(cx).boxed(),
        "import" => import::submit(cx).boxed(),
        "customers" => customers::search(cx).boxed(),
        "gift" => gift::reveal(cx).boxed(),
        "gift-change" => gift::change(cx).boxed(),
        "order-cancel" => order::cancel(cx).boxed(),
        "order-reissue" => order::reissue(cx).boxed(),
        _ => std::future::ready(Err(no_such("form"))).boxed(),
    }
}
