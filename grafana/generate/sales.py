"""Sales: what is left, what became of orders and payments, and who waits."""

from typing import Any

from panels import NODES, dashboard, graph, quantiles, query, row

PANELS: list[dict[str, Any]] = [
    row("Sales that are open, or were in the last hour"),
    graph(
        "Time to opening and closing",
        "s",
        """Seconds until each sale opens and closes. Normal is a line that falls; it ends when the moment has come.""",
        query(f"max by (sale, event) (bosingak_sale_countdown_seconds{{{NODES}}}) > 0", "{{sale}} {{event}}"),
        width=6,
    ),
    graph(
        "Leader",
        "short",
        """The node that leads the partition of each sale. Normal is one line for each sale; a gap is an election, in which orders wait.""",
        query(
            f'count by (sale, partition, node) (bosingak_sale_countdown_seconds{{{NODES}, event="opens"}})',
            "{{sale}}: node {{node}}, partition {{partition}}",
        ),
        width=6,
    ),
    graph(
        "Executors of payments",
        "short",
        """Executors of payment.confirm, for sales with a price. Normal is two or more. With none, only wallets can pay.""",
        query(f"max by (sale) (bosingak_sale_payment_executors{{{NODES}}})", "{{sale}}"),
        width=6,
    ),
    graph(
        "Sold out in",
        "s",
        """When the free units are gone, if they go on at this rate. Normal is a line that falls; there is none while nothing is sold.""",
        query(
            f'max by (sale, item) (bosingak_sale_units{{{NODES}, state="free"}} / -(deriv(bosingak_sale_units{{{NODES}, state="free"}}[$__rate_interval]) < 0))',
            "{{sale}} {{item}}",
        ),
        width=6,
    ),
    graph(
        "Units left",
        "short",
        """Units that can still be ordered, by item, and those held for orders that are not paid yet. Normal is a line that falls; held units return when they are not
        paid for. `bosingak sale put` with a larger stock adds units, also while the sale is open.""",
        [
            query(f'max by (sale, item) (bosingak_sale_units{{{NODES}, state="free"}})', "{{sale}} {{item}}"),
            query(f'max by (sale, item) (bosingak_sale_units{{{NODES}, state="held"}}) > 0', "{{sale}} {{item}} held"),
            query(f'max by (sale, item) (bosingak_sale_units{{{NODES}, state="sold"}})', "{{sale}} {{item}} sold"),
        ],
        width=12,
    ),
    graph(
        "Orders",
        "ops",
        """New orders per second, by item. Normal is a peak when a sale opens, until it is sold out. All orders of a sale go through the leader of its partition: see Raft and storage when this stays flat while
        requests pile up, and make several sales of the campaign.""",
        query(
            f'sum by (sale, item) (rate(bosingak_sale_requests_total{{{NODES}, result="placed"}}[$__rate_interval]))',
            "{{sale}} {{item}}",
        ),
        width=12,
        stack=True,
    ),
    graph(
        "Requests, by result",
        "ops",
        """What became of requests to place orders. Normal is a burst of placed and then SOLD_OUT. Many LIMIT_REACHED: users who try again, or one
        user id for all. Many repeated: callers whose time-out is too short. Repeats and refusals are up to a second old.""",
        query(f"sum by (result) (rate(bosingak_sale_requests_total{{{NODES}}}[$__rate_interval]))", "{{result}}"),
        width=24,
        stack=True,
    ),
    graph(
        "Orders, by state",
        "short",
        """What orders have come to. Normal for items with a price: pending orders become completed within minutes. Many failed: payments are declined, or users give up;
        `bosingak order list --sale SALE` shows them.""",
        query(f"sum by (sale, state) (bosingak_sale_orders{{{NODES}}})", "{{sale}} {{state}}"),
        width=12,
    ),
    graph(
        "Orders that wait for a human",
        "short",
        """Orders whose payment or refund no program can settle. Normal is nothing. `bosingak order list --attention` names them.""",
        query(f"sum by (namespace) (bosingak_orders_attention{{{NODES}}})", "{{namespace}}"),
        width=12,
    ),
    row("Waiting lines"),
    graph(
        "Users in the line",
        "short",
        """Normal in a rush: active and offered add up to activeMax, and waiting falls. Many offered and few active: pages do not call EnterLine.""",
        query(f"max by (sale, state) (bosingak_line_places{{{NODES}}})", "{{sale}} {{state}}"),
        width=8,
    ),
    graph(
        "Users entering",
        "ops",
        """Users who get in per second. Normal is at least activeMax divided by activeFor while users wait.""",
        query(f"sum by (sale) (rate(bosingak_line_entered_total{{{NODES}}}[$__rate_interval]))", "{{sale}}"),
        width=8,
    ),
    graph(
        "Time of calls",
        "s",
        """Normal is milliseconds; PayOrder also waits for the provider. Slow orders: see the sync time on Raft and storage.""",
        quantiles(
            "bosingak_call_seconds",
            'method=~"PlaceOrder|PayOrder|JoinLine|GetPlace"',
            ["method"],
            "{{method}}",
            of=(0.99,),
        ),
        width=8,
    ),
    row("Payments of orders"),
    graph(
        "Payments, by outcome",
        "ops",
        """Normal is captured, with a few percent declined. not_reached and unknown mean trouble with the provider.""",
        query(
            f"sum by (provider, outcome) (rate(bosingak_payments_total{{{NODES}}}[$__rate_interval]))",
            "{{provider}} {{outcome}}",
        ),
        width=8,
    ),
    graph(
        "Unknown payments",
        "short",
        """Payments whose result nobody knows. They keep their units while the provider is asked again. Normal is 0.""",
        query(f"sum(bosingak_payments_unknown{{{NODES}}})", "unknown"),
        width=8,
    ),
    graph(
        "Oldest unknown payment",
        "s",
        """Normal is 0, or a few seconds. After ten minutes an operator may decide with `bosingak payment resolve`.""",
        query(f"max(bosingak_payment_unknown_age_seconds{{{NODES}}})", "oldest"),
        width=8,
    ),
    graph(
        "Won in wallets",
        "short",
        """What users have paid in and not spent. Normal is the same sum as in `bosingak payment reconcile`.""",
        query(f"sum by (namespace) (bosingak_wallet_won{{{NODES}}})", "{{namespace}}"),
        width=12,
    ),
    graph(
        "Steps to another partition",
        "short",
        """Debits and refunds that the partition of a wallet has not answered yet. Normal is near 0; it grows while a partition has no leader.""",
        query(f"sum by (partition) (bosingak_remote_steps{{{NODES}}})", "from partition {{partition}}"),
        width=12,
    ),
]

DASHBOARD: dict[str, Any] = dashboard(
    "bosingak-sales",
    "Stock, orders, waiting lines and payments of sales. What the words mean is in docs/guides/sales.md.",
    PANELS,
)
