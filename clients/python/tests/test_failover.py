"""A node dies for good, so this runs last."""

import os
import signal
import threading
import unittest

from bosingak import Client, Worker
from support import PATIENCE, ask, until

COUNT = 12


class Failover(unittest.TestCase):
    def test_work_calls_and_watches_go_on_when_their_node_dies(self):
        client, watcher, executor = Client(), Client(), Client(access="shop/mailer.access")
        worker, deliveries, finish = Worker(executor, concurrency=COUNT), [], threading.Event()

        @worker.handler("mail.long")
        def handle(delivery):
            deliveries.append(delivery)
            finish.wait(PATIENCE)
            delivery.check_lease()

        before = [client.schedule("mail.long", id=f"before-{number}", after=0).id for number in range(COUNT)]
        # It leads a partition with work that is held, and everybody talks to it.
        partition = until(lambda: client.get(before[0]).receipt).partition
        victim = until(lambda: int(ask("GET", "/v1/cluster")["partitions"][partition]["leader"])) - 1
        for one in (client, watcher, executor):
            one._transport._node = victim
        events = watcher.watch(topic="mail.long")
        next(event for event in events if event.kind == "synced")

        with worker:
            until(lambda: len(deliveries) == COUNT)
            os.kill(int(os.environ["NODE_PIDS"].split()[victim]), signal.SIGKILL)
            # The worker is full and does not poll, so the new leader knows only what it has adopted.
            until(lambda: all(client.get(id).delivered for id in before))
            after = [client.schedule("mail.long", id=f"after-{number}", after=0).id for number in range(COUNT)]
            finish.set()
            waiting = {*before, *after}
            while waiting:
                event = next(events)
                self.assertNotEqual(event.kind, "listed")
                if event.trigger and event.trigger.state == "completed":
                    waiting.discard(event.trigger.id)
        self.assertCountEqual([one.id for one in deliveries], before + after)
