"""The reports of one folder as Markdown."""

import os
import platform
from collections.abc import Iterable, Iterator
from pathlib import Path
from statistics import median

import rows
from figures import FIGURES, FLOORS, MEMORY, Figure
from rows import Reports

NONE = "-"


def page(reports: Reports, problems: list[str]) -> str:
    """Returns everything that was measured, and the runs that have failed."""
    compared = "median (least to most)" + ("|baseline|ratio" if has_baseline(reports) else "")
    parts = [
        machine(reports),
        table(f"work|row|rounds|{compared}", results(reports)),
        table(f"peak memory of|{compared}", memory(reports)),
        table("floor|bound|measured|holds", floors(reports)),
        table("processor time for a trigger|nodes|executors|generator", burst_shares(reports)),
        table("processor time for a gift|nodes|executors|fake providers|generator", gift_shares(reports)),
        table("work|command|measured", scenarios(reports)),
        "\n".join(f"- **Failed:** {problem}" for problem in problems),
    ]
    return "\n\n".join(part for part in parts if part) + "\n"


def table(head: str, cells: Iterable[list[str]]) -> str:
    columns, lines = head.split("|"), list(cells)
    return "\n".join(f"| {' | '.join(line)} |" for line in [columns, ["---"] * len(columns), *lines]) if lines else ""


def machine(reports: Reports) -> str:
    names = [line for line in Path("/proc/cpuinfo").read_text().splitlines() if line.startswith("model name")]
    model = names[0].partition(":")[2].strip() if names else platform.machine()
    delayed = {name for row in rows.COMPARED["delayed"] for name in (row.name, row.baseline)}
    every = [report for name, rounds in reports.items() if name not in delayed for report in rounds]
    parts = [f"{os.cpu_count()} cores ({model})"]
    if disks := [report for report in every if report.get("sync_p50_ms")]:
        parts += [disks[0]["file_system"], f"a sync takes {median(it['sync_p50_ms'] for it in disks):.2f} ms"]
    return ", ".join([*parts, *sorted({report["version"] for report in every if "version" in report})]) + "."


def has_baseline(reports: Reports) -> bool:
    return any(row.baseline in reports for group in rows.COMPARED.values() for row in group)


def spread(reports: Reports, figure: Figure) -> str:
    values, form = figure.values(reports), figure.unit.form
    if not values:
        return NONE
    middle = f"{median(values):{form}}{figure.unit.text}"
    return middle if len(values) == 1 else f"{middle} ({min(values):{form}} to {max(values):{form}})"


def spreads(reports: Reports, figure: Figure) -> list[str]:
    if not has_baseline(reports):
        return [spread(reports, figure)]
    ratio = figure.ratio_to(figure.baseline, reports)
    return [spread(reports, figure), spread(reports, figure.baseline), NONE if ratio is None else f"{ratio:.2f}"]


def results(reports: Reports) -> Iterator[list[str]]:
    for figure in FIGURES.values():
        if values := figure.values(reports):
            yield [figure.work, f"`{figure.row.name}`", f"{len(values)}", *spreads(reports, figure)]


def memory(reports: Reports) -> Iterator[list[str]]:
    return ([figure.work, *spreads(reports, figure)] for figure in MEMORY if figure.values(reports))


def floors(reports: Reports) -> Iterator[list[str]]:
    for floor in FLOORS:
        if (measured := floor.measured(reports)) is not None:
            work = f"memory of {floor.figure.work}" if floor.figure in MEMORY else floor.figure.work
            yield [
                f"{work} ÷ {floor.other.work}" if floor.other else work,
                f"at {'least' if floor.is_lower_bound else 'most'} {floor.bound}",
                floor.shown(measured),
                "yes" if floor.holds(measured) else "**no**",
            ]


def burst_shares(reports: Reports) -> Iterator[list[str]]:
    for row in (rows.BURST, *rows.named("burst-one-node"), rows.BURST_POLLED):
        if rounds := reports.get(row.name):
            parts = ("nodes", "executors", "generator")
            each = [median(1e6 * it["processor_seconds_burst"][part] / it["count"] for it in rounds) for part in parts]
            yield [f"`{row.name}`", *microseconds(each, ".1f")]


def gift_shares(reports: Reports) -> Iterator[list[str]]:
    """Busy processors over gifts a second is processor time for one gift."""
    for row in rows.COMPARED["gifts"]:
        if rounds := reports.get(row.name):
            for phase, field in (("reserving", "throughput_per_s"), ("sending", "gifts_sent_per_s")):
                parts = ("nodes", "executors", "providers", "generator")
                each = [median(1e6 * it[f"processors_{phase}"][part] / it[field] for it in rounds) for part in parts]
                yield [f"`{row.name}`, {phase}", *microseconds(each, ",.0f")]
            for phase in ("preparing", "settling"):
                nodes = median(it[f"node_us_per_gift_{phase}"] for it in rounds)
                yield [f"`{row.name}`, {phase}", f"{nodes:,.0f} µs", NONE, NONE, NONE]


def microseconds(times: list[float], form: str) -> list[str]:
    return [f"{time:{form}} µs ({100 * time / sum(times):.0f} %)" for time in times]


def scenarios(reports: Reports) -> Iterator[list[str]]:
    for scenario in rows.SCENARIOS:
        for report in reports.get(scenario.name, []):
            yield [scenario.work, f"`{scenario.command}`", scenario.shown.format_map(report)]
        for report in reports.get(scenario.row.baseline, []):
            yield [f"{scenario.work} (baseline)", f"`{scenario.command}`", scenario.shown.format_map(report)]
