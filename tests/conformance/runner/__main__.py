"""Runs the conformance scenarios with the client of each language, on one cluster of three nodes.

It needs bosingakd, bosingak and bosingak-conformance-driver on PATH. docs/internals/testing.md describes it.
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
from drivers import LANGUAGES, Driver
from failure import Failure
from steps import Run


async def run_scenario(scenario, namespace, cluster, drivers):
    """Runs all languages step by step, so that they share the faults of nodes. Returns the failures by language."""
    runs = [Run(cluster, driver, f"{namespace}-{driver.language}") for driver in drivers]
    failures = {}

    async def attempt(run, place, action):
        if run.driver.language not in failures:
            try:
                await action(run)
            except Failure as failure:
                failures[run.driver.language] = f"{place}: {failure}\n{run.driver.log_tail()}"

    async def in_every_language(place, action):
        await asyncio.gather(*(attempt(run, place, action) for run in runs))

    await in_every_language("start", Run.start)
    for number, step in enumerate(scenario.steps, 1):
        if step.target == "nodes":
            await getattr(cluster, step.op)(**step.arguments)
        else:
            await in_every_language(f"step {number}, {step.do}", lambda run, step=step: run.execute(step))
    await in_every_language("end", Run.stop_worker)
    for run in runs:
        run.proxy.close()
        if run.driver.language in failures:
            await run.driver.kill()
    return failures


async def run_all(selected, languages, directory):
    """Prints the result of each scenario, and returns the number of failures."""
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, asyncio.current_task().cancel)
    failed = 0
    async with contextlib.AsyncExitStack() as stack:
        drivers = [await stack.enter_async_context(Driver(language, directory)) for language in languages]
        cluster = Cluster(directory)
        stack.push_async_callback(cluster.close)
        await cluster.create()
        for number, scenario in enumerate(selected):
            start = time.monotonic()
            failures = await run_scenario(scenario, f"s{number}", cluster, drivers)
            print(f"{'FAIL' if failures else 'ok':4} {time.monotonic() - start:5.1f} s  {scenario.name}", flush=True)
            for language, failure in failures.items():
                print(f"     {language}, {failure}", flush=True)
            failed += len(failures)
    return failed


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("name", nargs="?", default="", help="run only the scenarios whose names contain this text")
    parser.add_argument("--language", action="append", choices=LANGUAGES, help="run only this client; repeatable")
    arguments = parser.parse_args()
    try:
        languages = list(dict.fromkeys(arguments.language or LANGUAGES))
        selected = [one for one in scenarios.load(LANGUAGES) if arguments.name in one.name]
        if not selected:
            raise Failure(f"no scenario has {arguments.name!r} in its name")
        with tempfile.TemporaryDirectory(prefix="bosingak-conformance-") as directory:
            failed = asyncio.run(run_all(selected, languages, Path(directory)))
    except Failure as failure:
        sys.exit(f"error: {failure}")
    print(f"{len(selected)} scenarios in {', '.join(languages)}: {failed} failed")
    sys.exit(1 if failed else 0)


main()
