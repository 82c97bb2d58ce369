"""Overview: lateness, quorum, throughput, upcoming load and current problems."""

from panels import (
    ALERTS_FIRING,
    CLUSTER,
    NODES,
    bars,
    dashboard,
    graph,
    number,
    quantiles,
    query,
    row,
    with_all_leaders,
)

LATENESS = "bosingak_trigger_lateness_seconds"

PUNCTUALITY = [
    row("Punctuality"),
    number(
        "Dispatched on time",
        "percentunit",
        """The share of first attempts that reached an executor within their topic's target, in the selected time range.
        Normal is 99.9 % or more, the 30-day objective. If it is lower, check "Late, by cause" and see
        BosingakLatenessBurn.""",
        f"""sum(rate(bosingak_target_triggers_total{{{NODES}, result="met"}}[$__range]))
        / sum(rate(bosingak_target_triggers_total{{{NODES}}}[$__range]))""",
        width=5,
        green_from=0.999,
        decimals=2,
    ),
    number(
        "Completed at the first attempt",
        "percentunit",
        """The share of first attempts that succeeded, in the selected time range. Normal is above 99 %, depending on
        your executors' error rate. If it is lower, jobs fail or executors crash: see the dashboard Wheel and
        executors.""",
        f"""clamp_max(sum(rate({LATENESS}_count{{{NODES}, stage="acked"}}[$__range]))
        / sum(rate({LATENESS}_count{{{NODES}, stage="dispatched"}}[$__range])), 1)""",
        width=5,
        green_from=0.99,
        decimals=2,
    ),
    number(
        "Overdue",
        "short",
        """Triggers that have fired and not finished, whether waiting or in flight. Normal is the work in flight, with a
        peak after a burst. If it keeps growing, check "Executor slots".""",
        with_all_leaders(f"sum(bosingak_overdue_triggers{{{NODES}}})"),
    ),
    number(
        "Oldest overdue",
        "s",
        """The lateness of the oldest overdue trigger. Normal is below a second, or the duration of a job.
        BosingakOldestOverdue fires when a waiting trigger is a minute past its topic's target.""",
        with_all_leaders(f"max(bosingak_oldest_overdue_seconds{{{NODES}}})"),
        width=5,
        red_from=60,
    ),
    number(
        "Oldest canary",
        "s",
        """The age of the newest completed canary (an end-to-end test trigger), in the worst partition. Normal is below
        20 s with the default canary.interval. If it is higher, real triggers are late too: see BosingakCanaryStale.""",
        with_all_leaders(
            f"max(bosingak_canary_age_seconds{{{NODES}}} and on (cluster, node, partition) bosingak_raft_is_leader{{{NODES}}} == 1)"
        ),
        width=5,
        red_from=60,
    ),
    graph(
        "Lateness at dispatch",
        "s",
        """The time from a trigger's due time until its first dispatch to an executor. Normal is a p99 below 20 ms when
        idle, and the duration of the burst during a burst. Otherwise check "Log sync time" and leader changes on Raft
        and storage, then "Executor slots".""",
        quantiles(LATENESS, 'stage="dispatched"', [], "", of=(0.5, 0.99, 0.999)),
        red_from=1,
    ),
    graph(
        "Lateness at completion",
        "s",
        """The time from a trigger's due time until its completion was stored. Normal is the lateness at dispatch plus
        the duration of the job. If only this panel is high, executors are slow.""",
        quantiles(LATENESS, 'stage="acked"', [], "", of=(0.5, 0.99, 0.999)),
    ),
    graph(
        "Late, by cause",
        "ops",
        """Triggers that were later than late.bound (1 s by default), by what they waited for. Normal is 0 outside a
        burst. no_leader: an election. consensus: slow disks or network. dispatch_queue: a busy leader. rate_limit: the
        topic's rate limit. no_credit: too few executors. executor: the job itself.""",
        query(f"sum by (cause) (rate(bosingak_late_triggers_total{{{NODES}}}[$__rate_interval]))", "{{cause}}"),
        stack=True,
    ),
]

QUORUM = [
    row("Quorum"),
    number(
        "Nodes up",
        "short",
        """Nodes that responded to the last scrape. Normal is all nodes. Every partition needs a majority of its
        replicas: see BosingakMembersDown.""",
        f'sum(up{{job="bosingak", {CLUSTER}}})',
    ),
    number(
        "Partitions without leader",
        "short",
        """Partitions that have no leader, so their triggers do not fire. Normal is 0, except for about a second after a
        node fails. See BosingakNoLeader.""",
        f"sum(max by (partition) (bosingak_raft_is_leader{{{CLUSTER}}}) == bool 0)",
        red_from=1,
    ),
    number(
        "Replicas halted",
        "short",
        """Replicas that halted at a log entry or a row that they cannot process. Normal is 0. See
        BosingakGroupHalted.""",
        f"sum(bosingak_raft_halted{{{CLUSTER}}})",
        red_from=1,
    ),
    number(
        "Partitions with clock held",
        "short",
        """Partitions that ignore a jump of their leader's clock until a majority confirms it. Normal is 0. See
        BosingakClockHeld.""",
        f"sum(max by (partition) (bosingak_clock_held{{{CLUSTER}}}))",
        red_from=1,
    ),
    number(
        "Lowest free disk space",
        "bytes",
        """Free disk space on the node that has the least. Normal is several gigabytes. Below storage.free_space_min, a
        node rejects writes with DISK_LOW. BosingakDiskFillsIn4h fires four hours earlier.""",
        f"min(bosingak_disk_free_bytes{{{CLUSTER}}})",
        green_from=2 * 1024**3,
        decimals=1,
    ),
    number(
        "Alerts firing",
        "short",
        """Bosingak alerts that are firing now. Normal is 0. Each alert has a page in docs/runbooks. No data means that
        no node is scraped, or that the rules of grafana/rules are not loaded.""",
        ALERTS_FIRING,
        red_from=1,
    ),
]

THROUGHPUT = [
    row("Throughput"),
    graph(
        "Commands, dispatches, completions",
        "ops",
        """Commands written to the log (schedule, cancel, reschedule, outcomes), first attempts dispatched, and outcomes
        accepted. Normally the last two are about equal. If completions stay below dispatches, executors cannot keep
        up.""",
        [
            query(f"sum(rate(bosingak_commands_total{{{NODES}}}[$__rate_interval]))", "commands"),
            query(
                f"""sum(rate(bosingak_deliveries_total{{{NODES}}}[$__rate_interval]))
                - sum(rate(bosingak_redeliveries_total{{{NODES}}}[$__rate_interval]))""",
                "dispatched",
            ),
            query(f'sum(rate(bosingak_outcomes_total{{{NODES}, verdict="accepted"}}[$__rate_interval]))', "completed"),
        ],
        width=6,
    ),
    graph(
        "Pending",
        "short",
        """Triggers that are waiting for their due time, in the whole cluster. Normal depends on your workload. If it
        falls to 0, your services may have stopped scheduling.""",
        # Every replica counts the whole partition, so take the maximum and not the sum.
        query(f"sum(max by (partition) (bosingak_triggers_pending{{{NODES}}}))", "pending"),
        width=6,
    ),
    graph(
        "Responses, by code",
        "reqps",
        """Responses to unary calls. Normal is OK and client errors such as NOT_FOUND and ALREADY_EXISTS. UNAVAILABLE:
        no leader, or a leader change. RESOURCE_EXHAUSTED: overload or a full disk. INTERNAL: a bug.""",
        query(f"sum by (code) (rate(bosingak_calls_total{{{NODES}}}[$__rate_interval]))", "{{code}}"),
        width=6,
        stack=True,
    ),
    graph(
        "Call latency",
        "s",
        """The latency of unary calls, without long polls. Normal is a few milliseconds. If it is higher, check "Log
        sync time" on Raft and storage, then "Call latency, by method" on Wheel and executors.""",
        quantiles("bosingak_call_seconds", 'method!~".*[Pp]oll.*"', [], ""),
        width=6,
    ),
]

AHEAD = [
    row("The next hours"),
    bars(
        "Due in the next hours",
        "short",
        """The exact number of triggers that are due in each hour from now. Normal is your usual daily pattern. Compare
        the highest bar with your executors' past throughput. `bosingak forecast --topic TOPIC` shows one topic.""",
        # Pads the hour to two digits, because the bars are sorted as text.
        f"""label_replace(sum by (hours_ahead) (bosingak_forecast_triggers{{{NODES}}}), "hours_ahead", "0$1", "hours_ahead", "([0-9])")""",
        "hours_ahead",
        width=12,
    ),
    graph(
        "Executor slots",
        "short",
        """How many jobs the connected executors can run at once, and how many they are running. Normal is well below
        capacity. At capacity, triggers wait (no_credit): start more executors or raise their concurrency.""",
        [
            query(f"sum(bosingak_executor_capacity{{{NODES}}})", "capacity"),
            query(f"sum(bosingak_executor_in_flight{{{NODES}}})", "in use"),
        ],
        width=6,
    ),
    number(
        "Slots needed in the next hour",
        "percentunit",
        """The share of executor slots that the next hour's triggers need, at the current job duration. This is a lower
        bound, because it assumes an even load and a burst needs more. Normal is below 50 %. Above 80 %, start more
        executors.""",
        f"""sum(bosingak_forecast_triggers{{{NODES}, hours_ahead="0"}}) / 3600
        * sum(avg_over_time(bosingak_executor_in_flight{{{NODES}}}[$__range]))
        / sum(rate(bosingak_outcomes_total{{{NODES}, verdict="accepted"}}[$__range]))
        / sum(bosingak_executor_capacity{{{NODES}}})""",
        width=6,
        height=8,
        red_from=0.8,
        decimals=1,
    ),
]

PROBLEMS = [
    row("Top problems"),
    graph(
        "Age of the newest canary, by partition",
        "s",
        """The age of each partition's newest completed canary. Normal is a sawtooth between 0 and canary.interval. If
        one partition is high, check its leader. If all are, check the cluster. See BosingakCanaryStale.""",
        query(
            f"""max by (partition) (bosingak_canary_age_seconds{{{NODES}}}
            and on (cluster, node, partition) bosingak_raft_is_leader{{{NODES}}} == 1)""",
            "partition {{partition}}",
        ),
        width=6,
        red_from=60,
    ),
    graph(
        "Waiting for dispatch, by cause",
        "short",
        """Triggers that are due and not yet dispatched. Normal is 0 outside a burst. no_executor: no executor
        subscribes to the topic. no_credit: all executors are busy. paused, rate_limit, concurrency: the topic's
        settings. undecided: the log is slow.""",
        query(f"sum by (cause) (bosingak_waiting_triggers{{{NODES}}})", "{{cause}}"),
        width=6,
        stack=True,
    ),
    graph(
        "Rejected",
        "ops",
        """Commands rejected because a queue was full, and proposals that were rejected or have an unknown outcome.
        Normal is 0, or a few during a leader change. See BosingakOverloaded and BosingakProposalsFailing.""",
        [
            query(
                f"sum by (node) (rate(bosingak_overloaded_total{{{NODES}}}[$__rate_interval]))",
                "overloaded, node {{node}}",
            ),
            query(
                f"""sum by (node) (rate(bosingak_raft_proposals_total{{{NODES}, outcome=~"refused|unknown"}}[$__rate_interval]))""",
                "proposals, node {{node}}",
            ),
        ],
        width=6,
    ),
    graph(
        "Dead letters",
        "short",
        """Triggers that failed permanently, by the node that leads their partition. Normal is a flat line. If it grows,
        run `bosingak dead-letter list` and see BosingakDeadLettersGrowing.""",
        query(f"sum by (node) (bosingak_dead_letters{{{NODES}}})", "node {{node}}"),
        width=6,
        stack=True,
    ),
]

DASHBOARD = dashboard(
    "bosingak-overview",
    "Lateness, quorum, throughput, upcoming load and current problems.",
    PUNCTUALITY + QUORUM + THROUGHPUT + AHEAD + PROBLEMS,
)
