"""Sales: stock, orders, waiting lines and payments."""

from typing import Any

from panels import NODES, dashboard, graph, quantiles, query, row

PANELS: list[dict[str, Any]] = [
    row("Sales that are open, or were in the last hour"),
    graph(
        "Time to opening and closing",
        "s",
        """The time until each sale opens and closes. Normal is a falling line that ends at the opening or closing
        time.""",
        query(f"max by (sale, event) (bosingak_sale_countdown_seconds{{{NODES}}}) > 0", "{{sale}} {{event}}"),
        width=6,
    ),
    graph(
        "Leader",
        "short",
        """The node that leads the partition of each sale. Normal is one line for each sale. A gap is an election,
        during which orders wait.""",
        query(
            f'count by (sale, partition, node) (bosingak_sale_countdown_seconds{{{NODES}, event="opens"}})',
            "{{sale}}: node {{node}}, partition {{partition}}",
        ),
        width=6,
    ),
    graph(
        "Payment executors",
        "short",
        """Executors of payment.confirm, for sales with a price. Normal is two or more. With none, users can pay only
        from wallets.""",
        query(f"max by (sale) (bosingak_sale_payment_executors{{{NODES}}})", "{{sale}}"),
        width=6,
    ),
    graph(
        "Sold out in",
        "s",
        """The estimated time until an item is sold out, at the current rate. Normal is a falling line, and no line
        while nothing is sold.""",
        query(
            f'max by (sale, item) (bosingak_sale_units{{{NODES}, state="free"}} / -(deriv(bosingak_sale_units{{{NODES}, state="free"}}[$__rate_interval]) < 0))',
            "{{sale}} {{item}}",
        ),
        width=6,
    ),
    graph(
        "Units left",
        "short",
        """Free, held and sold units of each item. Units are held for unpaid orders, and are released if no payment
        arrives. Normal is a falling line of free units. `bosingak sale put` with a larger stock adds units, even while
        the sale is open.""",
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
        """New orders per second, by item. Normal is a peak from the opening until the sale is sold out. One leader
        handles all orders of a sale. If the rate stays flat while requests queue up, check Raft and storage, and split
        the campaign into several sales.""",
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
        """The results of requests to place an order. Normal is a burst of placed, followed by SOLD_OUT. Many
        LIMIT_REACHED: users order again, or all callers send the same user id. Many repeated: callers retry because
        their timeout is too short. Retries and rejections are counted up to a second late.""",
        query(f"sum by (result) (rate(bosingak_sale_requests_total{{{NODES}}}[$__rate_interval]))", "{{result}}"),
        width=24,
        stack=True,
    ),
    graph(
        "Orders, by state",
        "short",
        """The number of orders in each state. Normally, pending orders are completed within minutes. Many failed orders
        mean that payments are declined or users abandon them: run `bosingak order list --sale SALE --reason TEXT`.""",
        query(f"sum by (sale, state) (bosingak_sale_orders{{{NODES}}})", "{{sale}} {{state}}"),
        width=12,
    ),
    graph(
        "Orders and gifts that need manual review",
        "short",
        """Orders and gifts that cannot be resolved automatically. Normal is no line. `bosingak order list
        --attention` and `bosingak gift attention` list them. A provider has a line at 1 while it fails.""",
        [
            query(f"sum by (namespace) (bosingak_orders_attention{{{NODES}}})", "{{namespace}} orders"),
            query(f"sum by (namespace) (bosingak_gifts_attention{{{NODES}}})", "{{namespace}} gifts"),
            query(f"max by (namespace, provider) (bosingak_provider_failing{{{NODES}}})", "{{namespace}} {{provider}}"),
        ],
        width=12,
    ),
    row("Waiting lines"),
    graph(
        "Users in the line",
        "short",
        """Users in each waiting line, by state. Normally during a rush, active and offered add up to activeMax, and
        waiting falls. Many offered and few active mean that your pages do not call EnterLine.""",
        query(f"max by (sale, state) (bosingak_line_places{{{NODES}}})", "{{sale}} {{state}}"),
        width=8,
    ),
    graph(
        "Users entering",
        "ops",
        """Users who enter the sale from its line, per second. Normal is at least activeMax divided by activeFor while
        users are waiting.""",
        query(f"sum by (sale) (rate(bosingak_line_entered_total{{{NODES}}}[$__rate_interval]))", "{{sale}}"),
        width=8,
    ),
    graph(
        "Call latency",
        "s",
        """The 99th percentile of the latency. Normal is a few milliseconds, but PayOrder also waits for the provider.
        If orders are slow, check "Log sync time" on Raft and storage.""",
        quantiles(
            "bosingak_call_seconds",
            'method=~"PlaceOrder|PayOrder|JoinLine|GetPlace"',
            ["method"],
            "{{method}}",
            of=(0.99,),
        ),
        width=8,
    ),
    row("Payments for orders"),
    graph(
        "Payments, by outcome",
        "ops",
        """Normal is mostly captured, with a few percent declined. not_reached and unknown indicate a problem with the
        provider.""",
        query(
            f"sum by (provider, outcome) (rate(bosingak_payments_total{{{NODES}}}[$__rate_interval]))",
            "{{provider}} {{outcome}}",
        ),
        width=8,
    ),
    graph(
        "Unknown payments",
        "short",
        """Payments whose result is unknown. Their orders keep their units while executors query the provider. Normal is
        0.""",
        query(f"sum(bosingak_payments_unknown{{{NODES}}})", "unknown"),
        width=8,
    ),
    graph(
        "Oldest unknown payment",
        "s",
        """The age of the oldest payment without a result. Normal is 0, or a few seconds. After ten minutes, an operator
        can resolve it with `bosingak payment resolve`.""",
        query(f"max(bosingak_payment_unknown_age_seconds{{{NODES}}})", "oldest"),
        width=8,
    ),
    graph(
        "Wallet balances",
        "short",
        """The sum of all wallet balances, in won. Normal is the same sum as in `bosingak payment reconcile`.""",
        query(f"sum by (namespace) (bosingak_wallet_won{{{NODES}}})", "{{namespace}}"),
        width=12,
    ),
    graph(
        "Cross-partition requests",
        "short",
        """Debits and refunds that the wallet's partition has not yet responded to. Normal is near 0. It grows while a
        partition has no leader.""",
        query(f"sum by (partition) (bosingak_remote_steps{{{NODES}}})", "from partition {{partition}}"),
        width=12,
    ),
]

DASHBOARD: dict[str, Any] = dashboard(
    "bosingak-sales",
    "Stock, orders, waiting lines and payments of sales. docs/commerce/sales.md explains the terms.",
    PANELS,
)
