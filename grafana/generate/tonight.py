"""Tonight: the health of the cluster, the gifts, and the work of each topic. It always shows the whole cluster."""

from typing import Any

from panels import ALERTS_FIRING, CLUSTER, Json, bars, dashboard, graph, number, query, row, with_all_leaders

GIFT_SEND = f'{CLUSTER}, topic="gift.send"'


def of_partitions(expr: str) -> str:
    """Counts each partition once, because all its replicas report the same values."""
    return f"max by (namespace, topic, partition) ({expr})"


def due(labels: str) -> str:
    return of_partitions(f"bosingak_topic_due_triggers{{{labels}}}")


def waiting(labels: str) -> str:
    return of_partitions(f'sum without (state) (bosingak_topic_triggers{{{labels}, state=~"fired|retrying"}})')


def growth(selector: str) -> str:
    """Returns the growth of a replicated value over the selected time range.

    `increase` would extrapolate, and would mistake a restart for a counter reset.
    """
    # A series that began later starts from 0, unless Prometheus did not know the cluster then.
    known = f"bosingak_target_triggers_total{{{CLUSTER}}} offset $__range"
    before = f"""{of_partitions(f"{selector} offset $__range")}
        or 0 * {of_partitions(selector)} and on () {known}
        or {of_partitions(f"min_over_time({selector}[$__range])")}"""
    return f"clamp_min({of_partitions(selector)} - ({before}), 0)"


def gifts(state: str) -> str:
    """Returns the number of gifts that reached a state in the selected time range."""
    total = f'bosingak_gifts_total{{{CLUSTER}, state="{state}"}}'
    return f"sum({growth(total)})"


def by_topic(expr: str) -> str:
    return f'sum by (name) (label_join({expr}, "name", "/", "namespace", "topic"))'


def count(title: str, about: str, expr: str, **named: Any) -> Json:
    """Returns a number panel that shows all digits."""
    return number(title, "locale", about, expr, decimals=0, **named)


COMPLETED = f"bosingak_topic_completed_total{{{CLUSTER}}}"

PANELS = [
    row("Cluster"),
    number(
        "Nodes up",
        "percentunit",
        """The share of nodes that responded to the last scrape. Normal is 100 %. Otherwise see BosingakMembersDown.""",
        f'avg(up{{job="bosingak", {CLUSTER}}})',
        green_from=1,
        decimals=0,
    ),
    number(
        "Partitions with a leader",
        "percentunit",
        """Normal is 100 %. The triggers of a partition without a leader do not fire; see BosingakNoLeader.""",
        f"avg(max by (partition) (bosingak_raft_has_leader{{{CLUSTER}}}))",
        green_from=1,
        decimals=0,
    ),
    count(
        "Executors",
        """Executors of any topic, in the partition that has the fewest. Normal is the number that you run. `bosingak
        executor list` shows their topics.""",
        with_all_leaders(f"min(max by (partition) (bosingak_executor_connected{{{CLUSTER}}}))"),
        green_from=1,
    ),
    count(
        "Topics without an executor",
        """Topics that have work due within the hour and no executor, except paused ones. Normal is 0. Otherwise see
        BosingakExecutorMissing.""",
        with_all_leaders(
            f"""count(sum by (namespace, topic) (bosingak_unserved_triggers{{{CLUSTER}}}))
            or 0 * sum(bosingak_overdue_triggers{{{CLUSTER}}})"""
        ),
        red_from=1,
    ),
    count(
        "Problems in 24 hours",
        """The problems in the verdict on the next 24 hours, up to 100. Normal is 0. Otherwise see BosingakNotReady.""",
        f"""count(max by (namespace, topic, kind) (bosingak_verdict_problems{{{CLUSTER}}}))
        or 0 * max(bosingak_verdict{{{CLUSTER}}})""",
        red_from=1,
    ),
    count(
        "Alerts firing",
        """Normal is 0. Each alert has a page in docs/runbooks. No data means that no node is scraped, or that the rules
        of grafana/rules are not loaded.""",
        ALERTS_FIRING,
        red_from=1,
    ),
    row("Gifts"),
    count(
        "Gifts due",
        """Gifts that are due within 12 hours, or held back by a pause. Normal is a number that grows until midnight and
        then drops.""",
        f"sum({due(GIFT_SEND)}) or 0 * sum({due(CLUSTER)})",
    ),
    count(
        "Gifts waiting",
        """Gifts that are due and not yet sent. Normal is 0 a minute after midnight. Otherwise `bosingak cluster status`
        shows the reason.""",
        with_all_leaders(f"sum({waiting(GIFT_SEND)}) or 0 * sum({waiting(CLUSTER)})"),
    ),
    count(
        "Gifts sent",
        """Gifts that became SENT in the selected time range. Normal is nearly all that were due. `bosingak gift summary
        --due DATE` counts one day.""",
        gifts("SENT"),
    ),
    count(
        "Gifts failed",
        """Gifts that became FAILED in the selected time range. They are refunded. Normal is a few, caused by wrong
        numbers and addresses.""",
        gifts("FAILED"),
    ),
    count(
        "Gifts unknown",
        """Gifts that became SEND_UNKNOWN in the selected time range. Normal is 0. An operator must check whether each
        one arrived.""",
        gifts("SEND_UNKNOWN"),
        red_from=1,
    ),
    count(
        "Paused topics",
        """Topics that are paused, either directly or through their namespace. Normal is 0. A pause never ends
        automatically.""",
        f"count(max by (namespace, topic) (bosingak_paused_seconds{{{CLUSTER}}})) or 0 * sum({due(CLUSTER)})",
        red_from=1,
    ),
    row("Topics"),
    bars(
        "Due",
        "locale",
        """Triggers that are due within 12 hours, or held back by a pause. Normal is about the same as yesterday at this
        hour.""",
        by_topic(due(CLUSTER)),
        "name",
        width=12,
    ),
    bars(
        "Done",
        "locale",
        """Triggers that were completed in the selected time range. Normal is as many as were due in that time.""",
        by_topic(growth(COMPLETED)),
        "name",
        width=12,
    ),
    bars(
        "Waiting",
        "locale",
        """Triggers that have fired and not finished, including retries. Normal is 0 outside a burst. `bosingak trigger
        explain ID` shows why one is waiting.""",
        by_topic(waiting(CLUSTER)),
        "name",
        width=12,
    ),
    bars(
        "Failed",
        "locale",
        """The increase in dead letters over the selected time range. Normal is 0. `bosingak dead-letter list` shows
        their errors.""",
        by_topic(growth(f'bosingak_topic_triggers{{{CLUSTER}, state="dead_lettered"}}')),
        "name",
        width=12,
    ),
    bars(
        "Expired",
        "locale",
        """Triggers that were aborted in the selected time range, because they waited past their deadlines. Normal is 0,
        unless a topic was paused or had no workers.""",
        by_topic(growth(f"bosingak_topic_expired_total{{{CLUSTER}}}")),
        "name",
        width=24,
    ),
    row("Over time"),
    graph(
        "Backlog",
        "short",
        """Triggers that have fired and not finished. Normal is a spike at midnight that is gone within a minute or
        two.""",
        query(by_topic(waiting(CLUSTER)), "{{name}}"),
    ),
    graph(
        "Past the target",
        "s",
        """By how much the oldest waiting trigger has missed its topic's target. Normal is 0. Above the line, see
        BosingakOldestOverdue.""",
        query(f"max by (partition) (bosingak_past_target_seconds{{{CLUSTER}}})", "partition {{partition}}"),
        red_from=60,
    ),
    graph(
        "Pauses",
        "s",
        """How long each topic has been paused. Normal is no line. Above the dashed line, BosingakPauseForgotten fires
        if work is due.""",
        query(f"max by (namespace, topic) (bosingak_paused_seconds{{{CLUSTER}}})", "{{namespace}}/{{topic}}"),
        red_from=3600,
    ),
    graph(
        "Blocked",
        "short",
        """Triggers that wait for dependencies, children or a concurrency key. Normal is a line that falls while their
        work is done, or no line.""",
        query(by_topic(of_partitions(f"bosingak_topic_blocked_triggers{{{CLUSTER}}}")), "{{name}}"),
        width=12,
    ),
    graph(
        "Longest blocked",
        "s",
        """How far the oldest blocked trigger of each topic is past its due time. Normal is below the dashed line. Above
        it, see BosingakBlockedTooLong.""",
        query(f"max by (namespace, topic) (bosingak_topic_blocked_seconds{{{CLUSTER}}})", "{{namespace}}/{{topic}}"),
        red_from=86400,
        width=12,
    ),
    graph(
        "Handlers needed",
        "short",
        """How many jobs the workers of each topic must be able to run at once. Normal is a line that rises 15 minutes
        before a peak, and falls after it. A gap means that the speed or some work is unknown.""",
        query(f"max by (namespace, topic) (bosingak_topic_handlers_needed{{{CLUSTER}}})", "{{namespace}}/{{topic}}"),
        width=12,
    ),
    graph(
        "Keeps failing",
        "short",
        """Triggers that have failed eight times or more, and are still being retried. Normal is no line. Otherwise see
        BosingakKeepsFailing.""",
        query(by_topic(of_partitions(f"bosingak_topic_failing_triggers{{{CLUSTER}}}")), "{{name}}"),
        width=12,
    ),
]

DASHBOARD = dashboard(
    "bosingak-tonight", "Due, completed, waiting and failed work, for each topic and for gifts.", PANELS, span="12h"
)
