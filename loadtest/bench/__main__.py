"""One run of every measurement in docs/internals/performance.md. `./dev bench` calls this.

It leaves each report as JSON and as text, the tables in table.md, and a chart in peers.svg.
Exit code 0: every run had a good verdict; a missed floor is shown in the table.
1: a run failed or a peer is missing. 2: wrong usage.
"""

import argparse
import json
import os
import shutil
import subprocess
import sys
import tempfile
from datetime import UTC, datetime
from pathlib import Path

sys.dont_write_bytecode = True

import chart
import postgres
import table
from rows import BURST_COUNT, COMPARED, ETCD, ONCE, POSTGRES, Report, Reports, Row

PROGRAMS = ("bosingakd", "bosingak-executor")


def programs(text: str) -> Path:
    """A folder that has the programs to measure."""
    folder = Path(text).resolve()
    for name in PROGRAMS:
        if not os.access(folder / name, os.X_OK):
            raise argparse.ArgumentTypeError(f"expected a folder with {' and '.join(PROGRAMS)}; {name} is missing")
    return folder


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="./dev bench", description="Writes the tables of docs/internals/performance.md."
    )
    add = parser.add_argument
    add("reports", nargs="?", type=Path, metavar="DIR", help="where the reports go (default: bench-TIME)")
    add("--from", dest="programs", type=programs, metavar="FOLDER", help="measure these programs, not ./dev build's")
    add("--baseline", type=programs, metavar="FOLDER", help="programs of another commit, measured in turns with ours")
    add("--rounds", type=int, choices=range(1, 21), default=3, metavar="N", help="of compared rows (default: 3)")
    add("--compare-only", action="store_true", help="leave out the rows that run once")
    add("--data", type=Path, default="/var/tmp", metavar="DIR", help="a real disk for the nodes (default: /var/tmp)")
    add("--generator", type=Path, required=True, help=argparse.SUPPRESS)
    given = parser.parse_args()
    if not given.data.is_dir():
        parser.error(f"--data {given.data}: expected a directory")
    return given


class Run:
    """Runs rows, and keeps their reports."""

    def __init__(self, generator: Path, folder: Path, data: Path) -> None:
        self.generator, self.folder, self.data = generator, folder, data
        self.reports: Reports = {}
        self.problems: list[str] = []

    def measure(self, row: Row, name: str, programs: Path) -> None:
        stem = f"{name}.{len(self.reports.get(name, [])) + 1}"
        print(f"==> {stem}: {row.command}", file=sys.stderr, flush=True)
        try:
            self.reports.setdefault(name, []).append(self.report(row, self.folder / stem, programs))
        except (OSError, RuntimeError, subprocess.SubprocessError) as error:
            self.problems.append(f"{name}: {error}")
            print(f"    failed: {error}", file=sys.stderr)

    def report(self, row: Row, stem: Path, programs: Path) -> Report:
        path, log = Path(f"{stem}.json"), Path(f"{stem}.txt")
        if row is POSTGRES:
            path.write_text(json.dumps(postgres.burst(BURST_COUNT, self.data)))
        else:
            if row is ETCD and not shutil.which("etcd"):
                raise RuntimeError("etcd is not installed (Debian: etcd-server)")
            command = [str(self.generator), *row.command.split(), "--dir", str(self.data), "--report", str(path)]
            environment = {**os.environ, "BOSINGAK_BIN_DIR": str(programs)}
            with log.open("w") as output:
                code = subprocess.run(command, env=environment, stdout=output, stderr=output, check=False).returncode
            if code != 0:
                raise RuntimeError(f"exit code {code}, see {log.name}")
        report: Report = json.loads(path.read_text())
        return report


def main() -> int:
    given = arguments()
    began = datetime.now(UTC)
    folder = (given.reports or Path(f"bench-{began:%Y%m%dT%H%M%SZ}")).resolve()
    folder.mkdir(parents=True, exist_ok=True)
    ours = given.programs or given.generator.parent
    with tempfile.TemporaryDirectory(prefix="bosingak-bench-", dir=given.data) as data:
        # PostgreSQL does not run as root.
        os.chmod(data, 0o711)
        run = Run(given.generator, folder, Path(data))
        for number in range(given.rounds):
            for row in COMPARED:
                turns = [(row.name, ours)]
                if given.baseline and row.has_baseline:
                    turns.append((row.baseline, given.baseline))
                # Whoever runs second finds a warmer machine, so the order alternates.
                for name, programs in turns[:: -1 if number % 2 else 1]:
                    run.measure(row, name, programs)
        for row in [] if given.compare_only else ONCE:
            run.measure(row, row.name, ours)
    text = table.page(run.reports, run.problems, began, datetime.now(UTC))
    (folder / "table.md").write_text(text, encoding="utf-8")
    (folder / "peers.svg").write_text(chart.svg(run.reports), encoding="utf-8")
    print(text)
    print(f"==> reports, table.md and peers.svg are in {folder}", file=sys.stderr)
    return 1 if run.problems else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
