"""Teams: what each namespace uses of the cluster, and whether it is held back."""

from typing import Any

from panels import NODES, dashboard, graph, query, row


def rate_by_namespace(metric: str) -> dict[str, Any]:
    """Returns a query for the rate of a counter, of which each node reports its own part."""
    return query(f"sum by (namespace) (rate({metric}{{{NODES}}}[$__rate_interval]))", "{{namespace}}")


def max_by_namespace(metric: str) -> dict[str, Any]:
    """Returns a query for a gauge, on the node where it is highest."""
    return query(f"max by (namespace) ({metric}{{{NODES}}})", "{{namespace}}")


PANELS: list[dict[str, Any]] = [
    row("Who uses the cluster"),
    graph(
        "Load",
        "short",
        """The cores that each namespace uses, estimated from its calls, commands, bytes and reading. Waiting does not
        count. Normal is a peak at each burst of due work. During an overload, start with the largest.""",
        rate_by_namespace("bosingak_namespace_load_seconds_total"),
        width=16,
        stack=True,
    ),
    graph(
        "Calls",
        "reqps",
        """Calls per second, counted on the node where they arrive. Each item of a batch counts. Normal is the pace of
        the team's application. `bosingak namespace update` sets a quota for new triggers.""",
        rate_by_namespace("bosingak_namespace_calls_total"),
    ),
    graph(
        "Commands",
        "ops",
        """Commands for the log per second, including the outcomes of jobs. Normal is a few for each job. Many commands
        without new work are a retry storm, which `bosingak namespace pause` stops.""",
        rate_by_namespace("bosingak_namespace_commands_total"),
    ),
    graph(
        "Bytes written",
        "Bps",
        """The bytes of those commands, which every replica writes to its disk. Normal is a few hundred bytes for each
        command. Much more means large payloads: store them elsewhere, and schedule a reference.""",
        rate_by_namespace("bosingak_namespace_written_bytes_total"),
    ),
    graph(
        "Reading",
        "short",
        """The threads that are reading rows, on average. Normal is near 0. Searches by label read many rows, and no
        pause or quota stops them.""",
        rate_by_namespace("bosingak_namespace_read_seconds_total"),
    ),
    row("Who is held back"),
    graph(
        "Longest wait for a turn",
        "s",
        """The longest wait of a write or a long read in the last minute. Normal is below a second. A namespace that
        floods the cluster waits for itself. If all of them wait, check Raft and storage.""",
        max_by_namespace("bosingak_namespace_longest_turn_wait_seconds"),
        width=6,
        red_from=1,
    ),
    graph(
        "Waiting for a turn",
        "short",
        """The requests that are waiting for a turn, on average. Normal is near 0, with a peak during a burst of that
        namespace. Waiting alone does not show who causes the load.""",
        rate_by_namespace("bosingak_namespace_turn_wait_seconds_total"),
        width=6,
    ),
    graph(
        "Rejections",
        "reqps",
        """Requests per second for which a shared pool or a disk had no room. Normal is 0. A namespace is rejected
        before it takes the last room, so the others still get through.""",
        rate_by_namespace("bosingak_namespace_rejections_total"),
        width=6,
    ),
    graph(
        "Shared nodes",
        "short",
        """1 while several namespaces use a node, so that they take turns and leave room for each other. Normal is 1
        with several teams, and 0 with one.""",
        query(f"max by (node) (bosingak_shared{{{NODES}}})", "node {{node}}"),
        width=6,
    ),
    row("Who fills the disks"),
    graph(
        "Stored bytes",
        "bytes",
        """The estimated size of each namespace, on the node where it is largest. Unattributed bytes belong to no single
        namespace. Normal is a level that follows the pending and retained triggers. It falls after a compaction.""",
        [
            max_by_namespace("bosingak_namespace_stored_bytes"),
            query(f"max(bosingak_unattributed_bytes{{{NODES}}})", "unattributed"),
        ],
        width=12,
    ),
    graph(
        "Bytes of dead letters",
        "bytes",
        """The dead letters among the stored bytes. Normal is near 0. No quota limits them, and they stay until they are
        requeued or dropped, as with `bosingak bulk drop`.""",
        max_by_namespace("bosingak_namespace_dead_letter_bytes"),
        width=12,
    ),
]

DASHBOARD: dict[str, Any] = dashboard(
    "bosingak-teams",
    "What each namespace uses, and whether it is held back. Beyond 200 namespaces, the rest are summed as other.",
    PANELS,
)
