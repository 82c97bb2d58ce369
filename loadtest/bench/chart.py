"""The comparisons as a bar chart in SVG."""

from xml.sax.saxutils import escape

from figures import FIGURES, RATE, Figure
from rows import BURST_COUNT, Reports

OURS, PEER = "#1f5fbf", "#8c959f"
# A label, a figure and a colour.
Bar = tuple[str, Figure, str]


def ours(figure: str, label: str = "Bosingak") -> Bar:
    return label, FIGURES[figure], OURS


def peer(figure: str, label: str) -> Bar:
    return label, FIGURES[figure], PEER


def calls(callers: int) -> tuple[Bar, ...]:
    return (
        ours(f"calls-{callers}", "any node"),
        ours(f"one-partition-{callers}", "one partition"),
        peer(f"etcd-{callers}", "etcd"),
    )


PANELS = {
    "Single calls, 256 callers": calls(256),
    "Single calls, 16 callers": calls(16),
    "One caller's latency, p50": calls(1),
    f"A burst of {BURST_COUNT:,} jobs": (ours("burst"), peer("postgres", "PostgreSQL")),
    "Writes in bulk": (ours("stream", "streams"), ours("batch", "batches"), peer("etcd-batch", "etcd, batches")),
    "Scheduling from Python": (
        ours("python-many", "schedule_many"),
        ours("python-loop", "in a loop"),
        peer("dramatiq-loop", "Dramatiq"),
    ),
    "A Python worker": (ours("python-worker"), peer("dramatiq-worker", "Dramatiq")),
    "Scheduling from TypeScript": (ours("typescript-many", "scheduleMany"), peer("bullmq-many", "BullMQ, addBulk")),
    "A TypeScript worker": (ours("typescript-worker"), peer("bullmq-worker", "BullMQ")),
    "A Java worker, 20 threads": (ours("java-20"), peer("db-scheduler-20", "db-scheduler")),
}
NOTES = (
    "Blue: Bosingak, which writes three copies.",
    "Grey: etcd writes three copies. PostgreSQL, Dramatiq,",
    "BullMQ and db-scheduler write one.",
    "Each panel has its own scale.",
)
COLUMNS, MARGIN, PANEL_WIDTH, LABEL_WIDTH, BAR_WIDTH, LINE = 2, 16, 420, 120, 200, 24


def panel(reports: Reports, title: str, bars: tuple[Bar, ...]) -> list[str]:
    """Returns the lines of a panel, each at the origin. Its scale starts at zero."""
    measured = [(bar, value) for bar in bars if (value := bar[1].median(reports))]
    if not measured:
        return []
    unit, largest = bars[0][1].unit, max(value for _, value in measured)
    hint = "" if unit is RATE else '<tspan font-weight="normal" dx="5">(shorter is better)</tspan>'
    lines = [f'<text font-weight="bold">{escape(title)}{hint}</text>']
    for (label, _, colour), value in measured:
        width = max(round(BAR_WIDTH * value / largest), 1)
        lines.append(
            f'<text>{escape(label)}</text><rect x="{LABEL_WIDTH}" y="-13" width="{width}" height="17" fill="{colour}"/>'
            f'<text x="{LABEL_WIDTH + width + 8}">{value:{unit.form}}{unit.text}</text>'
        )
    return lines


def svg(reports: Reports) -> str:
    """Returns the chart. A figure that was not measured has no bar."""
    panels = [lines for title, bars in PANELS.items() if (lines := panel(reports, title, bars))]
    panels.append([f'<text fill="#59636e">{escape(note)}</text>' for note in NOTES])
    parts: list[str] = []
    y = MARGIN + LINE // 2
    for first in range(0, len(panels), COLUMNS):
        neighbours = panels[first : first + COLUMNS]
        for column, lines in enumerate(neighbours):
            x = MARGIN + column * PANEL_WIDTH
            parts += [f'<g transform="translate({x} {y + LINE * at})">{line}</g>' for at, line in enumerate(lines)]
        y += LINE * max(map(len, neighbours)) + MARGIN
    head = (
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{MARGIN + COLUMNS * PANEL_WIDTH}" height="{y - LINE}"'
        ' font-family="sans-serif" font-size="14" fill="#1f2328">'
    )
    return "\n".join([head, '<rect width="100%" height="100%" fill="#fff"/>', *parts, "</svg>\n"])
