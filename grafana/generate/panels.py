"""Building blocks for dashboards, and the layout of their panels.

Every panel needs a unit, and a description that states the normal value and what to do otherwise. Panels are placed
from left to right in a grid of 24 columns.
"""

from collections.abc import Sequence
from typing import Any

Json = dict[str, Any]

DATASOURCE = {"type": "prometheus", "uid": "${datasource}"}

# The uid and title of every dashboard, for the links between them.
DASHBOARDS = {
    "bosingak-overview": "Bosingak / Overview",
    "bosingak-tonight": "Bosingak / Tonight",
    "bosingak-raft-storage": "Bosingak / Raft and storage",
    "bosingak-wheel-executors": "Bosingak / Wheel and executors",
    "bosingak-sales": "Bosingak / Sales",
    "bosingak-teams": "Bosingak / Teams",
}

# Label matchers for the selected nodes, and for the whole selected cluster.
NODES = 'cluster="$cluster", node=~"$node"'
CLUSTER = 'cluster="$cluster"'

COLUMNS = 24

# ALERTS has no series while nothing fires. The fallback gives 0 only if the rules are loaded and a node is scraped.
ALERTS_FIRING = f"""sum(ALERTS{{alertname=~"Bosingak.*", alertstate="firing", cluster=~"$cluster|"}})
    or 0 * count(cluster_partition:bosingak_raft_term:max{{{CLUSTER}}})"""


def with_all_leaders(expr: str) -> str:
    """Returns no value unless the leader of every partition reports. A sum without one of them would look too good."""
    is_leader = f"bosingak_raft_is_leader{{{CLUSTER}}}"
    reporting = f"bosingak_overdue_triggers{{{CLUSTER}}} and on (node, partition) {is_leader} == 1"
    return f"({expr}) unless on () (max by (partition) ({is_leader}) unless on (partition) ({reporting}))"


def query(expr: str, legend: str = "", instant: bool = False) -> Json:
    """Returns a query. `legend` uses Grafana's syntax, such as `{{node}}`."""
    return {"expr": " ".join(expr.split()), "legend": legend, "instant": instant}


def quantiles(
    metric: str, labels: str, by: Sequence[str], legend: str, of: Sequence[float] = (0.5, 0.99)
) -> list[Json]:
    """Returns queries for the quantiles of a histogram, grouped by the labels `by`.

    Buckets are summed before the quantile is taken: a mean or maximum of quantiles is meaningless.
    """
    kept = ", ".join([*by, "le"])
    labels = f"{NODES}, {labels}" if labels else NODES
    names = {0.5: "p50", 0.99: "p99", 0.999: "p99.9"}
    return [
        query(
            f"histogram_quantile({q}, sum by ({kept}) (rate({metric}_bucket{{{labels}}}[$__rate_interval])))",
            f"{names[q]} {legend}".strip(),
        )
        for q in of
    ]


def _panel(
    kind: str,
    title: str,
    unit: str,
    about: str,
    queries: Json | list[Json],
    width: int,
    height: int,
    defaults: Json,
    options: Json,
    transformations: Sequence[Json] = (),
) -> Json:
    queries = [queries] if isinstance(queries, dict) else queries
    targets = [
        {
            "datasource": DATASOURCE,
            "editorMode": "code",
            "expr": one["expr"],
            "format": "table" if transformations else "time_series",
            "instant": one["instant"],
            "range": not one["instant"],
            "legendFormat": one["legend"] or "__auto",
            "refId": chr(ord("A") + place),
        }
        for place, one in enumerate(queries)
    ]
    panel = {
        "type": kind,
        "title": title,
        "description": " ".join(about.split()),
        "datasource": DATASOURCE,
        "gridPos": {"w": width, "h": height},
        "targets": targets,
        "fieldConfig": {"defaults": {"unit": unit, **defaults}, "overrides": []},
        "options": options,
    }
    if transformations:
        panel["transformations"] = list(transformations)
    return panel


def _steps(good: float | None, bad: float | None, bad_is_low: bool = False) -> list[Json]:
    """Returns color thresholds: red from `bad` upwards, or below `good` if `bad_is_low`."""
    if bad_is_low:
        return [{"color": "red", "value": None}, {"color": "green", "value": good}]
    return [{"color": "green", "value": None}, {"color": "red", "value": bad}]


def graph(
    title: str,
    unit: str,
    about: str,
    queries: Json | list[Json],
    width: int = 8,
    height: int = 8,
    stack: bool = False,
    red_from: float | None = None,
) -> Json:
    """Returns a time series panel. `red_from` draws the line at which an alert fires."""
    custom = {
        "drawStyle": "line",
        "lineWidth": 1,
        "fillOpacity": 20 if stack else 5,
        "showPoints": "never",
        "spanNulls": False,
        "stacking": {"mode": "normal" if stack else "none", "group": "A"},
        "thresholdsStyle": {"mode": "off" if red_from is None else "dashed"},
    }
    defaults: Json = {"min": 0, "custom": custom, "thresholds": {"mode": "absolute", "steps": _steps(None, red_from)}}
    if red_from is None:
        defaults["thresholds"]["steps"] = [{"color": "green", "value": None}]
    options = {
        "legend": {"showLegend": True, "displayMode": "list", "placement": "bottom", "calcs": []},
        "tooltip": {"mode": "multi", "sort": "desc"},
    }
    return _panel("timeseries", title, unit, about, queries, width, height, defaults, options)


def signed_graph(*arguments: Any, **named: Any) -> Json:
    """Returns a time series panel that allows negative values."""
    panel = graph(*arguments, **named)
    del panel["fieldConfig"]["defaults"]["min"]
    return panel


def number(
    title: str,
    unit: str,
    about: str,
    expr: str,
    width: int = 4,
    height: int = 4,
    red_from: float | None = None,
    green_from: float | None = None,
    decimals: int | None = None,
) -> Json:
    """Returns a panel with one current value. If there is none, it shows "No data" instead of an earlier value."""
    if "[$__range]" in expr:
        # A range still holds samples after the last node has stopped responding.
        expr = f"({expr}) and on () bosingak_build_info{{{NODES}}}"
    steps = [{"color": "blue", "value": None}]
    if red_from is not None:
        steps = _steps(None, red_from)
    if green_from is not None:
        steps = _steps(green_from, None, bad_is_low=True)
    missing = {"type": "special", "options": {"match": "null+nan", "result": {"text": "No data", "color": "orange"}}}
    defaults: Json = {"thresholds": {"mode": "absolute", "steps": steps}, "mappings": [missing]}
    if decimals is not None:
        defaults["decimals"] = decimals
    options = {
        "reduceOptions": {"calcs": ["last"], "fields": "", "values": False},
        "colorMode": "value",
        "graphMode": "none",
        "justifyMode": "auto",
        "textMode": "value",
        "orientation": "auto",
        "wideLayout": True,
        "showPercentChange": False,
        "percentChangeColorMode": "standard",
    }
    return _panel("stat", title, unit, about, [query(expr, instant=True)], width, height, defaults, options)


def bars(title: str, unit: str, about: str, expr: str, by: str, width: int = 8, height: int = 8) -> Json:
    """Returns a bar chart of current values, with one bar for each value of the label `by`, sorted by it."""
    defaults = {
        "min": 0,
        "custom": {"fillOpacity": 60, "lineWidth": 1},
        "thresholds": {"mode": "absolute", "steps": [{"color": "blue", "value": None}]},
    }
    options = {
        "xField": by,
        "orientation": "vertical",
        "showValue": "auto",
        "barWidth": 0.97,
        "groupWidth": 0.7,
        "fullHighlight": False,
        "xTickLabelRotation": 0,
        "xTickLabelMaxLength": 0,
        "stacking": "none",
        "legend": {"showLegend": False, "displayMode": "list", "placement": "bottom", "calcs": []},
        "tooltip": {"mode": "single", "sort": "none"},
    }
    transformations = [
        {"id": "organize", "options": {"excludeByName": {"Time": True}}},
        {"id": "sortBy", "options": {"sort": [{"field": by, "desc": False}]}},
    ]
    return _panel(
        "barchart", title, unit, about, [query(expr, instant=True)], width, height, defaults, options, transformations
    )


def row(title: str) -> Json:
    """Returns a heading for the panels that follow."""
    return {"type": "row", "title": title, "collapsed": False, "panels": [], "gridPos": {"w": COLUMNS, "h": 1}}


def _place(panels: list[Json]) -> list[Json]:
    """Assigns an id and a grid position to every panel."""
    x = y = tallest = 0
    for number_, panel in enumerate(panels, start=1):
        size = panel["gridPos"]
        if x + size["w"] > COLUMNS or panel["type"] == "row":
            x, y, tallest = 0, y + tallest, 0
        panel["id"] = number_
        panel["gridPos"] = {"x": x, "y": y, "w": size["w"], "h": size["h"]}
        x, tallest = x + size["w"], max(tallest, size["h"])
    return panels


def _variables() -> list[Json]:
    def of_label(name: str, label: str, selector: str, multi: bool) -> Json:
        variable = {
            "type": "query",
            "name": name,
            "label": label,
            "datasource": DATASOURCE,
            "query": {"query": f"label_values({selector}, {name})", "refId": "variable"},
            "refresh": 2,
            "sort": 3,
            "multi": multi,
            "includeAll": multi,
            "hide": 0,
        }
        if multi:
            variable["allValue"] = ".*"
            variable["current"] = {"text": ["All"], "value": ["$__all"]}
        return variable

    return [
        {"type": "datasource", "name": "datasource", "label": "Data source", "query": "prometheus", "hide": 0},
        of_label("cluster", "Cluster", "bosingak_build_info", multi=False),
        of_label("node", "Node", 'bosingak_build_info{cluster="$cluster"}', multi=True),
    ]


def dashboard(uid: str, about: str, panels: list[Json], span: str = "1h") -> Json:
    """Returns a dashboard. Never change its uid, because links and bookmarks contain it."""
    links = [
        {
            "type": "link",
            "title": title.removeprefix("Bosingak / "),
            "url": f"/d/{other}",
            "keepTime": True,
            "includeVars": True,
            "targetBlank": False,
            "asDropdown": False,
            "icon": "dashboard",
            "tooltip": "",
            "tags": [],
        }
        for other, title in DASHBOARDS.items()
        if other != uid
    ]
    return {
        "uid": uid,
        "title": DASHBOARDS[uid],
        "description": about,
        "tags": ["bosingak"],
        "schemaVersion": 39,
        "version": 1,
        "editable": True,
        "graphTooltip": 1,
        "refresh": "10s",
        "time": {"from": f"now-{span}", "to": "now"},
        "timezone": "browser",
        "annotations": {"list": []},
        "links": links,
        "templating": {"list": _variables()},
        "panels": _place(panels),
    }
