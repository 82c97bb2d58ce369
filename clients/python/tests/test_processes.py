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
        sys.exit(3)
    assert os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) == 3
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

# The jobs never end. The program prints a line when each has started, and one when the worker is stopping.
HANGS = """
import threading

def started():
    os.write(1, b"started\\n")
    count.release()

async def sleep():
    started()
    await asyncio.sleep(3600)

@worker.handler(sys.argv[1])
def handle(job):
    if job.text == "async":
        return sleep()
    started()
    time.sleep(3600)

def print_stop():
    while not worker._is_stopping():
        time.sleep(0.01)
    os.write(1, b"stopping\\n")

def wait_for_jobs():
    count.acquire()
    count.acquire()

async def leave_running():
    global task
    task = asyncio.create_task(worker.run_async())
    await asyncio.to_thread(wait_for_jobs)

count = threading.Semaphore(0)
threading.Thread(target=print_stop, daemon=True).start()
signal.signal(signal.SIGINT, signal.default_int_handler)
"""

BLOCKS = """
bosingak._worker._DRAIN_GRACE_S = 1
worker = bosingak.Worker(bosingak.Client(), drain_timeout=0)

def block():
    worker.stop()
    time.sleep(3600)

@worker.handler(sys.argv[1])
async def handle(job):
    # More calls than threads.
    assert await asyncio.gather(*[asyncio.to_thread(abs, -n) for n in range(100)]) == list(range(100))
    await asyncio.to_thread(sys.exit if job.attempt == 1 else block)

worker.run()
"""


@contextlib.contextmanager
def running(program, topic, **options):
    arguments = [sys.executable, "-c", START + program, topic]
    with subprocess.Popen(arguments, stdout=subprocess.PIPE, text=True, process_group=0, **options) as process:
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

    def test_a_blocking_call_can_neither_end_the_process_nor_delay_its_exit(self):
        id = client.schedule("blocks", after=0).id
        with running(BLOCKS, "blocks", stderr=subprocess.PIPE) as process:
            log = process.communicate(timeout=PATIENCE)[1]
        self.assertEqual((process.returncode, client.get(id).failures), (0, 1))
        self.assertIn(f"attempt 1 of {id} failed: SystemExit", log)
        self.assertIn(f"abandoning the handler of {id}", log)

    def test_every_exit_returns_the_running_jobs_without_using_an_attempt(self):
        # The program, the signal that it receives twice, and its exit code.
        cases = [
            ("worker.run()", signal.SIGTERM, -signal.SIGTERM),
            ("worker.run()", signal.SIGINT, -signal.SIGINT),
            ("asyncio.run(worker.run_async())", signal.SIGTERM, -signal.SIGTERM),
            ("asyncio.run(worker.run_async())", signal.SIGINT, -signal.SIGINT),
            # Like a child of `multiprocessing`, this one runs no exit handlers.
            ("try:\n with worker: worker.join()\nfinally: os._exit(4)", signal.SIGINT, 4),
            ("asyncio.run(leave_running())", None, 0),
            ("worker.start(); wait_for_jobs(); sys.exit(3)", None, 3),
        ]
        for number, (run, sent, code) in enumerate(cases):
            topic, once = f"exits-{number}", RetryPolicy(max_attempts=1)
            ids = [client.schedule(topic, after=0, payload=kind, retry=once).id for kind in ("plain", "async")]
            with self.subTest(run, sent=sent), running(HANGS + run, topic, stderr=subprocess.DEVNULL) as process:
                self.assertEqual([process.stdout.readline() for _ in ids], ["started\n"] * 2)
                if sent:
                    process.send_signal(sent)
                    self.assertEqual(process.stdout.readline(), "stopping\n")
                    process.send_signal(sent)
                self.assertEqual(process.wait(PATIENCE), code)
                for one in map(client.get, ids):
                    self.assertEqual((one.state, one.failures, one.delivered), ("fired", 0, False))
                    self.assertIn("interrupted", one.last_error)
