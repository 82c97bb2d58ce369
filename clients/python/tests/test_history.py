"""The history of triggers."""

import contextlib
import unittest
from datetime import datetime
from unittest import mock

from bosingak import Client, Delivery, HistoryGap, IncompleteListError, Retry, Trigger, Worker
from support import in_state

LABELS = {"customer": "42"}


class History(unittest.TestCase):
    def test_failures_running_jobs_and_searches(self) -> None:
        client = Client(namespace="history")
        client.call("PATCH", "topics/kept", {"limits": {"history": "full"}})
        client.call("PATCH", "topics/erased", {"limits": {"history": "none"}})
        worker = Worker(client, name="mailer")
        running: list[Trigger] = []
        retrying: list[Trigger] = []

        @worker.handler("kept")
        def handle(job: Delivery) -> None:
            if job.attempt == 1:
                raise Retry("busy", after="1ms")
            retrying.extend(client.list(retrying=True))
            # The leaders of a test cluster may be new.
            with contextlib.suppress(IncompleteListError):
                running.extend(client.list(running=True))

        for topic in ("kept", "erased"):
            client.cancel(client.schedule(topic, id=topic, after="1h", labels=LABELS).id)
        with self.assertLogs("bosingak"), worker:
            client.schedule("kept", id="sent", after=0, labels=LABELS, payload="hello")
            plain = in_state(client, "sent", "completed")
        self.assertEqual((plain.labels, plain.history), ({}, None))

        sent = client.get("sent", with_history=True)
        self.assertEqual((sent.labels, sent.text, sent.history.kept), (LABELS, "hello", "full"))
        [failure] = sent.history.failures
        [attempt] = [one.history.running for one in running]
        self.assertEqual((failure.number, failure.executor, failure.error), (1, "mailer", "busy"))
        self.assertEqual((attempt.attempt, attempt.executor), (2, "mailer"))
        self.assertEqual([one.id for one in retrying], ["sent"])

        reached: list[datetime | None] = []
        search = client.list(
            labels=LABELS, with_history=True, newest_first=True, page_size=1, on_progress=reached.append
        )
        self.assertEqual([next(search).id, next(search).id], ["kept", "sent"])
        self.assertIsInstance(reached[0], datetime)
        with self.assertRaisesRegex(IncompleteListError, "missing for erased") as raised:
            next(search)
        self.assertEqual(raised.exception.gaps, (HistoryGap(topic="erased", ended_before=None),))
        self.assertEqual(len(list(client.list(topic="kept", labels=LABELS, with_history=True))), 2)
        self.assertEqual([one.labels for one in client.list(topic="kept", labels=LABELS)], [LABELS, LABELS])
        self.assertEqual(len(list(client.list(topic="kept", labels=LABELS, state="cancelled"))), 1)
        self.assertRaises(IncompleteListError, list, client.list(topic="erased", labels=LABELS, state="cancelled"))

    def test_a_new_leader_or_missing_coverage_is_not_an_empty_list(self) -> None:
        client = Client()
        for more, cause in [({"coverage": {"gaps": [], "newLeader": True}}, "new leader"), ({}, "all topics")]:
            page = {"triggers": [], "nextPageToken": "", **more}
            with mock.patch.object(client._transport, "call", return_value=page):
                self.assertRaisesRegex(IncompleteListError, cause, list, client.list(running=True))
