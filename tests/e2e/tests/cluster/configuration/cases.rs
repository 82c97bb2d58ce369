//! Examples of plans, of invalid files, and of what `apply` must leave alone.

use super::{Server, interruption};
use crate::manual::code_blocks;

const APPLY: &str = "apply shop.toml";
const PAYROLL: &str = r#"owner = "billing"

[[series]]
id = "payroll"
cron = "0 9 25 * *"
timeZone = "Asia/Seoul"
calendars = ["office"]
dayOff = "previous"
trigger.topic = "pay"
trigger.payloadText = "secret"

[[topics]]
name = "pay"
limits.retention = "30d"

[[calendars]]
id = "office"
days = []
"#;

fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part:?} is not in:\n{text}");
    }
}

#[tokio::test]
async fn the_guide_shows_the_plan_of_its_file() {
    let server = Server::start("").await;
    let blocks = code_blocks("docs/guides/configuration-in-git.md");
    let block = |part: &str| &blocks.iter().find(|block| block.text.contains(part)).unwrap().text;
    let file = block("[[series]]");
    let without_holiday: Vec<&str> = file.lines().filter(|line| !line.contains("2027-03-25")).collect();
    server.expect(0, "apply shop.toml -n shop", &without_holiday.join("\n")).await;
    let plan = server.expect(0, "apply shop.toml -n shop --dry-run", file).await;
    assert_eq!(plan.split_once('\n').unwrap().1, block("moves to").split_once('\n').unwrap().1);
}

#[tokio::test]
async fn a_plan_warns_of_a_run_that_starts_at_once_and_a_check_changes_nothing() {
    let server = Server::start("").await;
    assert!(!server.expect(0, APPLY, PAYROLL).await.contains("secret"));
    server.json("clock advance 23d12h").await;
    let holiday = PAYROLL.replace("days = []", "days = [2027-02-25]");
    let warning = "keep series payroll\n  warning: 2027-02-25T09:00 moves to 2027-02-24T09:00 (2027-02-25 is in office, \
                   runs on 2027-02-24); that time has passed, so the run starts at once\n0 to create";
    assert_has(&server.expect(5, "apply shop.toml --check", &holiday).await, &[warning, "differs from shop.toml"]);
    assert_has(&server.expect(0, "apply shop.toml --dry-run", &holiday).await, &[warning]);
    let plan = server.expect(0, "apply shop.toml --dry-run", &holiday.replace("0 9 25", "0 8 25")).await;
    assert_has(&plan, &["warning: 2027-02-25T09:00 moves to 2027-02-24T08:00 (", "the run starts at once"]);
    assert_has(&server.expect(0, "apply shop.toml --check", PAYROLL).await, &["no changes"]);
}

#[tokio::test]
async fn no_preview_lists_a_date_that_has_run_before_its_day_off_was_removed() {
    let server = Server::start("").await;
    server.expect(0, APPLY, &PAYROLL.replace("days = []", "days = [2027-02-25]")).await;
    server.json("clock advance 23d12h").await;
    assert!(!server.expect(0, APPLY, PAYROLL).await.contains("2027-02-25T09:00"));
    assert_eq!(server.json("series preview payroll").await["occurrences"][0]["localTime"], "2027-03-25T09:00");
}

#[tokio::test]
async fn an_invalid_file_changes_nothing_and_its_error_names_the_line() {
    let server = Server::start("").await;
    for (valid, invalid, error) in [
        ("0 9 25 * *", "0 25 9 * *", "shop.toml:5: series[0].cron: "),
        ("Asia/Seoul", "Seoul", "shop.toml:6: series[0].time_zone: "),
        ("[\"office\"]", "[\"ofice\"]", "shop.toml:7: series[0].calendars"),
        ("dayOff = \"previous\"", "", "shop.toml:3: series[0].day_off: expected a policy"),
        ("dayOff", "daysOff", "shop.toml:8: series[0].daysOff: no such field"),
        ("payloadText", "payload", "shop.toml:10: series[0].trigger.payload: expected payloadText"),
        ("payloadText", "payloadJson", "shop.toml:10: series[0].trigger.payloadJson: expected a table"),
        ("\"secret\"", "\"secret", "shop.toml:10: "),
        ("\"secret\"", "{ a = 'secret' }", "shop.toml:10: series[0].trigger.payloadText: expected text"),
        ("Text = \"secret", "Base64 = \"secret!", "shop.toml:10: series[0].trigger.payloadBase64: expected base64"),
        ("trigger.payloadText = \"secret\"", "keepPayload = true", "shop.toml:10: series[0].keepPayload: "),
        ("trigger.payloadText = \"secret\"", "status.state = 'paused'", "shop.toml:10: series[0].status: "),
        ("\"30d\"", "\"401d\"", "shop.toml:14: topics[0].limits.retention: "),
        ("\"30d\"", "inf", "shop.toml:14: topics[0].limits.retention: "),
        ("payloadText = \"secret\"", "payloadJson.a = [nan]", "shop.toml:10: series[0].trigger.payloadJson.a[0]: "),
        ("\"payroll\"", "nan", "shop.toml:4: series[0].id: expected a value that JSON has"),
        ("dayOff", "missed = 2\ndayOff", "shop.toml:8: series[0].missed: expected one of latest, none, all, got 2"),
        ("retention = \"30d\"", "history = 1", "shop.toml:14: topics[0].limits.history: expected one of "),
        ("dayOff", "paused = 'yes'\ndayOff", "shop.toml:8: series[0].paused: expected true or false"),
        ("0 9 25 * *", "0 9 30 2 *", "shop.toml:5: series[0].cron: expected a rule with a date"),
        (PAYROLL, "# nothing\n", "shop.toml: expected a configuration, but the file has no keys"),
        ("[[topics]]", "[topics]", "shop.toml:12: topics: expected a list"),
        ("[[topics]]", "[[topic]]", "shop.toml:12: topic: no such field"),
        ("days = []", "days = [\n2027-03-25,\n'25.03.2027']", "shop.toml:20: calendars[0].days[1].date: "),
        ("days = []", "[[calendars]]\nid = 'office'", "shop.toml:18: calendars[1]: expected \"office\" only once"),
        ("days = []", "[quotas]\nschedulesPerSecond = 1000001", "shop.toml:19: quotas.schedules_per_second: "),
        ("owner = \"billing\"", "", "shop.toml:1: owner: expected a name"),
        ("owner =", "namespace = 7\nowner =", "shop.toml:1: namespace: expected a name"),
    ] {
        let printed = server.expect(2, "apply shop.toml --prune", &PAYROLL.replace(valid, invalid)).await;
        assert_has(&printed, &[error]);
        assert!(!printed.contains("secret"), "{printed}");
    }
    let too_large = server.run(APPLY, "#".repeat((16 << 20) + 1)).await;
    assert_has(&too_large.error, &["shop.toml: expected at most 16 MiB"]);
    assert_eq!(server.expect(0, "namespace export", "").await, "namespace = \"default\"\n");

    let from_windows = format!("\u{feff}{}", PAYROLL.replace('\n', "\r\n").replace(" = ", "\u{a0}= "));
    server.expect(0, APPLY, &from_windows).await;
    server.expect(0, "apply shop.toml --check", PAYROLL).await;
}

#[tokio::test]
async fn pauses_exclusions_and_a_kept_payload_survive_changes() {
    let server = Server::start("").await;
    server.expect(0, APPLY, PAYROLL).await;
    for line in
        ["series exclude payroll 2027-03-25", "series pause payroll", "topic pause pay", "namespace pause default"]
    {
        server.json(line).await;
    }
    let export = server.expect(0, "namespace export", "").await;
    let changed = export.replace("0 9 25", "0 10 25").replace("30d", "31d") + "[quotas]\npendingMax = 50";
    let plan = server.expect(0, APPLY, &changed).await;
    assert_has(
        &plan,
        &["it stays paused", "09:00 moves to 2027-02-25T10:00, once the series is resumed", "+ pendingMax: 50"],
    );
    assert!(!plan.contains("2027-03-25"), "{plan}");

    let series = server.json("series get payroll").await;
    assert_eq!(series["cron"], "0 10 25 * *");
    assert_eq!(series["trigger"]["payloadText"], "secret");
    assert_eq!(series["status"]["state"], "SERIES_STATE_PAUSED");
    assert_eq!(series["status"]["excluded"][0], "2027-03-25");
    assert_eq!(server.json("topic get pay").await["paused"], true);
    let namespace = &server.json("namespace list").await["namespaces"][0];
    assert!(namespace["pendingMax"] == "50" && namespace["pause"].is_object(), "{namespace}");
}

#[tokio::test]
async fn only_adopt_takes_over_the_series_of_another_owner_or_of_spring() {
    let server = Server::start("").await;
    let file =
        |header: &str, id: &str| format!("{header}\nseries = [{{ id = '{id}', every = '1h', trigger.topic = 't' }}]");
    server.json("series put shop.report --every 1d --topic shop.report -l app=shop").await;
    server.json("series put manual --every 1d --topic t").await;
    server.expect(0, APPLY, &file("owner = 'hr'", "leave")).await;
    assert!(!server.run("namespace export", "").await.out.contains("shop.report"));

    assert_has(&server.expect(0, "apply shop.toml --prune", "owner = 'billing'").await, &["no changes"]);
    server.expect(0, APPLY, &file("owner = 'billing'", "manual")).await;
    server.expect(4, APPLY, &file("", "leave")).await;
    for (id, owner) in [("leave", "the owner \"hr\""), ("shop.report", "the Spring application \"shop\"")] {
        let file = file("owner = 'billing'", id);
        assert_has(
            &server.expect(4, APPLY, &file).await,
            &[&format!("shop.toml:2: series[0]: {id} belongs to {owner}")],
        );
        server.expect(0, "apply shop.toml --adopt", &file).await;
    }
    assert_has(&server.expect(0, "apply shop.toml --prune", "owner = 'billing'").await, &["3 to delete"]);
}

#[tokio::test]
async fn a_file_does_not_break_when_a_rule_has_run_out() {
    let server = Server::start("").await;
    let file = "[[series]]\nid = 'twice'\nrrule = 'FREQ=DAILY;COUNT=2'\ntimeZone = 'UTC'\nstart = 2027-02-02T09:00\n\
                trigger = { topic = 't', payloadText = 'a' }";
    server.expect(0, APPLY, file).await;
    let export = server.expect(0, "namespace export", "").await;
    assert_has(&export, &["keepPayload = true"]);
    for _ended_and_then_removed in 0..2 {
        server.json("clock advance 6d").await;
        server.expect(0, "apply shop.toml --check", file).await;
        server.expect(0, "apply shop.toml --check", &export).await;
    }
    assert_has(&server.expect(0, APPLY, file).await, &["skip series twice", "no changes"]);
}

#[tokio::test]
async fn a_rule_that_has_run_out_deletes_a_running_series_only_with_prune() {
    let server = Server::start("").await;
    let endless = "owner = 'shop'\n[[series]]\nid = 'daily'\nrrule = 'FREQ=DAILY'\ntimeZone = 'UTC'\n\
                   start = 2027-01-01T09:00\ntrigger.topic = 't'";
    server.expect(0, APPLY, endless).await;
    let ended = endless.replace("DAILY", "DAILY;UNTIL=20270130");
    assert_has(&server.expect(4, APPLY, &ended).await, &["has passed, but daily still runs", "--prune"]);
    server.expect(4, "apply shop.toml --check", &ended).await;
    server.expect(0, "series get daily", "").await;
    assert_has(&server.expect(0, "apply shop.toml --prune", &ended).await, &["delete series daily", "has passed"]);
    server.expect(3, "series get daily", "").await;
    server.expect(0, "apply shop.toml --check", &ended).await;
}

#[tokio::test]
async fn a_check_fails_while_the_owner_has_an_unlisted_series() {
    let server = Server::start("").await;
    server.json("series put manual --every 1d --topic t").await;
    server.expect(0, APPLY, PAYROLL).await;
    server.expect(0, "apply shop.toml --check", "owner = 'hr'").await;
    let report = ["unlisted series payroll", "the file lacks 1 series of its owner"];
    assert_has(&server.expect(0, APPLY, "owner = 'billing'").await, &report);
    assert_has(&server.expect(5, "apply shop.toml --check", "owner = 'billing'").await, &report);
    server.expect(0, "apply shop.toml --prune", "owner = 'billing'").await;
    server.expect(0, "apply shop.toml --check", "owner = 'billing'").await;
}

#[tokio::test]
async fn a_rename_is_rejected_if_it_would_repeat_a_run_or_lose_a_pause_or_an_exclusion() {
    let server = Server::start("").await;
    server.expect(0, APPLY, PAYROLL).await;
    let prune = "apply shop.toml --prune";
    let renamed = PAYROLL.replace("payroll", "salary");
    let subject = "shop.toml:3: series[0]: salary has the topic and payload of payroll";
    assert_has(&server.expect(4, APPLY, &renamed).await, &[subject, "would run both"]);
    let moved = renamed.replace("0 9 25", "0 14 25");
    assert_has(&server.expect(4, prune, &moved).await, &["with a new rule"]);
    server.expect(0, "apply shop.toml --prune --dry-run", &moved.replace("secret", "other work")).await;

    server.json("series exclude payroll 2027-03-25").await;
    assert_has(&server.expect(4, prune, &renamed).await, &["would run its excluded dates"]);
    server.json("series exclude payroll 2027-03-25 --undo").await;
    server.json("series pause payroll").await;
    let paused = renamed.replace("dayOff", "paused = true\ndayOff");
    assert_has(&server.expect(4, prune, &paused).await, &["during its pause"]);
    server.expect(3, "series get salary", "").await;

    server.json("series resume payroll").await;
    assert_has(&server.expect(0, prune, &renamed).await, &["1 to create, 0 to change, 1 to delete"]);
}

#[tokio::test]
async fn a_rename_waits_for_the_backlog_of_a_frequent_series() {
    let server = Server::start("").await;
    let file = |id: &str| {
        format!(
            "owner = 'shop'\n[[series]]\nid = '{id}'\ncron = '*/10 * * * *'\ntimeZone = 'UTC'\nmissed = 'all'\n\
             trigger.topic = 'sync'\n"
        )
    };
    server.expect(0, APPLY, &file("old")).await;
    server.json("clock advance 1h").await;
    assert_has(&server.expect(4, "apply shop.toml --prune", &file("new")).await, &["it is behind"]);
}

#[tokio::test]
async fn a_rename_waits_while_an_edit_keeps_or_leaves_out_a_run() {
    // The run of 25 February stays in the first case, and has passed in the second.
    for (wait, rule) in [("14d", "0 9 10"), ("24d12h", "0 9 26")] {
        let server = Server::start("").await;
        server.expect(0, APPLY, PAYROLL).await;
        server.json(&format!("clock advance {wait}")).await;
        let edited = PAYROLL.replace("0 9 25", rule);
        server.expect(0, APPLY, &edited).await;
        let renamed = edited.replace("payroll", "salary");
        assert_has(&server.expect(4, "apply shop.toml --prune", &renamed).await, &["would repeat or lose a run"]);
        server.json("clock advance 12d").await;
        server.expect(0, "apply shop.toml --prune", &renamed).await;
    }
}

#[tokio::test]
async fn a_rename_is_rejected_if_the_old_series_has_no_owner() {
    let server = Server::start("").await;
    let without_owner = PAYROLL.replace("owner = \"billing\"", "");
    server.expect(0, APPLY, &without_owner).await;
    let conflict = "salary has the topic, payload and rule of payroll, which has no owner";
    for file in [without_owner.as_str(), PAYROLL] {
        for line in [APPLY, "apply shop.toml --check"] {
            assert_has(&server.expect(4, line, &file.replace("payroll", "salary")).await, &[conflict]);
        }
    }
    server.expect(0, APPLY, &without_owner.replace("payroll", "bonus").replace("0 9 25", "0 9 10")).await;
}

#[tokio::test]
async fn a_plan_names_the_dates_that_an_edit_moves_keeps_or_leaves_out() {
    let server = Server::start("").await;
    server.expect(0, APPLY, PAYROLL).await;
    let plan = async |rule| server.expect(0, "apply shop.toml --dry-run", &PAYROLL.replace("0 9 25", rule)).await;
    let march = "\n  2027-03-25T09:00 moves to 2027-03-10T09:00\n";
    server.json("clock advance 14d").await;
    assert_has(&plan("0 9 10").await, &[march, "warning: 2027-02-25T09:00 of the previous rule stays once"]);
    server.json("clock advance 10d12h").await;
    assert_has(&plan("0 9 26").await, &["warning: 2027-02-26T09:00 does not run, because the series has already"]);
    for rule in ["0 9 10", "0 9 26"] {
        let plan = plan(rule).await;
        assert!(!plan.contains("no longer runs") && !plan.contains("will run"), "{plan}");
    }
}

#[tokio::test]
async fn an_exported_series_gets_the_default_weekend_of_a_new_policy_for_days_off() {
    let server = Server::start("").await;
    server.expect(0, APPLY, &PAYROLL.replace("previous", "skip")).await;
    let export = server.expect(0, "namespace export", "").await;
    server.expect(0, APPLY, &export.replace("\"skip\"", "\"previous\"")).await;
    assert_eq!(server.json("series get payroll").await["weekend"], "SAT,SUN");
}

#[tokio::test]
async fn an_exported_pause_counts_only_when_the_series_is_created() {
    let server = Server::start("").await;
    server.expect(0, APPLY, PAYROLL).await;
    server.json("series pause payroll").await;
    let export = server.expect(0, "namespace export --with-payloads", "").await;
    let state = async || server.json("series get payroll").await["status"]["state"].clone();
    server.json("series delete payroll").await;
    assert_has(&server.expect(0, APPLY, &export).await, &["+ paused: true", "will run, once the series is resumed"]);
    assert_eq!(state().await, "SERIES_STATE_PAUSED");

    server.json("series resume payroll").await;
    assert_has(&server.expect(0, APPLY, &export.replace("0 9 25", "0 10 25")).await, &["it is not paused"]);
    assert_eq!(state().await, "SERIES_STATE_ACTIVE");
}

#[tokio::test]
async fn an_omitted_retry_policy_stays_and_other_omitted_limits_are_reset() {
    let server = Server::start("").await;
    server.json("topic update pay --max-attempts 9 --rate 5").await;
    assert_has(&server.expect(0, APPLY, PAYROLL).await, &["~ limits.ratePerSecond: 5 -> 0"]);
    assert_eq!(server.json("topic get pay").await["limits"]["retry"]["maxAttempts"], 9);
    assert_has(&server.expect(0, "namespace export", "").await, &["maxAttempts = 9"]);
    server.json("topic update pay --default-retry").await;
    assert_eq!(server.json("topic get pay").await["limits"]["retry"]["maxAttempts"], 36);
    assert!(!server.expect(0, "namespace export", "").await.contains("retry"));
}

#[tokio::test]
async fn a_removed_retry_line_restores_the_default() {
    const TOPIC: &str = "[[topics]]\nname = 'mail'\n";
    let server = Server::start("").await;
    let retry = async || server.json("topic get mail").await["limits"]["retry"].clone();
    let one_line = format!("{TOPIC}limits.retry.maxAttempts = 1\n");
    server.expect(0, APPLY, &format!("{one_line}limits.retry.maxBackoff = '5s'")).await;
    assert_has(&server.expect(0, APPLY, &one_line).await, &[r#"~ limits.retry.maxBackoff: "5s" -> "1h""#]);
    assert_has(&server.expect(5, "apply shop.toml --check", TOPIC).await, &["~ limits.retry.maxAttempts: 1 -> 36"]);
    server.expect(0, APPLY, TOPIC).await;
    assert_eq!(retry().await["maxAttempts"], 36);

    // A file takes over a policy that was set by hand, although no value changes.
    server.json("topic update mail --max-attempts 1").await;
    server.expect(0, "apply shop.toml --check", &one_line).await;
    assert_eq!(server.json("topic get mail").await["retrySource"], "");
    assert_has(
        &server.expect(0, APPLY, &one_line).await,
        &["keep topic mail", "+ source of limits.retry", "no changes"],
    );
    server.expect(0, APPLY, TOPIC).await;
    assert_eq!(retry().await["maxAttempts"], 36);
}

#[tokio::test]
async fn a_default_deadline_is_set_exported_and_removed() {
    let server = Server::start("").await;
    server.json("topic update pay --skip-when-later-than 3m").await;
    assert_has(&server.expect(0, "topic get pay", "").await, &["SKIP WHEN LATER"]);
    assert_has(&server.expect(0, "namespace export", "").await, &[r#"limits.skipWhenLaterThan = "3m""#]);
    assert_has(&server.expect(0, APPLY, PAYROLL).await, &[r#"~ limits.skipWhenLaterThan: "3m" -> "0s""#]);
    assert!(server.json("topic get pay").await["limits"]["skipWhenLaterThan"].is_null());

    let built_in = "[[topics]]\nname = 'gift.send'\nlimits.skipWhenLaterThan = '1h'";
    for line in [APPLY, "topic update gift.send --skip-when-later-than 1h"] {
        assert_has(&server.expect(2, line, built_in).await, &["gift.send is built in"]);
    }
    server.expect(2, "topic update pay --skip-when-later-than 31d", "").await;
}

#[tokio::test]
async fn a_plan_that_lifts_a_quota_says_how_to_keep_it() {
    let server = Server::start("").await;
    server.json("namespace update default --schedules-per-second 100").await;
    let plan = server.expect(0, "apply shop.toml --dry-run", "[quotas]\npendingMax = 5000").await;
    assert_has(&plan, &["- schedulesPerSecond: 100", "to keep the stored quotas, put them into the file"]);
}

#[tokio::test]
async fn an_export_applies_only_to_its_own_namespace() {
    let server = Server::start("").await;
    server.expect(0, "apply shop.toml -n shop", PAYROLL).await;
    let export = server.expect(0, "namespace export shop --with-payloads", "").await;
    for line in ["apply shop.toml", "apply shop.toml -n other"] {
        let printed = server.expect(2, line, &export).await;
        assert_has(&printed, &["shop.toml:1: namespace: the file is for \"shop\"", "or use --namespace \"shop\""]);
    }
    assert_eq!(server.expect(0, "namespace export", "").await, "namespace = \"default\"\n");
    server.expect(0, "apply shop.toml -n shop --check", &export).await;
}

#[tokio::test]
async fn a_calendar_starts_no_run_of_a_rule_that_the_same_file_replaces_or_prunes() {
    let server = Server::start("").await;
    let second_series = &PAYROLL[PAYROLL.find("[[series]]").unwrap()..PAYROLL.find("[[topics]]").unwrap()];
    server.expect(0, APPLY, &format!("{PAYROLL}{}", second_series.replace("payroll", "bonus"))).await;
    server.json("clock advance 23d12h").await;
    let changed = PAYROLL.replace("days = []", "days = [2027-02-25]").replace("previous", "next");
    // Time passes after each call, as it does on a real clock.
    let mut calls = 1;
    let apply = |address: &str| server.command(address, "apply shop.toml --prune", &changed);
    while interruption::kill_after(calls, &server.address, apply).await {
        server.json("clock advance 1s").await;
        calls += 1;
    }
    server.json("clock advance 3d").await;
    let triggers = server.json("trigger list --topic pay").await;
    let due_times: Vec<_> = triggers["triggers"].as_array().unwrap().iter().map(|run| &run["due"]).collect();
    assert_eq!(due_times, ["2027-02-26T00:00:00Z"]);
}

#[tokio::test]
async fn a_series_that_another_owner_takes_after_the_plan_is_not_replaced_or_pruned() {
    let server = Server::start("").await;
    let file = |owner: &str, count: usize| {
        let series = (0..count).map(|number| format!("{{ id = 's{number}', every = '1d', trigger.topic = 't' }}"));
        format!("owner = '{owner}'\nseries = [{}]", series.collect::<Vec<_>>().join(", "))
    };
    let other_file = file("hr", 1);
    let holiday = "calendars = [{ id = 'office', days = [2027-03-25] }]";
    for (own_count_before, own_count) in [(0, 1), (1, 0)] {
        server.expect(0, "apply shop.toml --adopt", &file("billing", own_count_before)).await;
        server.expect(0, APPLY, "calendars = [{ id = 'office' }]").await;
        let own_file = format!("{}\n{holiday}", file("billing", own_count));
        let apply = |address: &str| server.command(address, "apply shop.toml --prune", &own_file);
        let take_over = async || drop(server.expect(0, "apply shop.toml --adopt", &other_file).await);
        assert_eq!(interruption::after_plan(&server.address, apply, take_over).await, Some(4));
        server.expect(0, "apply shop.toml --check", &format!("{other_file}\n{holiday}")).await;
    }
}

#[tokio::test]
async fn a_plan_shows_distant_days_of_a_frequent_series_zones_and_moved_exclusions() {
    let server = Server::start("").await;
    let frequent = PAYROLL.replace("0 9 25 * *", "*/5 * * * *").replace("previous", "skip");
    server.expect(0, APPLY, &frequent).await;
    let plan = server.expect(0, APPLY, &frequent.replace("days = []", "days = [2027-09-01]")).await;
    assert_has(
        &plan,
        &["keep series payroll\n  2027-09-01T00:00 no longer runs (later runs of that day", ")\n0 to create"],
    );

    server.expect(0, APPLY, PAYROLL).await;
    server.json("series exclude payroll 2027-03-25T09:00").await;
    let plan = server.expect(0, "apply shop.toml --dry-run", &PAYROLL.replace("0 9 25", "0 10 25")).await;
    assert_has(&plan, &["warning: the exclusion of 2027-03-25T09:00 moves to 2027-03-25T10:00"]);
    let plan = server.expect(0, "apply shop.toml --dry-run", &PAYROLL.replace("Asia/Seoul", "Europe/Rome")).await;
    assert_has(&plan, &["2027-02-25T09:00 Asia/Seoul moves to 2027-02-25T09:00 Europe/Rome"]);
    assert!(!plan.contains("warning"), "{plan}");
}

#[tokio::test]
async fn the_payloads_of_a_newly_sealed_namespace_are_encrypted_once() {
    let keys = tempfile::tempdir().unwrap();
    std::fs::rename(rig::write_key(keys.path()).unwrap(), keys.path().join("default.key")).unwrap();
    let server = Server::start(&format!("--set payload.key_directory={}", keys.path().display())).await;
    server.expect(0, APPLY, PAYROLL).await;
    server.json("namespace update default --sealed").await;
    let export = server.expect(0, "namespace export", "").await;
    assert_has(&server.expect(0, "apply shop.toml --prune", &export).await, &["~ encryption of trigger.payload"]);
    server.expect(0, "apply shop.toml --check", PAYROLL).await;
    assert_has(&server.expect(0, APPLY, &PAYROLL.replace("secret", "other")).await, &["~ trigger.payload\n"]);
}
