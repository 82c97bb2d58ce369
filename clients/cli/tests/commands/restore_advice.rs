//! The runbook for a restore has advice for every call that moves money.

use std::collections::{BTreeMap, BTreeSet};

const RUNBOOK: &str = include_str!("../../../../docs/runbooks/Restore.md");

/// The packages of the scheduler. Every other package of the API is a business.
const NO_BUSINESS: [&str; 3] = ["bosingak.v1", "bosingak.admin.v1", "bosingak.series.v1"];

/// The calls that are no HTTP GET, and that neither move money nor change who can spend it.
#[rustfmt::skip]
const MOVE_NO_MONEY: &[&str] = &[
    // Reads.
    "FindGifts", "OpenGift", "WatchGift", "GetLink", "QuoteCancel", "WatchOrder", "WatchPlace", "GetVoucher",
    "ListVoucherUses", "CheckSession", "CheckSessions",
    // Sending is repeated by executors.
    "BeginSend", "BatchBeginSend", "ReportMail", "ReportProviderError", "RetryNotification",
    // Settings.
    "PutSale", "OpenSale", "CloseSale", "PutProduct", "PutShop", "AddTerminal", "RevokeTerminal", "UnlockTerminal",
    "SetGiftRetention",
    // People.
    "JoinLine", "EnterLine", "LeaveLine", "SignUp", "LogIn", "LogOut", "SetPassword", "BlockUser", "EraseUser",
    "EraseGifts", "EraseGiftData", "EraseGiftDataStep",
];

/// Returns each call in the runbook's tables of lost calls, with its advice.
fn advised() -> BTreeMap<&'static str, &'static str> {
    let lines = RUNBOOK.lines().map(str::trim);
    let tables = RUNBOOK.lines().enumerate().filter(|(_, line)| line.trim() == "| lost call | what to do |");
    let rows = tables.flat_map(|(at, _)| lines.clone().skip(at + 2).take_while(|line| line.starts_with('|')));
    let cells = rows.map(|row| row.trim_matches('|').split_once('|').expect("two cells"));
    cells
        .flat_map(|(calls, advice)| calls.split('`').skip(1).step_by(2).map(move |call| (call, advice.trim())))
        .collect()
}

#[test]
fn every_call_of_a_business_moves_no_money_or_has_advice() {
    let is_get = |name: &str| proto::calls::CALLS.iter().any(|call| call.name == name && call.verb == "GET");
    let services = protojson::DESCRIPTOR_POOL.services().filter(|service| {
        service.package_name().starts_with("bosingak.") && !NO_BUSINESS.contains(&service.package_name())
    });
    let methods = services.flat_map(|service| service.methods().collect::<Vec<_>>());
    let calls: BTreeSet<String> = methods.map(|call| call.name().to_owned()).filter(|name| !is_get(name)).collect();
    let advised = advised();
    for call in &calls {
        let has_advice = advised.get(call.as_str()).is_some_and(|advice| !advice.is_empty());
        assert!(
            has_advice != MOVE_NO_MONEY.contains(&call.as_str()),
            "{call}: expected either a row in docs/runbooks/Restore.md, or an entry in MOVE_NO_MONEY"
        );
    }
    for call in advised.keys().chain(MOVE_NO_MONEY) {
        assert!(calls.contains(*call), "{call} is no call of a business, or is a GET");
    }
}
