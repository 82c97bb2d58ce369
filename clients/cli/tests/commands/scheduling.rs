//! Commands about triggers, topics and executors.

use std::io::BufRead;
use std::process::{Command, Stdio};

use serde_json::Value;

use crate::{bosingak, fed, run, text, utf16};

#[test]
fn control_over_fired_work_is_reported() {
    for (command, expected) in [
        ("trigger abort x", "x is aborted: its work was never delivered"),
        ("trigger abort running", "running is aborted: its work may have run"),
        ("trigger abort later", "later is cancelled"),
        ("trigger list --state aborted --limit 1", "ABORTED"),
        ("trigger debounce x --topic t --quiet 1s", "the previous round has ended: round-1"),
        ("series get nightly", "3 in a row"),
        ("series delete nightly --abort-pending", "nightly is deleted, 1 trigger aborted"),
        ("topic update t --max-run-time 90s", "MAX RUN TIME     1m 30s"),
        ("executor list", "polls"),
        // The response of the page with the other trigger was lost.
        ("bulk cancel --topic gift --yes", "2 cancelled, 0 had changed or ended"),
        ("bulk requeue --topic gift --token t", "2 requeued (1 of them by earlier calls)"),
    ] {
        let output = run(&command.split(' ').collect::<Vec<_>>());
        assert!(text(&output.stdout).contains(expected), "{command}: {output:?}");
    }
}

#[test]
fn scheduling_a_cancelled_id_warns_and_a_restart_does_not() {
    let schedule = ["trigger", "schedule", "--topic", "t", "--id", "cancelled", "--in", "5m"];
    let output = run(&schedule);
    assert!(output.status.success() && text(&output.stdout).starts_with("cancelled is CANCELLED"), "{output:?}");
    let stderr = text(&output.stderr);
    assert!(stderr.starts_with("warning: nothing was scheduled") && stderr.contains("--if-exists restart"), "{stderr}");
    let output = run(&[&schedule[..], &["-o", "json"]].concat());
    assert!(text(&output.stderr).starts_with(r#"{"warning":"nothing was scheduled"#), "{output:?}");
    let output = run(&[&schedule[..], &["--if-exists", "restart"]].concat());
    assert!(text(&output.stdout).ends_with("(restarted)\n") && output.stderr.is_empty(), "{output:?}");
}

#[test]
fn operations_are_read_as_lines_as_a_list_and_as_a_body() {
    let cancel = r#"{"cancel": {"id": "a-{t}"}}"#;
    let schedule =
        r#"{"schedule": {"id": "b-{t}", "topic": "t", "at": "2027-02-14T00:00 Asia/Seoul", "ifExists": "replace"}}"#;
    for file in [
        utf16(&format!("{cancel}\n\n{schedule}\n")),
        format!("[{cancel},\n{schedule}]").into_bytes(),
        format!(r#"{{"requestId": "r-1", "operations": [{cancel}, {schedule}]}}"#).into_bytes(),
    ] {
        let output = fed(&["trigger", "transact", "-"], file);
        let printed = text(&output.stdout);
        assert!(printed.starts_with("a-{t} is cancelled\nb-{t} is due"), "{printed}{}", text(&output.stderr));
        assert!(printed.ends_with("(replaced)\n"), "{printed}");
    }
    for (file, printed) in [
        (format!("{cancel}\n{{\"cancle\": {{}}}}"), "operation 1: cancle"),
        (r#"{"reschedule": {"id": "a", "in": 5}}"#.to_owned(), "operation 0: in: 5 is not text"),
        (format!("{cancel}\n{{"), "line 2"),
    ] {
        let output = fed(&["trigger", "transact", "-"], file);
        assert_eq!(output.status.code(), Some(2));
        assert!(text(&output.stderr).contains(printed), "{}", text(&output.stderr));
    }
}

/// Fails if an executor that cannot connect logs nothing, or exits with success.
#[test]
fn an_executor_that_never_connected_reports_it() {
    let args = ["executor", "run", "--topic", "t", "--print", "--address", "http://127.0.0.1:1"];
    let mut child = bosingak(&args).stderr(Stdio::piped()).spawn().expect("it starts");
    let mut printed = std::io::BufReader::new(child.stderr.take().expect("a pipe")).lines().map_while(Result::ok);
    printed.find(|line| line.contains("no work: no connection to http://127.0.0.1:1")).expect("it says why");
    let stopped = Command::new("sh").args(["-c", &format!("kill {}", child.id())]).status().expect("it runs");
    assert!(stopped.success());
    assert!(printed.any(|line| line.contains("try: is a server there?")));
    assert_eq!(child.wait().expect("it ends").code(), Some(6));
}

#[test]
fn local_times_reach_the_server_unchanged() {
    let args =
        ["trigger", "schedule", "--topic", "t", "--at", "2027-02-14T00:00 Asia/Seoul", "--local-policy", "reject"];
    let output = bosingak(&args).args(["-o", "json"]).output().expect("it starts");
    let answer: Value = serde_json::from_slice(&output.stdout).expect("it is JSON");
    assert_eq!(answer["localTime"]["dateTime"], "2027-02-14T00:00");
    assert_eq!(answer["localTime"]["timeZone"], "Asia/Seoul");
    assert_eq!(answer["localTime"]["policy"], "LOCAL_TIME_POLICY_REJECT");
    assert_eq!(answer["namespace"], "default");
    assert_eq!(answer["id"].as_str().map(str::len), Some(36));
}

#[test]
fn batches_come_from_standard_input_and_fail_in_part() {
    let lines = r#"
        {"topic":"t","id":"a","in":"5m","payloadText":"hi"}
        {"topic":"t","id":"wrong","in":"5m"}
    "#;
    let output = fed(&["trigger", "schedule", "--batch", "-", "-o", "jsonl"], lines);
    assert_eq!(output.status.code(), Some(5), "{}", text(&output.stderr));
    let results: Vec<Value> =
        text(&output.stdout).lines().map(|line| serde_json::from_str(line).expect("it is JSON")).collect();
    assert_eq!(results[0]["ok"]["id"], "a");
    assert_eq!(results[1]["error"]["fields"][0]["field"], "id");

    let typo = fed(&["trigger", "schedule", "--batch", "-"], "{\"topic\":\"t\",\"in\":\"5m\"}\n{\"topik\":1}");
    assert_eq!(typo.status.code(), Some(2));
    assert!(text(&typo.stderr).contains("line 2: "), "{}", text(&typo.stderr));
    assert!(typo.stdout.is_empty(), "nothing was sent");

    let cancelled = fed(&["trigger", "cancel", "-", "-o", "json"], utf16("a\n\nb\n"));
    let results: Value = serde_json::from_slice(&cancelled.stdout).expect("it is JSON");
    assert_eq!(results["results"].as_array().map(Vec::len), Some(2));
}

#[test]
fn a_batch_is_read_as_it_was_saved() {
    let line = "{\"topic\":\"t\", \"id\":\"a\", \"at\":null, \"in\":\"5m\"}\n";
    let cp949 = b"{\"topic\":\"t\",\"id\":\"a\",\"in\":\"5m\",\"payloadText\":\"\xb0\xa1\"}\r".to_vec();
    for saved in [utf16(line), format!("\u{feff}{line}\u{200b}\n").into(), line.replace(' ', "\u{a0}").into(), cp949] {
        let output = fed(&["trigger", "schedule", "--batch", "-"], saved);
        assert!(text(&output.stdout).starts_with("a is due"), "{}", text(&output.stderr));
    }
}

#[test]
fn a_receiver_on_this_machine_is_called_without_the_proxy() {
    // The listener is both proxy and receiver. A request to a proxy would contain the whole URL.
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("http://{}/", listener.local_addr().expect("bound"));
    let mut command = bosingak(&["executor", "run", "--topic", "t", "--http", &url]);
    let mut child =
        command.env("HTTP_PROXY", &url).env_remove("NO_PROXY").env_remove("no_proxy").spawn().expect("it starts");
    let first = std::io::BufReader::new(listener.accept().expect("a call").0).lines().next();
    child.kill().and_then(|()| child.wait()).expect("it ends");
    assert_eq!(first.expect("a line").expect("text"), "POST / HTTP/1.1");
}

#[test]
fn lists_stop_at_their_limit_and_print_a_page_token() {
    let output = run(&["trigger", "list", "--limit", "2", "-o", "json"]);
    let page: Value = serde_json::from_slice(&output.stdout).expect("it is JSON");
    assert_eq!(page["triggers"].as_array().map(Vec::len), Some(2));
    assert_eq!(page["nextPageToken"], "2");
    let output = run(&["trigger", "list", "--limit", "0", "--page-token", "2", "-q"]);
    assert_eq!(text(&output.stdout), "선물-2\n선물-3\n선물-4\n");
    let output = run(&["trigger", "list", "--limit", "4"]);
    assert!(text(&output.stderr).contains("--page-token 4"), "{}", text(&output.stderr));
    let output = run(&["trigger", "list", "--limit", "4", "-o", "jsonl"]);
    assert_eq!(text(&output.stdout).lines().count(), 4);
    assert!(text(&output.stderr).contains("--page-token 4"), "{}", text(&output.stderr));
}

#[test]
fn only_a_table_has_a_default_limit() {
    for (format, count) in
        [("--output=table", 1_000), ("--output=json", 1_200), ("--output=jsonl", 1_200), ("-q", 1_200)]
    {
        let output = run(&["trigger", "list", "--topic", "long", format]);
        assert_eq!(text(&output.stdout).matches("선물-").count(), count, "{format}");
        assert_eq!(text(&output.stderr).contains("there may be more"), count < 1_200, "{format}");
    }
}

#[test]
fn columns_line_up_under_wide_letters() {
    let output = run(&["trigger", "list", "--limit", "1"]);
    let stdout = text(&output.stdout);
    let lines: Vec<&str> = stdout.lines().collect();
    assert!(lines[0].starts_with("ID      TOPIC  STATE"), "{stdout}");
    assert!(lines[1].starts_with("선물-0  gift   SCHEDULED"), "{stdout}");
}

#[test]
fn a_forecast_is_a_chart() {
    let output = run(&["forecast"]);
    let stdout = text(&output.stdout);
    let bars: Vec<usize> = stdout.lines().map(|line| line.matches('█').count()).collect();
    assert_eq!(&bars[..3], [40, 20, 0], "{stdout}");
    assert!(stdout.contains("later: 12"), "{stdout}");
}

#[test]
fn deliveries_can_be_printed() {
    let args = ["executor", "run", "--topic", "gift", "--print", "--count", "1", "-o", "jsonl"];
    let output = run(&args);
    assert_eq!(output.status.code(), Some(0), "{}", text(&output.stderr));
    let delivery: Value = serde_json::from_slice(&output.stdout).expect("it is JSON");
    assert_eq!(delivery["id"], "delivered");
    assert_eq!(delivery["payloadText"], "종");
}

#[test]
fn a_topic_shows_the_handlers_that_it_needs() {
    for (topic, row, number) in
        [("busy", Some("12"), Some(12)), ("new", Some("unknown"), None), ("gift.send", None, None)]
    {
        let output = run(&["topic", "get", topic]);
        assert_eq!(text(&output.stdout).lines().find_map(|line| line.strip_prefix("HANDLERS NEEDED  ")), row);
        let shown: Value = serde_json::from_slice(&run(&["topic", "get", topic, "-o", "json"]).stdout).expect("JSON");
        assert_eq!((shown["name"].as_str(), shown["handlersNeeded"].as_u64()), (Some(topic), number));
    }
}

#[test]
fn partial_counts_and_an_unconfirmed_resume_are_marked() {
    let output = run(&["topic", "get", "partial"]);
    let shown = text(&output.stdout);
    assert!(shown.contains(" 7+\n") && shown.contains("partial: partitions [2] did not respond"), "{output:?}");
    let output = run(&["topic", "resume", "partial", "-o", "json"]);
    let topic: serde_json::Value = serde_json::from_slice(&output.stdout).expect("JSON");
    assert_eq!((output.status.code(), &topic["unconfirmed"]), (Some(5), &serde_json::json!([2])));
}
