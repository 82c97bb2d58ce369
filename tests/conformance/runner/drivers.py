"""Starts drivers, and exchanges JSON lines with them.

`rust`, `python`, `java` and `typescript` run all scenarios. `python-async`, `shell` and `webhook` run those that
start a worker. All drivers take each step together, each in its own namespace and with its own TCP proxy. The
TypeScript driver is compiled against the file of `npm pack`.

A driver reads one JSON object per line from standard input, such as `{"op": "get", "id": "a"}`, and writes one line
in reply. Durations are whole seconds, payloads are base64, and generations are strings. Its standard error has the
worker's warnings, and the lines `delivery N of ID starts` and `a delivery of ID ends` for each call of a handler.

The values of `op`, with their fields (optional ones in brackets) and replies:

- `connect`: `namespace`, `timeout`, and either `access` (a file) or `addresses` and `api_key` -> `{}`, without a
  call
- `schedule`: `topic`, (`after` or `at` in Unix seconds, `allow_past`, `id`, `if_exists`, `payload` or `json`,
  `traceparent`, `max_attempts`, and the links as in Python) -> `id`, `generation`, `replayed`
- `schedule_many`, `transact`: `items`, each with the fields of `schedule` -> `ids`, `generations`. If the library
  raises its batch error, the reply describes the first failed item, and `results` has the id or the `error` of each
- `close_children`: `id` -> `child_counts`
- `reschedule`: `id`, `after`, (the expected `generation`) -> `generation`
- `cancel`, `abort`: `id`, (for `cancel`, the expected `generation`) -> `receipt`, with `outcome` and `generation`
- `get`: `id` -> `id`, `state`, `payload`, `output`, `progress`, `blocked`, `child_counts`
- `wait`: `ids`, each with its own caller, and `timeout` -> `triggers`, as from `get`; or the error WAIT_TIMEOUT
- `list`: `topic`, (`blocked`, `labels`, a `state` in lower case) -> `ids`; or the error INCOMPLETE_LIST
- `work`: `topic` (or several, with commas), `concurrency`, `handler`, `scripts`, (`drain_timeout`, and options of
  one worker) -> `{}`; a worker runs in the background
- `deliveries`: no fields -> `deliveries` of this worker so far, each with `id`, `attempt`, `generation`, `payload`,
  `traceparent`, `context`, `child_counts` and `dependencies`
- `release`, `stop`, `join`: no fields -> `{}`, after it has let handlers return, begun a graceful stop, or waited
  for its end

`scripts` maps an id to the behaviours of its first deliveries. `handler` is the behaviour of all other deliveries.
A driver implements only those that its worker can express.

The behaviours of a handler:

- `succeed`: returns at once
- `hold`, `hold BEHAVIOUR`: waits for `release`, and then returns or continues with that behaviour
- `sleep MS`, `progress N`: sleeps, or reports 1 to N of N with the message `copying`; a further behaviour may
  follow
- `output TEXT`, `output_bytes N`: sets this output, or N bytes that count up modulo 256; a further behaviour may
  follow
- `echo`: reads the payload as JSON, and sets that value as its output
- `hang`: waits for `release`, and ignores every signal to stop
- `retry N`, `at_least N`, `snooze N`, `throttle N`: returns that outcome for N seconds, with the message `busy`
- `give_up`: fails permanently, with the message `hopeless`
- `throw`, `exit`: throws an ordinary exception, or one that would end its thread or is no error, with the message
  `broken`
- `wrapped BEHAVIOUR`, `grouped BEHAVIOUR`: throws that exception as the cause of another, or in a group
- `unprintable`, `cyclic`, `subclass`: throws an exception that has no text, is its own cause, or is a retry without
  a delay
- `garbled`, `invalid`: fails with a huge text that has invalid characters, or with an outcome that the server would
  reject
- `leave_context`, `leave_context BEHAVIOUR`: first sets a context variable, its thread's state or a cookie
- `leave_program`: starts a program in the background
- `respond STATUS`, `respond STATUS N`: responds with this status, and with `Retry-After: N`

The reply to a failed call has `error`, `message`, the names of the invalid `fields`, `receipt` and
`outcome_unknown`. `error` is an error reason, or UNAVAILABLE if the retries have run out. Derive it from the
exception's class, if the language has such classes.
"""

import asyncio
import contextlib
import json
import os
import shutil
import signal
from pathlib import Path
from subprocess import PIPE

from failure import PATIENCE, Failure, tail

ROOT = Path(__file__).resolve().parents[3]
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "bosingak")


def program(name):
    if path := shutil.which(name):
        return path
    raise Failure(f'{name} is not on PATH: run ./dev t tests/conformance, and then eval "$(./dev env)"')


def rust():
    return [program("bosingak-conformance-driver")], {}


def python(script, *arguments):
    tools = Path(os.environ.get("BOSINGAK_PYTHON") or CACHE / "python")
    if not (tools / "wheels").is_dir():
        raise Failure(f"no tools in {tools}: ./dev t tests/conformance installs them")
    path = ":".join(map(str, [ROOT / "clients/python/src", *(tools / "wheels").iterdir()]))
    return [tools / "bin/python", "-B", ROOT / "tests/conformance/drivers" / script, *arguments], {"PYTHONPATH": path}


def executor(kind):
    return python("executor.py", kind, program("bosingak-executor"))


def java():
    target = ROOT / "clients/java/tests/target"
    if not (target / "classpath.txt").is_file():
        raise Failure(f"no classes in {target}: ./dev t tests/conformance compiles them")
    launcher = Path(home, "bin/java") if (home := os.environ.get("JAVA_HOME")) else program("java")
    path = f"{target}/test-classes:{(target / 'classpath.txt').read_text().strip()}"
    options = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", path]
    return [launcher, *options, "io.bosingak.tests.ConformanceDriver"], {}


def typescript():
    driver = ROOT / "tests/conformance/drivers/typescript/build/driver.mjs"
    if not driver.is_file():
        raise Failure(f"{driver} is missing: ./dev t tests/conformance compiles it")
    node = shutil.which("node", path=CACHE / "node/bin") or program("node")
    return [node, driver], {}


# Each function returns the command line of a driver, and additions to its environment.
DRIVERS = {
    "rust": rust,
    "python": lambda: python("python.py", "plain"),
    "python-async": lambda: python("python.py", "async"),
    "java": java,
    "typescript": typescript,
    "shell": lambda: executor("shell"),
    "webhook": lambda: executor("webhook"),
}
# These have no client of their own, so they run only the scenarios that start a worker.
ONLY_WORKERS = {"python-async", "shell", "webhook"}


class Driver:
    """A driver process. It serves one scenario after another, and is replaced after a failure."""

    def __init__(self, name, log):
        self.name, self._log = name, log
        self._command, self._environment = DRIVERS[name]()
        self._process = None

    async def __aenter__(self):
        await self.prepare()
        return self

    async def __aexit__(self, *_):
        await self.kill()

    async def prepare(self):
        """Starts the process if there is none, and marks the start of a scenario in its log."""
        if self._process is None:
            with self._log.open("wb") as log:
                self._process = await asyncio.create_subprocess_exec(
                    *self._command,
                    env=os.environ | self._environment,
                    stdin=PIPE,
                    stdout=PIPE,
                    stderr=log,
                    limit=1 << 22,
                    process_group=0,
                )
        self._log_start = self._log.stat().st_size

    async def kill(self):
        """Kills the driver, and the executor that it may have started."""
        process, self._process = self._process, None
        if process:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            await process.wait()

    def send(self, command):
        self._process.stdin.write(json.dumps(command).encode() + b"\n")

    async def receive(self):
        try:
            line = await asyncio.wait_for(self._process.stdout.readline(), PATIENCE)
            return json.loads(line)
        except TimeoutError:
            raise Failure(f"the driver did not reply within {PATIENCE} s") from None
        except ValueError:
            raise Failure(f"the driver wrote {line[:200]!r}" if line else "the driver has ended") from None

    def log_lines(self):
        """Returns the lines that the driver and its worker have logged in this scenario."""
        return self._log.read_bytes()[self._log_start :].decode(errors="replace").split("\n")

    def log_tail(self):
        return tail(self._log, self._log_start)
