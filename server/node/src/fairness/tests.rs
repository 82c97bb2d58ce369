use super::*;

const MINUTE: Duration = Duration::from_secs(60);

fn let_pass(fairness: &Fairness, time: Duration, with_topics: &[&str]) {
    let with_topics = with_topics.iter().copied().collect();
    for _ in 0..time.as_secs() / PERIOD.as_secs() {
        fairness.end_period(&with_topics);
    }
}

fn calls_by_name(usage: BTreeMap<String, UsageSummary>) -> Vec<String> {
    usage.iter().map(|(name, usage)| format!("{name} {}", usage.calls)).collect()
}

#[test]
fn a_call_of_a_second_namespace_shares_the_node_at_once_and_for_ten_minutes() {
    for is_forwarded in [false, true] {
        let fairness = Fairness::new(None);
        let_pass(&fairness, PERIOD, &["shop"]);
        fairness.count_direct_call("shop");
        assert!(!fairness.is_shared());

        fairness.count_call("search", is_forwarded);
        assert!(fairness.is_shared());
        assert_eq!(fairness.account("search").total(Usage::Calls), u64::from(!is_forwarded));
        let_pass(&fairness, MINUTE * 10 - PERIOD, &["shop"]);
        assert!(fairness.is_shared());
        let_pass(&fairness, PERIOD, &["shop"]);
        assert!(!fairness.is_shared());
        assert!(fairness.0.accounts.read().keys().eq(["shop"]));
    }
}

#[test]
fn the_default_and_the_alerts_namespace_share_a_node_only_with_topics() {
    let fairness = Fairness::new(Some("ops".into()));
    for namespace in ["shop", "", "default", "ops", "bosingak", "*", "Not Valid"] {
        fairness.count_direct_call(namespace);
    }
    let_pass(&fairness, PERIOD, &[]);
    assert!(!fairness.is_shared());
    assert_eq!(calls_by_name(fairness.last_minute()), ["default 2", "ops 1", "shop 1"]);
    for (with_topics, is_shared) in [("default", true), ("shop", false), ("ops", true)] {
        let_pass(&fairness, PERIOD, &[with_topics]);
        assert_eq!(fairness.is_shared(), is_shared, "{with_topics}");
    }
}

#[test]
fn usage_leaves_the_last_minute_and_stays_in_the_totals() {
    let fairness = Fairness::new(None);
    let account = fairness.account("shop");
    account.add_time(Usage::WaitTime, Duration::from_micros(7));
    let_pass(&fairness, PERIOD, &["shop"]);
    account.add_time(Usage::WaitTime, Duration::from_micros(2));
    account.add_time(Usage::WaitTime, Duration::from_micros(3));
    let waits =
        |wait_micros, longest_wait_micros| UsageSummary { wait_micros, longest_wait_micros, ..Default::default() };
    assert_eq!(fairness.last_minute()["shop"], waits(12, 7));
    assert_eq!(waits(12, 7).load(), Duration::ZERO);

    let_pass(&fairness, PERIOD, &["shop"]);
    assert_eq!(fairness.recent_steps(PERIOD)["shop"], [waits(5, 3)]);
    assert_eq!(fairness.recent_steps(MINUTE)["shop"], [waits(5, 3), waits(7, 7)]);
    let_pass(&fairness, MINUTE - PERIOD, &["shop"]);
    assert_eq!(fairness.last_minute()["shop"], waits(5, 3));
    let_pass(&fairness, PERIOD, &["shop"]);
    assert!(fairness.last_minute().is_empty());
    assert_eq!(fairness.totals_by_label()["shop"].wait_micros, 12);
}

#[test]
fn an_account_that_is_held_stays_open() {
    let fairness = Fairness::new(None);
    let account = fairness.account("shop");
    let_pass(&fairness, MINUTE * 2, &[]);
    account.add(Usage::Calls, 1);
    assert_eq!(calls_by_name(fairness.last_minute()), ["shop 1"]);
    drop(account);
    let_pass(&fairness, MINUTE * 2, &[]);
    assert!(fairness.0.accounts.read().is_empty());
}

#[test]
fn invented_names_get_no_label_and_take_no_account_from_a_namespace_with_topics() {
    let fairness = Fairness::new(None);
    (0..ACCOUNTS_MAX + 500).for_each(|number| fairness.count_direct_call(&format!("invented-{number}")));
    let usage = fairness.last_minute();
    assert_eq!((usage.len(), usage[OTHER_NAMESPACES].calls), (ACCOUNTS_MAX + 1, 500));

    let_pass(&fairness, PERIOD, &["shop"]);
    fairness.count_direct_call("shop");
    let_pass(&fairness, PERIOD, &["shop"]);
    assert_eq!(calls_by_name(fairness.totals_by_label()), ["other 1524", "shop 1"]);
}

#[test]
fn a_thousand_namespaces_yield_201_label_values_and_no_counter_falls() {
    let fairness = Fairness::new(None);
    let names: Vec<String> = (0..1_000).map(|number| format!("team-{number:03}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    names.iter().for_each(|name| fairness.count_direct_call(name));
    let_pass(&fairness, PERIOD, &names);
    let totals = fairness.totals_by_label();
    assert_eq!((totals.len(), totals[OTHER_LABEL].calls), (201, 800));
    assert!(!totals.contains_key("team-999"));

    // The busiest namespace gets a name, and its earlier call stays in `other`.
    fairness.account("team-999").add(Usage::Calls, 50);
    let_pass(&fairness, PERIOD, &names);
    let totals = fairness.totals_by_label();
    assert_eq!((totals.len(), totals[OTHER_LABEL].calls, totals["team-999"].calls), (201, 800, 50));
}
