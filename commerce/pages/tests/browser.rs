//! The pages in a real browser: `tests/browser/gift-page.mjs` drives Chromium over loopback.

mod support;
mod tools;

use tools::Tools;

#[test]
#[ignore = "needs a browser: ./dev test --slow"]
fn every_page_works_on_a_phone_in_a_browser() {
    let tools = Tools::find();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let house = support::House::new();
    let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
    let address = listener.local_addr().unwrap();
    runtime.spawn(axum::serve(listener, house.clone().router()).into_future());

    let arguments = [format!("http://{address}"), support::DIGITS.into(), support::LETTERS.into()];
    tools.run("gift-page.mjs", &arguments);
    // Only the POSTs changed anything, and no GET did.
    assert_eq!(house.changes(), ["accepted to-pass-on", "transferred to-pass-on to 이하늘 🌤 <b>"]);
}
