"""The burst in PostgreSQL: one node, synchronous commits, and four workers that take due rows with SKIP LOCKED."""

import os
import pwd
import subprocess
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from rows import Report

WORKERS = 4
BATCH = 500
PAYLOAD_BYTES = 200
# No step takes longer, in seconds.
PATIENCE = 300

FILL = """
CREATE TABLE jobs (id text PRIMARY KEY, due timestamptz NOT NULL, payload text NOT NULL, done timestamptz);
INSERT INTO jobs SELECT 'burst-' || n, now(), rpad('', {payload}, md5(n::text)) FROM generate_series(1, {count}) n;
CREATE INDEX waiting ON jobs (due) WHERE done IS NULL;
VACUUM ANALYZE jobs;
CHECKPOINT;
SELECT clock_timestamp() + interval '1 second';
"""

# The fastest usual form: the row lock is the lease, so a batch has one commit. The worker has the payloads before that.
TAKE = rf"""
BEGIN;
UPDATE jobs SET done = now() WHERE ctid = ANY (ARRAY(
    SELECT ctid FROM jobs WHERE done IS NULL AND due <= now() ORDER BY due LIMIT {BATCH} FOR UPDATE SKIP LOCKED
)) RETURNING id, payload;
\set taken :ROW_COUNT
COMMIT;
SELECT :taken = 0 AS is_empty, extract(epoch FROM clock_timestamp() - :'start') AS seconds \gset
\if :is_empty
\quit
\endif
\echo committed :seconds
"""


class Server:
    """A server of its own, on a socket in its directory."""

    def __init__(self, folder: Path) -> None:
        found = sorted(Path("/usr/lib/postgresql").glob("*/bin/initdb"), key=lambda path: float(path.parts[-3]))
        if not found:
            raise RuntimeError("PostgreSQL is not installed (Debian: postgresql)")
        self.programs, self.folder = found[-1].parent, folder
        self.user = pwd.getpwnam("postgres").pw_uid if os.geteuid() == 0 else None
        if self.user is not None:
            os.chown(folder, self.user, -1)

    def run(self, program: str, *arguments: str, script: str = "") -> str:
        command = [str(self.programs / program), *arguments]
        # Without the caller's PG* variables, which could name another server.
        ended = subprocess.run(
            command,
            input=script,
            cwd=self.folder,
            user=self.user,
            env={"PGDATA": "data", "PGHOST": str(self.folder)},
            capture_output=True,
            text=True,
            timeout=PATIENCE,
            check=False,
        )
        if ended.returncode != 0:
            raise RuntimeError(f"{program}: {ended.stderr.strip()}")
        return ended.stdout

    def sql(self, script: str) -> str:
        return self.run("psql", "-XqAt", "--set=ON_ERROR_STOP=1", "postgres", script=script).strip()


def burst(count: int, data: Path) -> Report:
    """Seconds from the start of the workers to the last commit. Fails unless each job was taken once."""
    with tempfile.TemporaryDirectory(dir=data) as folder:
        server = Server(Path(folder))
        server.run("initdb", "--auth=trust", "--no-sync")
        server.run("pg_ctl", "start", "--log=log", f"--options=-c listen_addresses= -k {folder}")
        try:
            start = server.sql(FILL.format(count=count, payload=PAYLOAD_BYTES))
            script = f"\\set start '{start}'\nSELECT pg_sleep_until(:'start');" + TAKE * (count // BATCH + 1)
            with ThreadPoolExecutor(WORKERS) as pool:
                lines = [line for output in pool.map(server.sql, [script] * WORKERS) for line in output.splitlines()]
            version = server.sql("SHOW server_version;").split()[0]
        finally:
            server.run("pg_ctl", "stop", "--mode=immediate")
    taken = [line.partition("|")[0] for line in lines if line.startswith("burst-")]
    if not len(taken) == len(set(taken)) == count:
        raise RuntimeError(f"expected each of {count} jobs once, got {len(taken)} and {len(set(taken))} different ones")
    seconds = max(float(line.split()[1]) for line in lines if line.startswith("committed "))
    return {"scenario": "postgres", "count": count, "drain_s": seconds, "version": f"PostgreSQL {version}"}
