"""The comparison with the peers, as a bar chart in SVG."""

from statistics import median
from xml.sax.saxutils import escape

from rows import BURST_COUNT, FIGURES, Figure, Reports
from table import values

# Each group has a title, and bars of a label and a figure.
GROUPS = (
    ("Single writes a second", (("Bosingak, 3 nodes", "schedule"), ("etcd, 3 members", "etcd"))),
    ("Batched writes a second", (("Bosingak, 3 nodes", "schedule-batch"), ("etcd, 3 members", "etcd-batch"))),
    (
        f"Jobs completed a second, in a burst of {BURST_COUNT:,}",
        (("Bosingak, 3 nodes", "burst"), ("Bosingak, 1 node", "burst-one-node"), ("PostgreSQL, 1 node", "postgres")),
    ),
)
WIDTH, LABEL_WIDTH, BAR_WIDTH, LINE = 640, 160, 380, 26


def per_second(reports: Reports, figure: Figure) -> float | None:
    found = values(reports, figure)
    if not found:
        return None
    return BURST_COUNT / median(found) if figure.is_time else median(found)


def svg(reports: Reports) -> str:
    """Each group has its own scale, which starts at zero. A figure that was not measured has no bar."""
    parts: list[str] = []
    y = 0
    for title, bars in GROUPS:
        rates = [(label, rate) for label, name in bars if (rate := per_second(reports, FIGURES[name]))]
        if not rates:
            continue
        y += LINE + 6
        parts.append(f'<text x="12" y="{y}" font-weight="bold">{escape(title)}</text>')
        for label, rate in rates:
            y += LINE
            width = round(BAR_WIDTH * rate / max(rate for _, rate in rates))
            colour = "#1f5fbf" if label.startswith("Bosingak") else "#8c959f"
            parts += [
                f'<text x="12" y="{y}">{escape(label)}</text>',
                f'<rect x="{LABEL_WIDTH}" y="{y - 14}" width="{width}" height="18" fill="{colour}"/>',
                f'<text x="{LABEL_WIDTH + width + 8}" y="{y}">{rate:,.0f}</text>',
            ]
    head = (
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{y + 20}"'
        ' font-family="sans-serif" font-size="14" fill="#1f2328">'
    )
    return "\n".join([head, '<rect width="100%" height="100%" fill="#fff"/>', *parts, "</svg>\n"])
