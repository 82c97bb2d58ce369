"""`schedule_many`: its limits, its retries, and the result of each item."""

import asyncio
import pickle
import threading
import unittest
from unittest import mock

from bosingak import (
    AlreadyExistsError,
    AsyncClient,
    BatchError,
    Client,
    InvalidError,
    PermissionDeniedError,
    Schedule,
    Scheduled,
    UnauthenticatedError,
    UnavailableError,
)
from fake import Node
from support import losing

client = Client()

STORED = {"response": {"due": "2030-01-01T00:00:00Z", "generation": "1"}}
NO_QUORUM = {"problem": {"status": 503, "reason": "NO_QUORUM", "detail": "no leader"}}


def item(id=None, **more):
    return Schedule("many", id=id, after="1h", **more)


def kinds(results):
    return [type(result) for result in results]


def batch_error(client, items):
    """Returns the error of a batch that must fail."""
    try:
        client.schedule_many(items)
    except BatchError as error:
        return error
    raise AssertionError("the batch has succeeded")


def answering(node, answer):
    """Lets the node give each item the result `answer(id, number of the call)`. Returns the ids of each call."""
    calls = []

    def schedule(body):
        calls.append([one["id"] for one in body["items"]])
        results = [answer(id, len(calls)) for id in calls[-1]]
        return None if None in results else {"results": results}

    node.schedule = schedule
    return calls


class Batches(unittest.TestCase):
    def test_items_are_split_by_count_and_by_bytes(self):
        items = [*(item() for _ in range(1001)), *(item(payload=bytes(60_000)) for _ in range(20))]
        with mock.patch.object(client._transport, "post_once", wraps=client._transport.post_once) as post:
            results = client.schedule_many(iter(items))
        self.assertEqual([result.id for result in results], [one.id for one in items])
        self.assertLessEqual(max(len(call.args[1]) for call in post.call_args_list), 1 << 20)
        self.assertLess(post.call_count, 10)
        self.assertEqual(client.get(items[-1].id).payload, bytes(60_000))
        self.assertEqual(client.schedule_many([]), [])

    def test_a_bad_item_fails_alone(self):
        bad = [
            Schedule("no topic", after=0),
            item(payload=bytes(70_000)),
            item(payload=bytes(2_000_000)),
            item(labels={str(number): "" for number in range(41_000)}),
            item(shard_key="\udcff"),
        ]
        error = batch_error(client, (one for wrong in bad for one in (item(), wrong)))
        self.assertEqual(kinds(error.results), [Scheduled, InvalidError] * len(bad))
        self.assertIn("topic", error.results[1].fields)
        self.assertIs(error.__cause__, error.results[1])
        self.assertEqual(str(error), f"5 of 10 items failed, first item 1: {error.results[1]}")
        # A pool of processes returns an exception in this way.
        self.assertEqual(kinds(pickle.loads(pickle.dumps(error)).results), kinds(error.results))

    def test_items_of_one_id_apply_in_order(self):
        items = [
            item("twice", payload="1"),
            item("twice", payload="2"),
            item("twice", payload="3", if_exists="replace"),
        ]
        self.assertEqual(kinds(batch_error(client, items).results), [Scheduled, AlreadyExistsError, Scheduled])
        self.assertEqual(client.get("twice").text, "3")

    def test_lost_responses_and_a_second_call_change_nothing(self):
        items = [item(), item("many-replaced", if_exists="replace")]
        with losing(2) as forgetful:
            first = forgetful.schedule_many(items)
        again = client.schedule_many(items)
        self.assertEqual([one.replayed for one in first], [True, True])
        self.assertEqual([one.generation for one in again], [one.generation for one in first])

    def test_a_wrong_key_fails_every_item(self):
        results = batch_error(Client(api_key="unknown." + "a" * 43), [item(), item()]).results
        self.assertEqual(kinds(results), [UnauthenticatedError] * 2)

    def test_the_async_client_reads_the_items_in_the_thread_of_its_caller(self):
        items = (item(threading.current_thread().name) for _ in range(1))
        self.assertEqual([one.id for one in asyncio.run(AsyncClient().schedule_many(items))], ["MainThread"])


class Failures(unittest.TestCase):
    def test_nothing_is_sent_if_the_items_cannot_be_read(self):
        def items():
            yield from (item() for _ in range(1001))
            yield Schedule("many")

        with Node() as node:
            calls = answering(node, lambda *_: STORED)
            self.assertRaisesRegex(InvalidError, "when", node.client().schedule_many, items())
            self.assertRaisesRegex(TypeError, "item 1", node.client().schedule_many, [item(), {"topic": "many"}])
        self.assertEqual(calls, [])

    def test_only_undecided_items_are_sent_again_before_later_ones_of_their_ids(self):
        with Node() as node:
            calls = answering(node, lambda id, call: NO_QUORUM if (id, call) == ("b", 1) else STORED)
            results = node.client().schedule_many(map(item, "abbc"))
        self.assertEqual((calls, kinds(results)), ([["a", "b", "c"], ["b"], ["b"]], [Scheduled] * 4))

    @mock.patch("bosingak._batch._ITEMS_MAX", 2)
    def test_after_an_outage_each_item_tells_whether_it_may_be_stored(self):
        later = {"problem": {**NO_QUORUM["problem"], "retryAfter": "3600s"}}
        with Node() as node:
            answering(node, lambda id, call: None if call == 1 else STORED if id == "a" else later)
            stored, *failed = batch_error(node.client(), map(item, "abc")).results
        self.assertEqual((stored.id, kinds(failed)), ("a", [UnavailableError] * 2))
        self.assertEqual([(one.request_id, one.outcome_unknown) for one in failed], [("b", True), ("c", False)])

    @mock.patch("bosingak._batch._ITEMS_MAX", 2)
    @mock.patch("bosingak._batch.time")
    def test_a_rate_quota_is_waited_out_once_after_each_progress(self, time):
        time.monotonic = lambda: sum(call.args[0] for call in time.sleep.call_args_list)
        quota = {"problem": {"status": 429, "reason": "QUOTA_EXCEEDED", "detail": "used", "retryAfter": "60s"}}
        soon = {"problem": {**quota["problem"], "retryAfter": "1s"}}
        stored = [("a", 1), ("b", 2), ("c", 4)]
        with Node() as node:
            answering(node, lambda id, call: STORED if (id, call) in stored else soon if id == "c" else quota)
            results = batch_error(node.client(), map(item, "abcd")).results
        self.assertEqual((kinds(results), time.monotonic()), ([*[Scheduled] * 3, UnavailableError], 180))

    def test_a_forbidden_topic_fails_alone(self):
        def post(_path, body, *_):
            if b"secret" in body:
                raise PermissionDeniedError("not this topic")
            return 0, {"results": [STORED] * body.count(b"many")}

        with mock.patch.object(client._transport, "post_once", post):
            results = batch_error(client, [item(), Schedule("secret", after=0), item()]).results
        self.assertEqual(kinds(results), [Scheduled, PermissionDeniedError, Scheduled])
