"""Measures the Java client beside the Rust client and db-scheduler. `./dev bench java` calls this.

It builds the Java part, but no Rust: `python3 loadtest/bench/java.py --from FOLDER` also works. It leaves each report
and log, and the table in table.md. Exit code 0: every row was measured and verified. 1: a row failed. 2: wrong usage.
"""

import argparse
import json
import os
import secrets
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

sys.dont_write_bytecode = True

import clusters
import java_table
import nodes
import postgres
from java_table import Row
from rows import Report

MAVEN_PROJECT = Path(__file__).resolve().parents[2] / "clients/java"
BUILD_SECONDS = 600
ROW_SECONDS = 180
FAILURES = (OSError, RuntimeError, subprocess.SubprocessError)


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="./dev bench java", description="Measures the Java client beside the Rust client and db-scheduler."
    )
    names = ["workers", *(row.name for row in java_table.rows(java_table.FULL))]
    add = parser.add_argument
    add("reports", nargs="?", type=Path, metavar="DIR", help="where the reports go (default: bench-TIME)")
    add("--from", dest="programs", type=Path, metavar="FOLDER", help="measure its bosingakd, not ./dev build's")
    add("--generator", type=Path, metavar="FILE", help="bosingak-loadtest (default: ./dev build's, or that in FOLDER)")
    add("--only", action="append", choices=names, metavar="ROW", help=f"may be repeated: {', '.join(names)}")
    add("--rounds", type=int, choices=range(1, 21), default=1, metavar="N", help="the table has medians (default: 1)")
    add("--smoke", action="store_true", help="do very little work, to check the setup")
    add("--limit", type=int, default=600, metavar="SECONDS", help="for all rows of a round (default: 600)")
    add("--data", type=Path, default="/var/tmp", metavar="DIR", help="a real disk for the servers (default: /var/tmp)")
    given = parser.parse_args()
    if not (given.programs or given.generator):
        parser.error("--from: expected a folder with bosingakd and bosingak-loadtest")
    given.programs = (given.programs or given.generator.parent).resolve()
    given.generator = (given.generator or given.programs / "bosingak-loadtest").resolve()
    for program in (given.programs / "bosingakd", given.generator):
        if not (program.is_file() and os.access(program, os.X_OK)):
            parser.error(f"{program}: expected a program; see --from and --generator")
    if given.limit < 1:
        parser.error(f"--limit {given.limit}: expected at least 1")
    if not given.data.is_dir():
        parser.error(f"--data {given.data}: expected a directory")
    if "workers" in (given.only or []):
        given.only += java_table.WORKERS
    return given


def build() -> str:
    """Compiles the Java part, and returns its class path."""
    print("==> Maven", file=sys.stderr, flush=True)
    command = "mvn --batch-mode --quiet --activate-profiles bench --projects benchmark --also-make compile"
    subprocess.run(command.split(), cwd=MAVEN_PROJECT, stdout=sys.stderr, timeout=BUILD_SECONDS, check=True)
    target = MAVEN_PROJECT / "benchmark/target"
    return f"{target / 'classes'}:{(target / 'classpath.txt').read_text().strip()}"


@contextmanager
def database(data: Path, password: str) -> Iterator[str]:
    """Starts an empty PostgreSQL with synchronous commits, and yields its JDBC URL."""
    with tempfile.TemporaryDirectory(dir=data) as folder:
        server = postgres.Server(Path(folder))
        server.run("initdb", "--auth-local=trust", "--auth-host=scram-sha-256", "--encoding=UTF8", "--no-sync")
        address = nodes.reserve_address()
        host, port = address.split(":")
        options = f"--options=-h {host} -p {port} -k {folder} -N 200"
        server.run("pg_ctl", "start", "--log=log", options)
        try:
            script = f"CREATE ROLE bench LOGIN PASSWORD '{password}'; GRANT ALL ON SCHEMA public TO bench;"
            server.run("psql", "-Xq", "--set=ON_ERROR_STOP=1", f"--port={port}", "postgres", script=script)
            yield f"jdbc:postgresql://{address}/postgres?user=bench"
        finally:
            server.run("pg_ctl", "stop", "--mode=immediate")


def measure(row: Row, given: argparse.Namespace, class_path: str, data: Path, deadline: float) -> Report:
    """Runs one row on servers of its own, so that no row pays for the data of another."""
    if time.monotonic() >= deadline:
        raise RuntimeError("not started, because the time of --limit is over")
    stem = given.reports / row.name
    path, log = Path(f"{stem}.json"), Path(f"{stem}.txt")
    password = secrets.token_hex()
    with ExitStack() as stack:
        properties = [f"-D{name}={value}" for name, value in row.settings.items()]
        cluster = clusters.Cluster([], [])
        if row.scenario != "db-scheduler":
            cluster = stack.enter_context(
                clusters.started(given.programs / "bosingakd", data, Path(f"{stem}.nodes.txt"))
            )
            properties.append(f"-Dnodes={','.join(cluster.clients)}")
        if row.scenario in ("db-scheduler", "outbox"):
            properties.append(f"-Ddatabase={stack.enter_context(database(data, password))}")
        if row.is_rust:
            command = [str(given.generator), row.scenario, *row.flags, f"--report={path}"]
            command += [f"--{name}={value}" for name, value in row.settings.items()]
            command += [f"--endpoint=http://{address}" for address in cluster.clients]
        else:
            command = ["java", "-Xms512m", "-Xmx1g", "-cp", class_path, *properties]
            command += ["io.bosingak.benchmark.Main", row.scenario, str(path)]
        seconds = max(min(ROW_SECONDS, deadline - time.monotonic()), 0)
        variables = nodes.environment() | {"PGPASSWORD": password}
        with log.open("w") as output:
            try:
                ended = subprocess.run(
                    command, cwd=data, env=variables, stdout=output, stderr=output, timeout=seconds, check=False
                )
            except subprocess.TimeoutExpired:
                raise RuntimeError(f"not finished after {seconds:.0f} s, see {log.name}") from None
        if ended.returncode != 0:
            last_line = log.read_text(errors="replace").strip().rpartition("\n")[2]
            raise RuntimeError(f"exit code {ended.returncode}, see {log.name}: {last_line}")
        report: Report = json.loads(path.read_text())
        if not row.is_rust and "pending" in report:
            cluster.expect_pending(report["pending"])
        return report


def main() -> int:
    given = arguments()
    size = java_table.SMOKE if given.smoke else java_table.FULL
    class_path = build()
    given.reports = (given.reports or Path(f"bench-{datetime.now(UTC):%Y%m%dT%H%M%SZ}")).resolve()
    given.reports.mkdir(parents=True, exist_ok=True)
    chosen = [row for row in java_table.rows(size) if not given.only or row.name in given.only]
    rounds: dict[str, list[Report]] = {}
    problems = []
    with tempfile.TemporaryDirectory(prefix="bosingak-bench-", dir=given.data.resolve()) as data:
        # PostgreSQL does not run as root.
        os.chmod(data, 0o711)
        for number in range(1, given.rounds + 1):
            deadline = time.monotonic() + given.limit
            # The order alternates, so that neither row of a pair always runs second.
            for row in chosen if number % 2 else chosen[::-1]:
                name = f"{row.name}.{number}"
                print(f"==> {name}: ", end="", file=sys.stderr, flush=True)
                began = time.monotonic()
                try:
                    report = measure(replace(row, name=name), given, class_path, Path(data), deadline)
                    rounds.setdefault(row.name, []).append(report)
                    result = java_table.figure(report)
                except FAILURES as error:
                    problems.append(f"{name}: {error}")
                    result = f"failed: {error}"
                print(f"{result} [took {time.monotonic() - began:.0f} s]", file=sys.stderr, flush=True)
    text = java_table.table(size, {name: java_table.middle(reports) for name, reports in rounds.items()}, problems)
    (given.reports / "table.md").write_text(text, encoding="utf-8")
    print(text)
    print(f"==> reports and table.md are in {given.reports}", file=sys.stderr)
    return 1 if problems else 0


if __name__ == "__main__":
    # An exception lets the servers be stopped.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    try:
        sys.exit(main())
    except FAILURES as failure:
        sys.exit(f"error: {failure}")
    except KeyboardInterrupt:
        sys.exit(130)
