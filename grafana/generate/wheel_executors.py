"""Wheel and executors: pending triggers, deliveries, executors, calls and series."""

from panels import NODES, bars, dashboard, graph, number, quantiles, query, row

WHEEL = [
    row("Wheel"),
    graph(
        "Pending, by partition",
        "short",
        """Triggers that are waiting for their due time. Normally all partitions have about the same number, because ids
        are hashed. If one has far more, many ids share the same {tag}.""",
        query(f"max by (partition) (bosingak_triggers_pending{{{NODES}}})", "partition {{partition}}"),
        stack=True,
    ),
    bars(
        "Due in the next hours",
        "short",
        """Triggers that are due in each hour from now. Normal is your usual daily pattern. `bosingak forecast --topic
        TOPIC --step 1m` shows one topic by the minute.""",
        # Pads the hour to two digits, because the bars are sorted as text.
        f"""label_replace(sum by (hours_ahead) (bosingak_forecast_triggers{{{NODES}}}), "hours_ahead", "0$1", "hours_ahead", "([0-9])")""",
        "hours_ahead",
    ),
    graph(
        "Log entries",
        "ops",
        """Entries with commands, and empty entries that only advance the time because a trigger is due. Normal without
        calls is no entry with commands, and one empty entry for each distinct due time.""",
        [
            query(f"sum(rate(bosingak_entries_total{{{NODES}}}[$__rate_interval]))", "with commands"),
            query(f"sum(rate(bosingak_bare_entries_total{{{NODES}}}[$__rate_interval]))", "empty"),
        ],
    ),
    graph(
        "Commands",
        "ops",
        """Commands that each node's leaders write to the log: schedule, cancel, reschedule and outcomes. Normal is your
        load, divided among the nodes in proportion to their leaders.""",
        query(f"sum by (node) (rate(bosingak_commands_total{{{NODES}}}[$__rate_interval]))", "node {{node}}"),
        stack=True,
    ),
    graph(
        "Wheel recount time",
        "s",
        """The time to count the triggers of a coarse slot of the timing wheel before it is split into finer slots.
        Normal is below 100 ms, or more with millions of triggers in one hour. It runs in the background and delays
        nothing.""",
        quantiles("bosingak_wheel_recount_seconds", "", [], ""),
    ),
    number(
        "Wheel count errors",
        "short",
        """Recounts in the selected time range that differed from the timing wheel's count. Normal is 0. Report any
        other value as a bug: see BosingakWheelDrift.""",
        f"sum(increase(bosingak_wheel_drift_total{{{NODES}}}[$__range]))",
        width=8,
        height=8,
        red_from=1,
    ),
]

DELIVERY = [
    row("Delivery"),
    graph(
        "Deliveries",
        "ops",
        """All deliveries, and the redeliveries among them. Normally redeliveries are near 0. Otherwise jobs fail,
        executors crash, or leases expire.""",
        [
            query(f"sum(rate(bosingak_deliveries_total{{{NODES}}}[$__rate_interval]))", "deliveries"),
            query(f"sum(rate(bosingak_redeliveries_total{{{NODES}}}[$__rate_interval]))", "redeliveries"),
        ],
    ),
    graph(
        "Outcomes, by verdict",
        "ops",
        """The cluster's verdicts on the outcomes that executors report. Normal is accepted. already_decided: a
        duplicate report. superseded: the lease expired and a newer attempt counts. not_found: the trigger was cancelled
        or is past its retention. refused: a bug in the executor.""",
        query(f"sum by (verdict) (rate(bosingak_outcomes_total{{{NODES}}}[$__rate_interval]))", "{{verdict}}"),
        stack=True,
    ),
    graph(
        "Expired leases",
        "ops",
        """Leases that were not renewed in time. Their jobs are delivered again. Normal is 0, with one peak
        when an executor crashes. More than 5 % of all deliveries raises BosingakLeaseExpiryStorm.""",
        query(f"sum by (node) (rate(bosingak_lease_expired_total{{{NODES}}}[$__rate_interval]))", "node {{node}}"),
        stack=True,
    ),
    graph(
        "Lateness, first attempts",
        "s",
        """The 99th percentile of the time from the due time until dispatch and until completion, by leader node. Normal
        is below 20 ms when idle, plus the duration of the job for completions. If one node is higher than the others,
        check its disk and CPU.""",
        [
            *quantiles(
                "bosingak_trigger_lateness_seconds",
                'stage="dispatched"',
                ["node"],
                "dispatched, node {{node}}",
                of=(0.99,),
            ),
            *quantiles(
                "bosingak_trigger_lateness_seconds", 'stage="acked"', ["node"], "completed, node {{node}}", of=(0.99,)
            ),
        ],
    ),
    graph(
        "Waiting for dispatch, by cause",
        "short",
        """Triggers that are due and not yet dispatched. Normal is 0 outside a burst. `bosingak topic list` shows pauses
        and limits, and `bosingak executor list` shows the executors and their topics.""",
        query(f"sum by (cause) (bosingak_waiting_triggers{{{NODES}}})", "{{cause}}"),
        stack=True,
    ),
    graph(
        "Overdue, by partition",
        "short",
        """Triggers that have fired and not finished, whether waiting or in flight. Normal is the work in flight. If one
        partition is high, run `bosingak cluster status` and check its leader.""",
        query(f"sum by (partition) (bosingak_overdue_triggers{{{NODES}}})", "partition {{partition}}"),
        stack=True,
    ),
]

EXECUTORS = [
    row("Executors"),
    graph(
        "Sessions, by partition",
        "short",
        """Executors that are connected to each partition's leader. Normally every executor is connected to every
        partition. If one has fewer, executors cannot reach its leader's node.""",
        query(f"sum by (partition) (bosingak_executor_connected{{{NODES}}})", "partition {{partition}}"),
        width=6,
    ),
    graph(
        "Slots",
        "short",
        """How many jobs the connected executors can run at once, and how many they are running. Normal is well below
        capacity. If it stays at capacity, start more executors or raise their concurrency.""",
        [
            query(f"sum(bosingak_executor_capacity{{{NODES}}})", "capacity"),
            query(f"sum(bosingak_executor_in_flight{{{NODES}}})", "in use"),
        ],
        width=6,
    ),
    graph(
        "In flight, by partition",
        "short",
        """Jobs that executors are running under a lease. Normal is the delivery rate times the duration of a job.""",
        query(f"sum by (partition) (bosingak_executor_in_flight{{{NODES}}})", "partition {{partition}}"),
        width=6,
        stack=True,
    ),
    graph(
        "Dead letters",
        "short",
        """Triggers that failed permanently. Normal is a flat line. If it grows, `bosingak dead-letter list` shows their
        last errors. See BosingakDeadLettersGrowing.""",
        query(f"sum by (node) (bosingak_dead_letters{{{NODES}}})", "node {{node}}"),
        width=6,
        stack=True,
    ),
]

CALLS = [
    row("Calls"),
    graph(
        "Calls, by method",
        "reqps",
        """Unary calls, by method. Items on streams are counted in "Commands" instead. Normal depends on your
        workload.""",
        query(f"sum by (method) (rate(bosingak_calls_total{{{NODES}}}[$__rate_interval]))", "{{method}}"),
        width=6,
        stack=True,
    ),
    graph(
        "Failed calls",
        "reqps",
        """Failed calls, by method and code. Normal is only client errors. UNAVAILABLE, RESOURCE_EXHAUSTED and
        DEADLINE_EXCEEDED point to the server, and INTERNAL is a bug.""",
        query(
            f"""sum by (method, code) (rate(bosingak_calls_total{{{NODES}, code!="OK"}}[$__rate_interval]))""",
            "{{method}} {{code}}",
        ),
        width=6,
        stack=True,
    ),
    graph(
        "Call latency, by method",
        "s",
        """The 99th percentile of the latency. Normal is a few milliseconds for reads and writes. Poll and Wait are
        slow by design, because they wait for work or for its end.""",
        quantiles("bosingak_call_seconds", "", ["method"], "{{method}}", of=(0.99,)),
        width=6,
    ),
    graph(
        "Forwarded, rejected, abandoned",
        "ops",
        """forwarded: sent on to the leader's node. That is normal, and rarer when clients follow leader hints.
        rejected: a queue was full, see BosingakOverloaded. abandoned: the caller's deadline passed before the command
        was proposed.""",
        [
            query(f"sum(rate(bosingak_calls_forwarded_total{{{NODES}}}[$__rate_interval]))", "forwarded"),
            query(f"sum(rate(bosingak_overloaded_total{{{NODES}}}[$__rate_interval]))", "rejected"),
            query(f"sum(rate(bosingak_given_up_total{{{NODES}}}[$__rate_interval]))", "abandoned"),
        ],
        width=6,
    ),
    graph(
        "User calls rejected by rate limits",
        "reqps",
        """Calls of signed-in users that got 429 OVERLOADED from a per-user limit. Normal is 0, or a few during a rush.
        calls: api.user_calls_per_second. purchases: api.user_purchases_per_minute. A steady rate suggests a bot, or a
        page that calls too often.""",
        query(
            f"sum by (limit) (rate(bosingak_user_calls_limited_total{{{NODES}}}[$__rate_interval]))",
            "{{limit}}",
        ),
        width=24,
        stack=True,
    ),
]

SERIES = [
    row("Series"),
    graph(
        "Occurrences that did not run",
        "short",
        """Occurrences per minute that did not run, by reason. Normal is 0, apart from those that you excluded. Overlap:
        a job outlasts its interval, or has no executor. Missed: the cluster was down. `bosingak series get ID` lists
        the newest ones of a series.""",
        query(
            f"60 * sum by (namespace, reason) (rate(bosingak_series_not_run_total{{{NODES}}}[$__rate_interval]))",
            "{{namespace}} {{reason}}",
        ),
        width=12,
        stack=True,
    ),
    graph(
        "Series that keep skipping",
        "short",
        """Series that missed three or more occurrences in a row, because their jobs hang, wait or fail. Normal is 0.
        `bosingak cluster status` names them; see BosingakSeriesSkipping.""",
        query(f"sum by (namespace) (bosingak_series_skipping{{{NODES}}})", "{{namespace}}"),
        width=12,
        stack=True,
    ),
]

DASHBOARD = dashboard(
    "bosingak-wheel-executors",
    "Pending triggers, deliveries, executors, calls and series.",
    WHEEL + DELIVERY + EXECUTORS + CALLS + SERIES,
)
