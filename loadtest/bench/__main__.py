"""Makes the measurements of docs/internals/performance.md. `./dev bench` calls this.

It leaves each report and log, the tables in table.md, and a chart in peers.svg.
Exit code 0: every run had a good verdict; a missed floor is shown in the table.
1: a run failed or a peer is missing. 2: wrong usage.
"""

import argparse
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from datetime import UTC, datetime
from functools import cache
from pathlib import Path
from typing import NamedTuple

sys.dont_write_bytecode = True

import chart
import clients
import delays
import java
import java_table
import pollers
import postgres
import rows
import services
import table
from folder import Folder
from rows import Report, Row

PROGRAMS = ("bosingakd", "bosingak-executor")
FAILURES = (OSError, RuntimeError, subprocess.SubprocessError)


class Run(NamedTuple):
    """One round of a row, with our programs or with those of the baseline."""

    row: Row
    report_name: str
    programs: Path


def programs(text: str) -> Path:
    """A folder that has the programs to measure."""
    folder = Path(text).resolve()
    for name in PROGRAMS:
        if not os.access(folder / name, os.X_OK):
            raise argparse.ArgumentTypeError(f"expected a folder with {' and '.join(PROGRAMS)}; {name} is missing")
    return folder


def selection(text: str) -> list[Row]:
    """The rows of a list of names."""
    names = text.split(",")
    for name in names:
        if not rows.named(name):
            raise argparse.ArgumentTypeError(f"'{name}' is neither a row nor a group; --help lists them")
    return [row for name in names for row in rows.named(name)]


def arguments() -> argparse.Namespace:
    groups = (f"  {name}: {', '.join(row.name for row in group)}" for name, group in rows.GROUPS.items())
    parser = argparse.ArgumentParser(
        prog="./dev bench",
        description="Writes the tables of docs/internals/performance.md. They include all reports that DIR has.",
        epilog="\n".join(["groups and their rows:", *groups]),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    add = parser.add_argument
    add("reports", nargs="?", type=Path, metavar="DIR", help="where the reports go (default: bench-TIME)")
    add("--only", type=selection, action="extend", metavar="NAME,...", help="run only these rows and groups")
    add("--rounds", type=int, choices=range(21), default=3, metavar="N", help="default: 3; scenarios run at most once")
    add("--from", dest="programs", type=programs, metavar="FOLDER", help="measure these programs, not ./dev build's")
    add("--baseline", type=programs, metavar="FOLDER", help="programs of another commit, measured in turns with ours")
    add("--data", type=Path, default="/var/tmp", metavar="DIR", help="a real disk for the nodes (default: /var/tmp)")
    add("--saved-night", type=Path, metavar="DIR", help="keep the reserved gifts of `midnight` here for later calls")
    add("--generator", type=Path, required=True, help=argparse.SUPPRESS)
    given = parser.parse_args()
    if not given.data.is_dir():
        parser.error(f"--data {given.data}: expected a directory")
    return given


def turns(given: argparse.Namespace) -> Iterator[Run]:
    """Yields each run in order."""
    ours = given.programs or given.generator.parent
    wanted = [row for group in rows.GROUPS.values() for row in group if not given.only or row in given.only]
    repeated: list[Run] = []
    once: list[Run] = []
    for row in wanted:
        runs = once if row in rows.GROUPS["scenarios"] else repeated
        if given.baseline and not row.is_peer:
            runs.append(Run(row, row.baseline, given.baseline))
        runs.append(Run(row, row.name, ours))
    for number in range(given.rounds):
        # A run is affected by the one before it, so every other round goes backwards.
        yield from repeated[:: -1 if number % 2 else 1]
    if given.rounds:
        yield from once


@cache
def java_class_path() -> str:
    return java.build()


def measure_java(row: Row, generator: Path, programs: Path, data: Path, log: Path) -> Report:
    [java_row] = (it for it in java_table.rows(java_table.FULL) if it.name == row.name)
    # java.py has its own names for its files, so they get a folder for each round.
    given = argparse.Namespace(reports=log.with_suffix(""), programs=programs, generator=generator)
    given.reports.mkdir(exist_ok=True)
    return java.measure(java_row, given, "" if java_row.is_rust else java_class_path(), data, float("inf"))


def measure(row: Row, given: argparse.Namespace, programs: Path, data: Path, log: Path) -> Report:
    """Runs one row. Fails unless its verdict is good."""
    generator = given.generator.resolve()
    if row is rows.POSTGRES:
        return postgres.burst(rows.BURST_COUNT, data)
    if row in clients.SIDES:
        return clients.measure(row, programs, data, log)
    if row is rows.KEY or row in rows.LIGHT_LOADS:
        return pollers.measure(row, programs, data, log)
    if row in rows.SERVICES:
        return services.measure(rows.SERVICES[row], programs, data, log)
    if not row.command:
        return measure_java(row, generator, programs, data, log)
    if row.command.startswith("etcd") and not shutil.which("etcd"):
        raise RuntimeError("etcd is not installed (Debian: etcd-server)")
    path = data / "report.json"
    command = [str(generator), *row.command.split(), "--dir", str(data), "--report", str(path)]
    if row is rows.MIDNIGHT:
        # The baseline runs first, so the older programs write the data that both read.
        command += ["--saved-night", str(given.saved_night or data / "night")]
    if row.is_delayed:
        command = delays.delayed(command)
    environment = {**os.environ, "BOSINGAK_BIN_DIR": str(programs)}
    with log.open("w") as output:
        code = subprocess.run(command, env=environment, stdout=output, stderr=output, check=False).returncode
    if code != 0:
        lines = log.read_text(errors="replace").splitlines()
        reasons = [line for line in lines if line.startswith(("verdict: BAD", "error: "))]
        raise RuntimeError("; ".join([f"exit code {code}, see {log.name}", *reasons]))
    report: Report = json.loads(path.read_text())
    return report


def main() -> int:
    given = arguments()
    folder = Folder((given.reports or Path(f"bench-{datetime.now(UTC):%Y%m%dT%H%M%SZ}")).resolve())
    # An unreadable report fails here, and not after the runs.
    folder.reports()
    code = 0
    with tempfile.TemporaryDirectory(prefix="bosingak-bench-", dir=given.data.resolve()) as data:
        # PostgreSQL does not run as root.
        os.chmod(data, 0o711)
        for row, name, programs in turns(given):
            stem, began = folder.next_round(name), time.monotonic()
            print(f"==> {stem} {row.command}".rstrip(), file=sys.stderr, flush=True)
            try:
                folder.keep(stem, measure(row, given, programs, Path(data), folder.log(stem)))
                print(f"    took {time.monotonic() - began:.0f} s", file=sys.stderr)
            except FAILURES as error:
                folder.keep_failure(stem, str(error))
                print(f"    failed: {error}", file=sys.stderr)
                code = 1
    reports = folder.reports()
    text = table.page(reports, folder.problems())
    (folder.path / "table.md").write_text(text, encoding="utf-8")
    (folder.path / "peers.svg").write_text(chart.svg(reports), encoding="utf-8")
    print(text)
    print(f"==> reports, table.md and peers.svg are in {folder.path}", file=sys.stderr)
    return code


if __name__ == "__main__":
    # An exception lets the servers be stopped.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    try:
        sys.exit(main())
    except FAILURES as failure:
        sys.exit(f"error: {failure}")
    except KeyboardInterrupt:
        sys.exit(130)
