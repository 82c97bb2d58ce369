"""Reads the scenario files, and compares results with their expectations.

A scenario is a list of steps. It begins with a client that uses an access file, and must end with all nodes
running. With `shared_namespace = true`, its drivers use one namespace, and it runs only if all of them are
selected. Overload can move a leader, which ends leases without using an attempt. So a scenario that counts the cost
of a crash sets `needs_stable_leaders = true`: if it fails and a leader has changed, it runs once more.

The fields of a step:

- `do = "client.OP"`: sends a command to the driver; `runner/steps.py` has the defaults of its fields
- `do = "worker.log"`, `"worker.order"`: returns the lines of the log `about` an id, or the order of first
  deliveries
- `do = "worker.keys"`: returns for each tag the `peaks` of running handlers, and the order of their `starts`
- `do = "worker.crash"`: kills the driver with its worker once the log contains `after`, and starts a new driver
- `do = "server.OP"`: prepares or reads triggers without the client, or waits on the cluster's clock
  (`runner/server.py`)
- `do = "proxy.OP"`: injects a network fault (`runner/proxy.py`), after a `client.connect` with `proxy = true`
- `do = "nodes.kill"`, `"nodes.start"`: kills or restarts `nodes`, once for all drivers
- `do = "nodes.skip_time"`: advances the clocks of the nodes by `seconds`
- `do = "nodes.serve_not_found"`: responds with 404 to some `requests`, in place of the killed nodes
- `do = "nodes.restore"`: replaces the cluster by one that is restored from its backup
- `expect`: the fields that the result must have; an error that is not expected fails the step
- `until`: like `expect`, but repeats the step until it matches, for at most 60 s
- `name`: lets later steps use the result, as in `"$NAME.generation"`; `"$driver.name"` is always defined
- `background = true`: does not wait for the driver's reply; the step `client.result` does

Other fields are arguments. `payload.bytes = N` stands for a binary payload, and `output.utf8 = TEXT` and
`output.output_bytes = N` for outputs. An item with `count = N` stands for N items. An expected value can also be a
condition: `min`, `max`, `not`, `contains`, `matches`, `length`, `in_any_order`, `absent`, or `json` for the decoded
value of a payload or an output.

Every result has the duration of its step in `seconds`. Limit that only with `until`, so that an overloaded machine
causes a repetition instead of a failure. To check a delay, read the trigger's `retry_delay` instead of waiting.

If drivers differ on purpose, add a `[[scenario.difference]]` with the `reason`, and either their names in `drivers`
or those of the others in `all_but`. Name the `step` and the fields to `change`. Without those two, the drivers skip
the scenario.
"""

import base64
import json
import random
import re
import reprlib
import tomllib
from dataclasses import dataclass
from pathlib import Path

from drivers import DRIVERS, ONLY_WORKERS
from failure import Failure

# An expectation can be a table of these, instead of a value.
CONDITIONS = {
    "min": lambda actual, bound: actual >= bound,
    "max": lambda actual, bound: actual <= bound,
    "not": lambda actual, other: actual != other,
    "contains": lambda actual, part: part in actual,
    "matches": lambda actual, pattern: re.search(pattern, actual) is not None,
    "length": lambda actual, length: len(actual) == length,
    "in_any_order": lambda actual, items: sorted(actual) == sorted(items),
    "json": lambda actual, value: actual != "" and json.loads(base64.b64decode(actual)) == value,
}

show = reprlib.Repr()
show.maxstring, show.maxdict = 200, 20


class Step:
    """One action. `differences` has the fields that replace those of the step, by driver."""

    def __init__(self, fields):
        self.fields, self.differences = fields, {}
        self.arguments = dict(fields)
        self.do = self.arguments.pop("do")
        self.target, self.op = self.do.split(".")
        self.name = self.arguments.pop("name", None)
        self.repeats = "until" in fields
        self.expected = self.arguments.pop("until" if self.repeats else "expect", {})

    def for_driver(self, name):
        return Step(self.fields | self.differences.get(name, {}))


@dataclass
class Scenario:
    name: str
    steps: list[Step]
    drivers: set[str]
    shared_namespace: bool
    needs_stable_leaders: bool

    def runs_with(self, drivers):
        """Drivers that share a namespace work together, so none of them may be missing."""
        return self.drivers <= drivers if self.shared_namespace else bool(self.drivers & drivers)

    @property
    def affects_nodes(self):
        return any(step.target == "nodes" for step in self.steps)


def load():
    """Returns the scenarios of all files."""
    scenarios = []
    for path in sorted((Path(__file__).parent.parent / "scenarios").glob("*.toml")):
        try:
            scenarios += [_read(**one) for one in tomllib.loads(path.read_text())["scenario"]]
        except (KeyError, TypeError, ValueError) as error:
            raise Failure(f"{path}: {error!r}") from None
    return scenarios


def _read(name, steps, difference=(), shared_namespace=False, needs_stable_leaders=False):
    scenario = Scenario(name, [Step(fields) for fields in steps], set(DRIVERS), shared_namespace, needs_stable_leaders)
    if not any(step.do == "client.work" for step in scenario.steps):
        scenario.drivers -= ONLY_WORKERS
    for one in difference:
        _add_difference(scenario, **one)
    if not scenario.drivers:
        raise ValueError(f"{name}: no driver is left")
    return scenario


def _add_difference(scenario, reason, drivers=(), all_but=(), step=None, change=None):
    if not reason or bool(drivers) == bool(all_but) or not {*drivers, *all_but} <= DRIVERS.keys():
        raise ValueError(f"{scenario.name}: a difference needs a reason, and drivers or all_but of {list(DRIVERS)}")
    if (step is None) != (change is None):
        raise ValueError(f"{scenario.name}: a difference has both a step and a change, or neither")
    affected = set(drivers) or DRIVERS.keys() - set(all_but)
    if step is None:
        scenario.drivers -= affected
    else:
        {one.name: one for one in scenario.steps}[step].differences |= dict.fromkeys(affected, change)


def resolve(value, results):
    """Replaces "$STEP.FIELD" by a result of a named step, and the tables that stand for bytes by base64."""
    match value:
        case str() if value.startswith("$"):
            step, field, *index = value[1:].split(".")
            return results[step][field][int(index[0])] if index else results[step][field]
        case {"utf8": str(text)}:
            return base64.b64encode(text.encode()).decode()
        case {"output_bytes": int(length)}:
            return base64.b64encode(bytes(place % 256 for place in range(length))).decode()
        case {"bytes": int(length)}:
            return base64.b64encode(random.Random(length).randbytes(length)).decode()
        case dict():
            return {key: resolve(item, results) for key, item in value.items()}
        case list():
            return [resolve(item, results) for item in value]
    return value


def compare(actual, expected, path="result"):
    """Raises `Failure` unless `actual` matches. Fields that `expected` does not mention are ignored."""
    if expected == {"absent": True}:
        matches = actual is None
    elif isinstance(expected, dict) and expected and expected.keys() <= CONDITIONS.keys():
        matches = actual is not None and all(CONDITIONS[name](actual, value) for name, value in expected.items())
    elif isinstance(expected, dict) and isinstance(actual, dict):
        for key, value in expected.items():
            compare(actual.get(key), value, f"{path}.{key}")
        return
    elif isinstance(expected, list) and isinstance(actual, list) and len(actual) == len(expected):
        for index, value in enumerate(expected):
            compare(actual[index], value, f"{path}[{index}]")
        return
    else:
        matches = actual == expected
    if not matches:
        count = f"{len(actual)} items: " if isinstance(actual, list) else ""
        raise Failure(f"{path}: expected {show.repr(expected)}, got {count}{show.repr(actual)}")
