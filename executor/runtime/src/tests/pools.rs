//! Topics that have their own handlers and credit.

use fake::Session;

use super::*;

/// Waits for this many streams, and returns them sorted by executor name.
async fn sessions<const N: usize>(net: &mut Net) -> [Session; N] {
    let mut sessions = Vec::new();
    while sessions.len() < N {
        let session = net.session().await;
        session.welcome_in_epoch(1);
        sessions.push(session);
    }
    sessions.sort_by(|a, b| a.hello.executor.cmp(&b.hello.executor));
    sessions.try_into().ok().expect("N sessions")
}

fn with_topics(net: &Net, topics: &[&str]) -> Builder {
    topics.iter().fold(Executor::builder(net.client(&["a:1"])), |builder, topic| builder.handler(*topic, succeed))
}

#[tokio::test(start_paused = true)]
async fn a_pool_whose_handlers_hang_delays_no_other() {
    let mut net = Net::with_one_leader();
    let builder = with_topics(&net, &["mail", "pay", "refund"]).handler("sms", |_| std::future::pending::<()>());
    let builder = builder.name("w").concurrency(3).pool(["sms", "refund"], 2).pool(["refund", "pay"], 1);
    let running = run(builder.drain_timeout(Duration::ZERO));
    let [mut rest, mut pay, mut sms] = sessions(&mut net).await;
    let hellos = [&rest, &pay, &sms]
        .map(|Session { hello, .. }| format!("{} {} {}", hello.executor, hello.topics.join(","), hello.max_in_flight));
    assert_eq!(hellos, ["w mail 12", "w/pay pay,refund 4", "w/sms sms 8"]);

    (0..8).for_each(|n| sms.deliver("sms", &format!("sms-{n}"), 1));
    let released = sms.outcomes().await;
    assert_eq!(released.len(), 6);
    sms.accept(&released);
    let begun = Instant::now();
    for (session, topic) in [(&mut rest, "mail"), (&mut pay, "refund")] {
        session.deliver(topic, topic, 1);
        let outcomes = session.outcomes().await;
        assert!(matches!(outcomes[0].outcome, Some(delivery_outcome::Outcome::Success(_))), "{outcomes:?}");
        assert!(matches!(session.receive().await, Some(work_request::Message::Credit(_))));
        session.accept(&outcomes);
    }
    assert!(begun.elapsed() < Duration::from_millis(100), "{:?}", begun.elapsed());

    let stopping = tokio::spawn(running.stop());
    let mut interrupted = Vec::new();
    while interrupted.len() < 2 {
        interrupted.extend(sms.outcomes().await);
    }
    sms.accept(&interrupted);
    let summary = stopping.await.expect("it does not panic");
    assert_eq!((summary.started, summary.accepted, summary.left), (4, 4, 2));
    assert_eq!((summary.streams, summary.partitions), (3, 1));
}

#[tokio::test(start_paused = true)]
async fn jobs_run_alone_among_all_pools_and_executors_of_the_process() {
    let mut net = Net::with_one_leader();
    let sleep = |_: Delivery| tokio::time::sleep(Duration::from_millis(300));
    let builder = |name: &str| Executor::builder(net.client(&["a:1"])).name(name).handler("a", sleep);
    let _running = [run(builder("v").handler("b", sleep).pool(["b"], 2)), run(builder("w"))];
    let [ordinary, other_pool, other_executor] = sessions(&mut net).await;

    let begun = Instant::now();
    let end_of_job = async |mut session: Session, topic: &str, run_alone: bool| {
        tokio::time::sleep(Duration::from_millis(if run_alone { 100 } else { 0 })).await;
        session.deliver_with(topic, "x", proto::v1::Delivery { run_alone, ..Default::default() });
        let outcomes = session.outcomes().await;
        session.accept(&outcomes);
        begun.elapsed().as_millis() / 100
    };
    let ends = tokio::join!(
        end_of_job(ordinary, "a", false),
        end_of_job(other_pool, "b", true),
        end_of_job(other_executor, "a", true)
    );
    assert!(matches!(ends, (3, 6, 9) | (3, 9, 6)), "{ends:?}");
}

#[tokio::test(start_paused = true)]
async fn pools_of_a_long_name_have_distinct_and_stable_names() {
    let mut runs = Vec::new();
    for _ in 0..2 {
        let mut net = Net::with_one_leader();
        let _running = run(with_topics(&net, &["a", "b"]).name("종".repeat(128)).pool(["a"], 1).pool(["b"], 1));
        let [a, b] = sessions(&mut net).await.map(|session| session.hello.executor);
        assert!(a != b && a.chars().count() == 128 && b.chars().count() == 128, "{a} {b}");
        runs.push([a, b]);
    }
    assert_eq!(runs[0], runs[1]);
}

#[tokio::test(start_paused = true)]
async fn a_connection_problem_is_reported_once_for_all_pools() {
    let net = Net::with(&[]);
    let reports = Arc::new(AtomicUsize::new(0));
    let count = reports.clone();
    let builder = with_topics(&net, &["a", "b", "c"]).pool(["a"], 1).pool(["b"], 1);
    let running = run(builder.observe_trouble(move |_| {
        count.fetch_add(1, Ordering::Relaxed);
    }));
    tokio::time::sleep(Duration::from_secs(50)).await;
    running.stop().await;
    assert_eq!(reports.load(Ordering::Relaxed), 1);
}

#[tokio::test(start_paused = true)]
async fn invalid_pools_are_rejected() {
    let net = Net::with(&["a:1"]);
    for (topic, concurrency, expected) in
        [("a", 0, "pool: 0 is not in the range 1 to 65536"), ("b", 1, "pool: topic b has no handler")]
    {
        let error = with_topics(&net, &["a"]).pool([topic], concurrency).build().err().expect("rejected");
        assert_eq!(error.to_string(), expected);
    }
}
