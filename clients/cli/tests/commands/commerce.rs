//! Commands about gifts, sales and money.

use serde_json::Value;

use crate::{bosingak, error, fake, run, text, utf16};

#[test]
fn an_erasure_of_gifts_goes_through_all_pages() {
    let output = run(&["gift", "erase", "--sender", "kim", "--yes"]);
    assert_eq!(text(&output.stdout), "gifts erased: 4; gifts that will be erased when they end: 2\n");
}

#[test]
fn an_operator_cannot_move_money_without_an_id() {
    for command in ["order refund noon order-1", "wallet debit kim", "wallet payout kim"] {
        for id in ["", "--id="] {
            let line = format!("{command} --amount 1 --reason r --operator lee --yes {id}");
            let output = run(&line.split_whitespace().collect::<Vec<_>>());
            assert!(output.status.code() == Some(2) && error(&output).contains("--id"), "{line}: {output:?}");
        }
    }
}

#[test]
fn a_payment_without_a_result_is_not_reported_as_a_plain_success() {
    let output = run(&["order", "pay", "noon", "order-1", "--payment-key", "slow", "--amount", "4500"]);
    assert!(text(&output.stderr).starts_with("warning: the payment has no result yet"), "{output:?}");
}

#[test]
fn resolving_a_payment_too_early_names_the_time_to_wait() {
    let output = run(&["payment", "resolve", "early", "--not-captured", "--operator", "lee", "--yes"]);
    assert!(text(&output.stderr).contains("ten minutes after it began"), "{output:?}");
}

/// Fails if a script would continue after a declined payment, or after a ledger that does not add up.
#[test]
fn payment_problems_have_a_failing_exit_code() {
    let declined =
        "gift reserve declined --product coffee --sender kim --to-phone 010-1 --at 2027-02-14 --payment-key k";
    let output = run(&declined.split(' ').collect::<Vec<_>>());
    assert_eq!(output.status.code(), Some(4), "{}", text(&output.stderr));
    assert!(text(&output.stdout).contains("REJECT_CARD_PAYMENT"));
    let output = run(&["payment", "reconcile", "--as-of", "2027-02-13T15:00:00Z"]);
    assert_eq!(output.status.code(), Some(5), "{}", text(&output.stderr));
    assert!(text(&output.stdout).contains("does not add up: 100 won"), "{}", text(&output.stdout));
    let passed_on = run(&["gift", "open", "old"]);
    assert!(text(&passed_on.stdout).contains("passed on"), "{}", text(&passed_on.stdout));
}

/// Fails if an operator's decision reaches the server changed, or is reported incorrectly.
#[test]
fn payment_decisions_are_reported_correctly() {
    let by = ["--operator", "lee", "--yes"];
    for (args, expected) in [
        (&["resolve", "gift-1", "--captured", "key"][..], "the payment of gift-1 is DONE\n"),
        (&["resolve", "gift-1", "--captured", "key", "--captured-won", "1"], "is FAIL, its refund is REQUESTED\n"),
        (&["resolve", "gift-1", "--not-captured"], "the payment of gift-1 is FAIL\n"),
        (&["resolve-refund", "gift-1", "--note", "transferred"], "is DONE, its refund is DONE\n"),
    ] {
        let output = run(&[&["payment"], args, &by].concat());
        assert!(text(&output.stdout).ends_with(expected), "{args:?}: {}{}", text(&output.stdout), text(&output.stderr));
    }
    let output = run(&["payment", "retry-refund", "gift-1", "--operator", "lee"]);
    assert!(text(&output.stdout).ends_with("its refund is REQUESTED\n"), "{}", text(&output.stdout));
}

/// Fails if an update overwrites a change that another caller made after the sale was read.
#[test]
fn a_sale_update_starts_again_after_a_conflict() {
    let output = run(&["sale", "update", "contested", "--item", "tea", "--stock", "5", "-o", "json"]);
    let sale: Value = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{}", text(&output.stderr)));
    assert_eq!((sale["title"].as_str(), sale["items"][1]["stock"].as_u64()), (Some("theirs"), Some(5)));
}

/// Fails if a terminal's secret is printed together with other text, or is not read from its file or variable.
#[test]
fn a_terminal_authenticates_with_its_printed_secret() {
    let added = run(&["shop", "add-terminal", "jongno", "till-1"]);
    assert_eq!(text(&added.stdout), format!("{}\n", fake::shops::SECRET));
    assert!(text(&added.stderr).contains("not shown again"), "{}", text(&added.stderr));
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(file.path(), utf16(text(&added.stdout))).expect("written");
    let redeem = ["gift", "redeem", "digits", "--shop", "jongno", "--terminal", "till-1"];
    let path = file.path().to_str().expect("text");
    let by_file = run(&[&redeem[..], &["--terminal-secret-file", path]].concat());
    let by_variable = bosingak(&redeem).env("BOSINGAK_TERMINAL_SECRET", text(&added.stdout)).output();
    let wrong = bosingak(&redeem).env("BOSINGAK_TERMINAL_SECRET", "guessed").output();
    for (output, code) in [(by_file, 0), (by_variable.expect("it starts"), 0), (wrong.expect("it starts"), 7)] {
        assert_eq!(output.status.code(), Some(code), "{}{}", text(&output.stdout), text(&output.stderr));
    }
}

#[test]
fn a_product_is_read_as_it_is_typed() {
    let put = |option, value| {
        run(&["product", "put", "tea", "--name=차", "--brand=별", "--price=4,500원", "-ojson", option, value])
    };
    for (typed, days) in [("3, 1", vec![3, 1]), ("", vec![proto::NONE])] {
        let sent: Value = serde_json::from_slice(&put("--remind-days", typed).stdout).expect("it is JSON");
        assert_eq!((&sent["priceWon"], &sent["remindDays"]), (&"4500".into(), &days.into()));
    }
    // 0 leaves the default to the server.
    let sent: Value = serde_json::from_slice(&put("--valid-days", "0").stdout).expect("it is JSON");
    assert_eq!(sent["validDays"], 0);
}

/// Fails if the CLI invents an id, with which a second run would move the money again.
#[test]
fn a_command_that_could_move_money_twice_needs_an_id() {
    for (line, option) in [
        ("wallet charge kim --amount 30000", "--id"),
        ("voucher use --amount 3000", "--id"),
        ("order cancel noon order-1 --units 1", "--request-id"),
    ] {
        for line in [line.to_owned(), format!("{line} {option}=")] {
            let output = crate::run(&line.split(' ').collect::<Vec<_>>());
            let names_option = crate::text(&output.stderr).contains(option);
            assert!(output.status.code() == Some(2) && names_option, "{line}: {output:?}");
        }
    }
}
