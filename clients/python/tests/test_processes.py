"""Workers as processes: signals, and the children of handlers."""

import contextlib
import os
import signal
import subprocess
import sys
import unittest

from bosingak import Client, RetryPolicy
from support import PATIENCE, in_state

client = Client()

START = """
import asyncio, multiprocessing, os, signal, sys, time
import bosingak

worker = bosingak.Worker(bosingak.Client(), concurrency=2)
"""

FORKS = """
@worker.handler(sys.argv[1])
def handle(job):
    with multiprocessing.get_context("fork").Pool(1) as pool:
        handlers = pool.map(signal.getsignal, [signal.SIGTERM, signal.SIGINT])
        assert handlers == [signal.SIG_DFL, signal.default_int_handler], handlers
        pool.apply_async(time.sleep, [3600])
    # The signal arrives before the child has reset its handlers.
    for _ in range(20):
        child = multiprocessing.get_context("fork").Process(target=time.sleep, args=[3600])
        child.start()
        child.terminate()
        child.join()
    if (pid := os.fork()) == 0:
        sys.exit()
    os.waitpid(pid, 0)
"""

OWN_SIGNAL_HANDLER = """
signal.signal(signal.SIGTERM, lambda *_: worker.stop())
with worker:
    worker.join()
"""

RUNS_UNTIL_STOPPED = """
@worker.handler(sys.argv[1])
async def handle(job):
    print(job.id, flush=True)
    while not worker._is_stopping():
        await asyncio.sleep(0.01)
"""


@contextlib.contextmanager
def running(program, topic):
    arguments = [sys.executable, "-c", START + program, topic]
    with subprocess.Popen(arguments, stdout=subprocess.PIPE, text=True, process_group=0) as process:
        try:
            yield process
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)


class Processes(unittest.TestCase):
    def test_children_get_default_signal_handlers(self):
        for number, run in enumerate(["worker.run()", "asyncio.run(worker.run_async())", OWN_SIGNAL_HANDLER]):
            topic = f"forks-{number}"
            with self.subTest(run), running(FORKS + run, topic) as process:
                client.schedule(topic, id=topic, after=0, retry=RetryPolicy(max_attempts=1))
                in_state(client, topic, "completed")
                process.terminate()
                self.assertEqual(process.wait(PATIENCE), 0)

    def test_sigterm_finishes_running_jobs_and_starts_no_others(self):
        for number, run in enumerate(["worker.run()", "asyncio.run(worker.run_async())"]):
            topic = f"deployed-{number}"
            ids = [client.schedule(topic, after=0).id for _ in range(20)]
            with self.subTest(run), running(RUNS_UNTIL_STOPPED + run, topic) as process:
                started = [process.stdout.readline().strip() for _ in range(2)]
                process.terminate()
                self.assertEqual((process.wait(PATIENCE), process.stdout.read()), (0, ""))
                found = [(one.state, one.failures, one.delivered) for one in map(client.get, ids)]
                self.assertEqual(found, [("completed" if id in started else "fired", 0, False) for id in ids])
