"""The Python and TypeScript clients beside Dramatiq and BullMQ, whose Redis is one node that syncs every write.

Each measurement starts empty servers. One process then schedules all jobs, and a second one runs them.
"""

import json
import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import cache
from pathlib import Path

import clusters
import nodes
import rows
from rows import Report, Row

STEP_SECONDS = 120
HERE = Path(__file__).resolve().parent
CLIENTS = HERE.parents[1] / "clients"
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "bosingak"


@dataclass(frozen=True)
class Program:
    """The program that makes the steps of one language, and its number of jobs."""

    command: list[str]
    variables: dict[str, str]
    count: int


def installed(path: Path) -> Path:
    if not path.exists():
        raise RuntimeError(f"{path} is missing; ./dev bench installs it")
    return path


def python(_data: Path) -> Program:
    command = [str(installed(CACHE / "dramatiq/bin/python")), "-B", str(HERE / "python_jobs.py")]
    return Program(command, {"PYTHONPATH": str(CLIENTS / "python/src")}, 10_000)


@cache
def typescript(data: Path) -> Program:
    """Compiles the client into `data`."""
    project, built = CLIENTS / "typescript", data / "node_modules"
    folders = [built, installed(CACHE / "bullmq/node_modules"), installed(project / "node_modules")]
    subprocess.run([project / "node_modules/.bin/tsc", "-p", project, "--outDir", built / "bosingak"], check=True)
    # With fewer jobs, the warm-up of the JIT compiler would dominate.
    return Program(["node", str(HERE / "typescript_jobs.cjs")], {"NODE_PATH": ":".join(map(str, folders))}, 100_000)


SIDES: dict[Row, tuple[Callable[[Path], Program], str]] = {
    rows.PYTHON: (python, "bosingak"),
    rows.DRAMATIQ: (python, "dramatiq"),
    rows.TYPESCRIPT: (typescript, "bosingak"),
    rows.BULLMQ: (typescript, "bullmq"),
}


def measure(row: Row, programs: Path, data: Path, log: Path) -> Report:
    """Measures a row of `SIDES`. Fails unless each job has run once and is completed."""
    language, side = SIDES[row]
    program = language(data)
    if side != "bosingak":
        with redis(data, log.with_suffix(".redis.txt")) as address:
            return run_steps(program, side, address, log)
    with clusters.started(programs / "bosingakd", data, log.with_suffix(".nodes.txt")) as cluster:
        return run_steps(program, side, ",".join(cluster.clients), log) | {"rss_bytes_max": cluster.rss_bytes_max()}


def run_steps(program: Program, side: str, addresses: str, log: Path) -> Report:
    report: Report = {"count": program.count}
    with log.open("w") as errors:
        for step in ("schedule", "work"):
            ended = subprocess.run(
                [*program.command, side, step, addresses, str(program.count)],
                env=nodes.environment() | program.variables,
                stdout=subprocess.PIPE,
                stderr=errors,
                timeout=STEP_SECONDS,
                check=False,
            )
            if ended.returncode != 0:
                last_line = log.read_text(errors="replace").strip().rpartition("\n")[2]
                raise RuntimeError(f"exit code {ended.returncode}, see {log.name}: {last_line}")
            report |= json.loads(ended.stdout)
    return report


@contextmanager
def redis(data: Path, log: Path) -> Iterator[str]:
    """Starts an empty Redis, and yields its address."""
    if not shutil.which("redis-server"):
        raise RuntimeError("Redis is not installed (Debian: redis-server)")
    address = nodes.reserve_address()
    host, port = address.split(":")
    options = ["--bind", host, "--port", port, "--save", "", "--appendonly", "yes", "--appendfsync", "always"]
    # A rewrite of its log would compete with the worker for the processor.
    options += ["--auto-aof-rewrite-percentage", "0"]
    with (
        tempfile.TemporaryDirectory(dir=data) as folder,
        log.open("w") as output,
        subprocess.Popen(["redis-server", *options], cwd=folder, stdout=output, stderr=output) as server,
    ):
        try:
            deadline = time.monotonic() + clusters.READY_SECONDS
            while "Ready to accept connections" not in log.read_text(errors="replace"):
                if time.monotonic() > deadline or server.poll() is not None:
                    raise RuntimeError(f"Redis did not become ready, see {log.name}")
                time.sleep(0.05)
            yield address
        finally:
            server.kill()
