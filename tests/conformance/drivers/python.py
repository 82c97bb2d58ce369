"""The conformance driver of the Python client. tests/conformance/runner/drivers.py describes its commands.

Its argument is `plain` or `async`: the kind of handlers.
"""

import asyncio
import base64
import contextlib
import dataclasses
import json
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from typing import Any

import bosingak
from behaviours import CONTEXT, act
from script import Script, pattern

# Errors are named by their class, so that the scenarios also check the classes.
ERRORS = {
    bosingak.InvalidError: "INVALID_FIELD",
    bosingak.NotFoundError: "NOT_FOUND",
    bosingak.AlreadyExistsError: "ALREADY_EXISTS",
    bosingak.AlreadyFiredError: "ALREADY_FIRED",
    bosingak.AlreadyEndedError: "ALREADY_ENDED",
    bosingak.VersionMismatchError: "VERSION_MISMATCH",
    bosingak.UnauthenticatedError: "UNAUTHENTICATED",
    bosingak.UnavailableError: "UNAVAILABLE",
    bosingak.WaitTimeoutError: "WAIT_TIMEOUT",
    bosingak.IncompleteListError: "INCOMPLETE_LIST",
}

# The interval at which a waiting handler looks for its release, in seconds.
PAUSE = 0.1


class Calls:
    """Has a method for each command of a client."""

    def connect(self, **settings: Any) -> None:
        self.client = bosingak.Client(**settings)

    def schedule(self, **fields):
        made = self.client.schedule(**arguments(**fields))
        return {"id": made.id, "generation": str(made.generation), "replayed": made.replayed}

    def schedule_many(self, items):
        return all_scheduled(self.client.schedule_many(bosingak.Schedule(**arguments(**item)) for item in items))

    def transact(self, items):
        transaction = bosingak.Transaction()
        for item in items:
            transaction.schedule(**arguments(**item))
        return all_scheduled(self.client.transact(transaction).results)

    def close_children(self, id):
        return {"child_counts": as_dict(self.client.close_children(id))}

    def reschedule(self, id, after, generation=None):
        moved = self.client.reschedule(id, after=after, expected_generation=generation and int(generation))
        return {"generation": str(moved.generation)}

    def cancel(self, id, generation=None):
        return {"receipt": receipt(self.client.cancel(id, expected_generation=generation and int(generation)))}

    def abort(self, id):
        return {"receipt": receipt(self.client.abort(id))}

    def get(self, id):
        return trigger(self.client.get(id))

    def wait(self, ids, timeout):
        with ThreadPoolExecutor(len(ids)) as callers:
            return {"triggers": [*callers.map(lambda id: trigger(self.client.wait(id, timeout=timeout)), ids)]}

    def list(self, **filter):
        return {"ids": [found.id for found in self.client.list(**filter)]}


class Driver(Calls):
    """Adds the commands of a worker."""

    def __init__(self, kind: str) -> None:
        self._handle = {"plain": self._handle_plain, "async": self._handle_async}[kind]

    def work(self, topic, handler, scripts, concurrency, **options):
        self.script, self.released = Script(handler, scripts), threading.Event()
        self.worker = bosingak.Worker(self.client, concurrency=concurrency, **options)
        for one in topic.split(","):
            self.worker.handler(one)(self._handle)
        self.worker.start()

    def deliveries(self):
        return {"deliveries": self.script.deliveries.copy()}

    def release(self):
        self.released.set()

    def stop(self):
        self.worker.stop()

    def join(self):
        self.worker.join()

    @contextlib.contextmanager
    def _running(self, job: bosingak.Delivery) -> Iterator[list[str]]:
        """Records the start and the end of a delivery, and yields the words of its behaviour."""
        script = self.script
        more = {
            "context": CONTEXT.get(),
            "generation": str(job.generation),
            "child_counts": as_dict(job.child_counts),
            "dependencies": [dependency(job.dependency(one.id)) for one in job.dependencies],
        }
        try:
            yield script.begin(job.id, job.attempt, job.payload, job.traceparent, **more)
        finally:
            script.end(job.id)

    def _handle_plain(self, job: bosingak.Delivery) -> None:
        released = self.released
        with self._running(job) as words:
            while (wait := next_wait(job, words)) is not None:
                if isinstance(wait, float):
                    time.sleep(wait)
                    continue
                while not released.wait(PAUSE):
                    if wait == "hold":
                        job.check_lease()
            act(words)

    async def _handle_async(self, job: bosingak.Delivery) -> None:
        released = self.released
        with self._running(job) as words:
            while (wait := next_wait(job, words)) is not None:
                if isinstance(wait, float):
                    await asyncio.sleep(wait)
                    continue
                while not released.is_set():
                    with contextlib.suppress(*([asyncio.CancelledError] if wait == "hang" else [])):
                        await asyncio.sleep(PAUSE)
            act(words)


def next_wait(job: bosingak.Delivery, words: list[str]) -> str | float | None:
    """Carries out and removes the first words, until they ask for a wait: `hold`, `hang`, or a number of seconds."""
    while True:
        match words:
            case ["hold" | "hang", *_]:
                return words.pop(0)
            case ["sleep", milliseconds, *_]:
                del words[:2]
                return int(milliseconds) / 1000
            case ["echo", *_]:
                job.set_output(json=job.json())
                del words[0]
                continue
            case ["output", text, *_]:
                job.set_output(text)
            case ["output_bytes", length, *_]:
                job.set_output(pattern(int(length)))
            case ["progress", total, *_]:
                for done in range(1, int(total) + 1):
                    job.progress(done, int(total), "copying")
            case _:
                return None
        del words[:2]


def arguments(payload=None, max_attempts=None, at=None, **options):
    if at is not None:
        options["at"] = datetime.fromtimestamp(at, UTC)
    if payload is not None:
        options["payload"] = base64.b64decode(payload)
    if max_attempts:
        options["retry"] = bosingak.RetryPolicy(max_attempts=max_attempts)
    return options


def all_scheduled(results):
    return {"ids": [made.id for made in results], "generations": [str(made.generation) for made in results]}


def trigger(found):
    return {
        "id": found.id,
        "state": found.state.upper(),
        "payload": base64.b64encode(found.payload).decode(),
        "output": base64.b64encode(found.output).decode(),
        **{name: as_dict(getattr(found, name)) for name in ("progress", "blocked", "child_counts")},
    }


def dependency(result):
    try:
        output = base64.b64encode(result.output).decode()
    except LookupError:
        output = None
    return {"id": result.id, "state": result.state.upper(), "output": output}


def as_dict(value):
    return value and dataclasses.asdict(value)


def receipt(decision):
    return decision and {"outcome": decision.outcome.upper(), "generation": str(decision.generation)}


def describe(error):
    return {
        "error": ERRORS.get(type(error), error.reason),
        "message": str(error),
        "fields": list(error.fields),
        "receipt": receipt(error.receipt),
        "outcome_unknown": isinstance(error, bosingak.UnavailableError) and error.outcome_unknown,
    }


def describe_batch(error):
    results = [one.id if isinstance(one, bosingak.Scheduled) else describe(one)["error"] for one in error.results]
    return describe(error.__cause__) | {"results": results}


def serve(driver: Calls) -> None:
    for line in sys.stdin:
        command = json.loads(line)
        try:
            reply = getattr(driver, command.pop("op"))(**command) or {}
        except bosingak.BatchError as error:
            reply = describe_batch(error)
        except bosingak.BosingakError as error:
            reply = describe(error)
        print(json.dumps(reply), flush=True)


if __name__ == "__main__":
    serve(Driver(sys.argv[1]))
