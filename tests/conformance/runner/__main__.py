"""Runs the conformance scenarios with every client and worker, on one cluster of three nodes.

It needs bosingakd, bosingak, bosingak-executor and bosingak-conformance-driver on PATH. docs/internals/testing.md
describes it.
"""

import sys

sys.dont_write_bytecode = True

import argparse
import asyncio
import contextlib
import signal
import tempfile
import time
from pathlib import Path

import scenarios
from cluster import Cluster
from drivers import DRIVERS, Driver
from failure import Failure
from steps import Run

# The number of scenarios that run side by side, each with its own drivers.
LANES = 4


async def run_scenario(scenario, namespace, cluster, drivers):
    """Runs all drivers step by step, so that they share the faults of nodes. Returns the failures by driver."""
    runs = [
        Run(cluster, driver, namespace if scenario.shared_namespace else f"{namespace}-{driver.name}")
        for driver in drivers
        if driver.name in scenario.drivers
    ]
    failures = {}

    async def attempt(run, place, action):
        if run.driver.name not in failures:
            try:
                await action(run)
            except Failure as failure:
                failures[run.driver.name] = f"{place}: {failure}\n{run.driver.log_tail()}"

    async def with_every_driver(place, action):
        await asyncio.gather(*(attempt(run, place, action) for run in runs))

    await with_every_driver("start", Run.start)
    for number, step in enumerate(scenario.steps, 1):
        if step.target == "nodes":
            await getattr(cluster, step.op)(**step.arguments)
        else:
            await with_every_driver(f"step {number}, {step.do}", lambda run, step=step: run.execute(step))
    await with_every_driver("end", Run.stop_worker)
    for run in runs:
        run.proxy.close()
        if run.driver.name in failures:
            await run.driver.kill()
    return failures


async def run_with_stable_leaders(
    scenario: scenarios.Scenario, namespace: str, cluster: Cluster, drivers: list[Driver]
) -> dict[str, str]:
    """Like `run_scenario`, but the drivers that have failed run it once more if a leader has changed meanwhile."""
    terms = await cluster.terms()
    failures = await run_scenario(scenario, namespace, cluster, drivers)
    if not failures or await cluster.terms() == terms:
        return failures
    print(f"repeating after a change of leader: {scenario.name}", flush=True)
    print_failures(failures)
    failed = [driver for driver in drivers if driver.name in failures]
    return await run_scenario(scenario, f"{namespace}-again", cluster, failed)


def print_failures(failures: dict[str, str]) -> None:
    for name, failure in failures.items():
        print(f"     {name}, {failure}", flush=True)


async def run_lane(queue, cluster, drivers):
    """Runs scenarios from an iterator that lanes share. Prints their results, and returns the number of failures."""
    failed = 0
    for number, scenario in queue:
        start = time.monotonic()
        run = run_with_stable_leaders if scenario.needs_stable_leaders else run_scenario
        failures = await run(scenario, f"s{number}", cluster, drivers)
        print(f"{'FAIL' if failures else 'ok':4} {time.monotonic() - start:5.1f} s  {scenario.name}", flush=True)
        print_failures(failures)
        failed += len(failures)
    return failed


async def run_all(selected, names, directory):
    """Returns the number of failures. The scenarios that affect nodes run last, one at a time."""
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, asyncio.current_task().cancel)
    numbered = list(enumerate(selected))
    shared = ((number, scenario) for number, scenario in numbered if not scenario.affects_nodes)
    alone = ((number, scenario) for number, scenario in numbered if scenario.affects_nodes)
    async with contextlib.AsyncExitStack() as stack:
        lanes = [
            [await stack.enter_async_context(Driver(name, directory / f"{name}-{lane}.log")) for name in names]
            for lane in range(min(LANES, len(selected)))
        ]
        cluster = Cluster(directory)
        stack.push_async_callback(cluster.close)
        await cluster.create()
        failed = await asyncio.gather(*(run_lane(shared, cluster, drivers) for drivers in lanes))
        return sum(failed) + await run_lane(alone, cluster, lanes[0])


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("name", nargs="?", default="", help="run only the scenarios whose names contain this text")
    parser.add_argument("--driver", action="append", choices=DRIVERS, help="run only this driver; repeatable")
    arguments = parser.parse_args()
    try:
        names = list(dict.fromkeys(arguments.driver or DRIVERS))
        selected = [one for one in scenarios.load() if arguments.name in one.name and one.runs_with(set(names))]
        if not selected:
            raise Failure(f"no scenario for {', '.join(names)} has {arguments.name!r} in its name")
        with tempfile.TemporaryDirectory(prefix="bosingak-conformance-") as directory:
            failed = asyncio.run(run_all(selected, names, Path(directory)))
    except Failure as failure:
        sys.exit(f"error: {failure}")
    print(f"{len(selected)} scenarios with {', '.join(names)}: {failed} failed")
    sys.exit(1 if failed else 0)


main()
