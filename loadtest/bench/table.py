"""The reports of one run as Markdown."""

import os
import platform
from collections.abc import Iterable
from datetime import datetime
from pathlib import Path
from statistics import median

from rows import BURST_COUNT, BURSTS, FIGURES, FLOORS, GIFTS, ONCE, POSTGRES, TIME_FORMATS, Figure, Floor, Reports

NONE = "-"


def page(reports: Reports, problems: list[str], began: datetime, ended: datetime) -> str:
    """Everything that was measured. What was not has a dash, and the problems say why."""
    parts = [
        machine(reports, began, ended),
        table(
            "work|command|median (least to most)|baseline|times as fast", (rate(reports, it) for it in FIGURES.values())
        ),
        table("floor|at least|measured|holds", (floor(reports, it) for it in FLOORS)),
        table("processor time for a gift|nodes|executors|stand-in providers|generator", shares(reports)),
        table("processor time for a trigger|nodes|executors|generator", burst_shares(reports)),
        table("work|command|measured", once(reports)),
        "\n".join(f"- **Failed:** {problem}" for problem in problems),
    ]
    return "\n\n".join(part for part in parts if part) + "\n"


def table(head: str, rows: Iterable[list[str]]) -> str:
    columns, lines = head.split("|"), list(rows)
    return "\n".join(f"| {' | '.join(line)} |" for line in [columns, ["---"] * len(columns), *lines]) if lines else ""


def machine(reports: Reports, began: datetime, ended: datetime) -> str:
    names = [line for line in Path("/proc/cpuinfo").read_text().splitlines() if line.startswith("model name")]
    model = names[0].partition(":")[2].strip() if names else platform.machine()
    text = (
        f"Run of {began:%Y-%m-%d}, {(ended - began).total_seconds() / 60:.0f} minutes: {os.cpu_count()} cores ({model})"
    )
    if disks := [report for rounds in reports.values() for report in rounds if "sync_p50_ms" in report]:
        text += f", {disks[0]['file_system']}, a sync takes {median(it['sync_p50_ms'] for it in disks):.2f} ms"
    return text + "".join(f", {report['version']}" for report in reports.get(POSTGRES.name, [])[:1]) + "."


def values(reports: Reports, figure: Figure, of_baseline: bool = False) -> list[float]:
    name = figure.row.baseline if of_baseline else figure.row.name
    return [report[figure.field] for report in reports.get(name, [])]


def spread(figure: Figure, found: list[float]) -> str:
    if not found:
        return NONE
    form, unit = TIME_FORMATS.get(figure.field, (",.0f", "/s"))
    return f"{median(found):{form}}{unit} ({min(found):{form}} to {max(found):{form}})"


def times_as_fast(figure: Figure, ours: list[float], other: list[float]) -> float | None:
    if not ours or not other:
        return None
    ratio = median(ours) / median(other)
    return 1 / ratio if figure.is_time else ratio


def rate(reports: Reports, figure: Figure) -> list[str]:
    ours, baseline = values(reports, figure), values(reports, figure, of_baseline=True)
    ratio = times_as_fast(figure, ours, baseline)
    shown = NONE if ratio is None else f"{ratio:.2f}"
    return [figure.work, f"`{figure.row.command}`", spread(figure, ours), spread(figure, baseline), shown]


def floor(reports: Reports, it: Floor) -> list[str]:
    other = values(reports, it.other) if it.other else values(reports, it.figure, of_baseline=True)
    ratio = times_as_fast(it.figure, values(reports, it.figure), other)
    verdict = [NONE, NONE] if ratio is None else [f"{ratio:.2f}", "yes" if ratio >= it.least else "**no**"]
    return [f"{it.figure.work} against {it.other.work if it.other else 'the baseline'}", f"{it.least}", *verdict]


def shares(reports: Reports) -> Iterable[list[str]]:
    """Busy processors over gifts a second is processor time for one gift."""
    rounds = reports.get(GIFTS.name, [])
    for phase, field in (("reserving", "throughput_per_s"), ("sending", "gifts_sent_per_s")) if rounds else ():
        parts = ("nodes", "executors", "providers", "generator")
        each = [median(1e6 * it[f"processors_{phase}"][part] / it[field] for it in rounds) for part in parts]
        yield [phase, *microseconds(each, ",.0f")]


def burst_shares(reports: Reports) -> Iterable[list[str]]:
    for row in BURSTS:
        if rounds := [it["processor_seconds_burst"] for it in reports.get(row.name, [])]:
            parts = ("nodes", "executors", "generator")
            each = [median(1e6 * it[part] / BURST_COUNT for it in rounds) for part in parts]
            yield [row.work, *microseconds(each, ".1f")]


def microseconds(times: list[float], form: str) -> list[str]:
    return [f"{time:{form}} µs ({100 * time / sum(times):.0f} %)" for time in times]


def once(reports: Reports) -> Iterable[list[str]]:
    for row in ONCE:
        for report in reports.get(row.name, []):
            yield [row.work, f"`{row.command}`", row.shown.format_map(report)]
