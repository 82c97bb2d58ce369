"""The Python client beside Dramatiq, whose Redis is one node that syncs every write.

Each measurement starts empty servers. One process then schedules all jobs, and a second one runs them.
"""

import json
import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import nodes
from rows import Report

COUNT = 10_000
STEP_SECONDS = 60
JOBS = Path(__file__).with_name("python_jobs.py")
CLIENT = Path(__file__).resolve().parents[2] / "clients/python/src"
INTERPRETER = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "bosingak/dramatiq/bin/python"


def measure(side: str, programs: Path, data: Path, log: Path) -> Report:
    """Measures the side `bosingak` or `dramatiq`. Fails unless each job has run once and is completed."""
    if side == "dramatiq":
        with redis(data, log.with_suffix(".redis.txt")) as address:
            return run_steps(side, address, log)
    with nodes.cluster(programs / "bosingakd", data, log.with_suffix(".nodes.txt")) as cluster:
        return run_steps(side, ",".join(cluster.clients), log) | {"rss_bytes_max": cluster.rss_bytes_max()}


def run_steps(side: str, addresses: str, log: Path) -> Report:
    if not INTERPRETER.exists():
        raise RuntimeError(f"{INTERPRETER} is missing; ./dev bench installs it")
    report: Report = {"scenario": f"python-{side}", "count": COUNT}
    with log.open("w") as errors:
        for step in ("schedule", "work"):
            ended = subprocess.run(
                [str(INTERPRETER), "-B", str(JOBS), side, step, addresses, str(COUNT)],
                env=nodes.environment() | {"PYTHONPATH": str(CLIENT)},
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
    [address] = nodes.free_addresses(1)
    host, port = address.split(":")
    options = ["--bind", host, "--port", port, "--save", "", "--appendonly", "yes", "--appendfsync", "always"]
    with (
        tempfile.TemporaryDirectory(dir=data) as folder,
        log.open("w") as output,
        subprocess.Popen(["redis-server", *options], cwd=folder, stdout=output, stderr=output) as server,
    ):
        try:
            deadline = time.monotonic() + nodes.READY_SECONDS
            while "Ready to accept connections" not in log.read_text(errors="replace"):
                if time.monotonic() > deadline or server.poll() is not None:
                    raise RuntimeError(f"Redis did not become ready, see {log.name}")
                time.sleep(0.05)
            yield address
        finally:
            server.kill()
