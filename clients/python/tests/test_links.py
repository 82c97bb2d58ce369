"""Links and waits. The conformance scenarios have the behaviour that all clients share."""

import asyncio
import json
import socket
import unittest
from unittest import mock

from bosingak import (
    AsyncClient,
    BatchError,
    Client,
    InvalidError,
    PermissionDeniedError,
    Schedule,
    UnavailableError,
    WaitTimeoutError,
)
from fake import Node
from support import PATIENCE
from test_batches import STORED, answering

client = Client()


def body(**arguments) -> dict:
    return json.loads(Schedule("linked", **arguments)._body)


class Arguments(unittest.TestCase):
    def test_a_random_id_has_the_tag_of_its_link(self) -> None:
        for link in [{"parent": "report-{c9}"}, {"depends_on": ["{c9}-{x}"]}, {"concurrency_key": "c9"}]:
            self.assertRegex(body(**link)["id"], r"^\{c9\}-[0-9a-f-]{36}$")
        self.assertEqual(len(client.schedule("linked", concurrency_key="x" * 89, after="1h").id), 128)

    def test_dependencies_are_one_id_or_a_collection(self) -> None:
        letters = list("abcdefgh")
        for given, sent in [("a-{1}", ["a-{1}"]), (reversed(letters), letters[::-1]), (set(letters), letters)]:
            self.assertEqual(body(depends_on=given)["dependsOn"], sent)

    def test_unused_links_are_not_sent(self) -> None:
        unused = {"depends_on": [], "parent": None, "children": False, "concurrency_key": None, "strict": False}
        self.assertEqual(body(id="a", **unused), body(id="a", after=0))
        self.assertEqual(body(id="a", depends_on=[], ignore_failed_dependencies=True), body(id="a", after=0))

    def test_the_error_names_the_argument(self) -> None:
        for field, arguments in [
            ("parent", {"parent": ""}),
            ("depends_on", {"depends_on": ""}),
            ("depends_on", {"depends_on": b"a"}),
            ("depends_on", {"depends_on": [None]}),
            ("concurrency_key", {"concurrency_key": ""}),
            ("concurrency_limit", {"concurrency_key": "k", "concurrency_limit": 0}),
            ("concurrency_limit", {"concurrency_limit": 2}),
            ("strict", {"strict": True}),
            ("wait_for_dead_letters", {"wait_for_dead_letters": True}),
            ("when", {"parent": None}),
            ("concurrency_key", {"concurrency_key": "x" * 90}),
            ("parent", {"parent": "a}b"}),
            ("depends_on", {"depends_on": ["a b"]}),
        ]:
            with self.subTest(arguments), self.assertRaises(InvalidError) as raised:
                body(**arguments)
            self.assertEqual(list(raised.exception.fields), [field])
        self.assertRaises(TypeError, client.debounce, "linked", id="a", quiet=1, concurrency_key="a")

    def test_a_trigger_shows_its_links(self) -> None:
        client.schedule("linked", id="top-{shown}", children=True)
        client.schedule("linked", id="first-{shown}", parent="top-{shown}", after="1h")
        links = {
            **{"depends_on": ("first-{shown}",), "ignore_failed_dependencies": True, "parent": "top-{shown}"},
            **{"children": True, "wait_for_dead_letters": True},
            **{"concurrency_key": "shown", "concurrency_limit": 3, "strict": True},
        }
        trigger = client.get(client.schedule("linked", **links).id)
        self.assertEqual({name: getattr(trigger, name) for name in links}, links)
        self.assertIsNone(trigger.dependency("first-{shown}").state)
        self.assertRaises(LookupError, trigger.dependency, "top-{shown}")
        top = client.get("top-{shown}")
        self.assertEqual((top.children, top.wait_for_dead_letters, top.child_counts.pending), (True, False, 2))


class Batches(unittest.TestCase):
    def test_an_item_does_not_pass_an_earlier_one_of_its_tag(self) -> None:
        plain = [Schedule("linked", id="a{1}", after=0, if_exists="restart") for _ in range(2)]
        linked = [Schedule("linked", id="b{1}", depends_on="a{1}"), Schedule("linked", id="c", concurrency_key="c")]
        with Node() as node:
            calls = answering(node, lambda *_: STORED)
            node.client().schedule_many(plain + linked)
        self.assertEqual(calls, [["a{1}", "c"], ["a{1}", "b{1}"]])

    def test_a_forbidden_topic_does_not_change_the_order(self) -> None:
        stored = []

        def post(_path, sent, *_):
            if b"secret" in sent:
                raise PermissionDeniedError("not this topic")
            items = json.loads(sent)["items"]
            stored.extend(item["topic"] for item in items)
            return 0, {"results": [STORED] * len(items)}

        with mock.patch.object(client._transport, "post_once", post), self.assertRaises(BatchError):
            client.schedule_many(Schedule(topic, concurrency_key="k") for topic in ["a", "b", "secret", "a"])
        self.assertEqual(stored, ["a", "b", "a"])


class Waits(unittest.IsolatedAsyncioTestCase):
    def test_the_timeout_shows_the_last_known_state(self) -> None:
        made = client.schedule("linked", after="1h")
        with self.assertRaises(TimeoutError) as raised:
            client.wait(made.id, timeout=0)
        self.assertEqual(raised.exception.trigger.state, "scheduled")

    @mock.patch("bosingak._waiter._TIMEOUT_MIN_S", 0.1)
    def test_the_timeout_shows_an_outage_as_its_cause(self) -> None:
        with socket.socket() as refusing, self.assertLogs("bosingak"), self.assertRaises(WaitTimeoutError) as raised:
            refusing.bind(("127.0.0.1", 0))
            Client(f"127.0.0.1:{refusing.getsockname()[1]}").wait("a", timeout=0.2)
        self.assertIsNone(raised.exception.trigger)
        self.assertIsInstance(raised.exception.__cause__, UnavailableError)

    @mock.patch("bosingak._async_client._CALLS_MAX", 1)
    async def test_waits_leave_the_threads_of_other_calls_free(self) -> None:
        async with AsyncClient() as waiting, asyncio.timeout(PATIENCE):
            made = await waiting.schedule("linked", after="1h")
            # At their usual speed, twenty waits would occupy one thread for longer than the timeout.
            waits = [asyncio.create_task(waiting.wait(made.id)) for _ in range(20)]
            await asyncio.sleep(0)
            await waiting.cancel(made.id)
            self.assertEqual({trigger.state for trigger in await asyncio.gather(*waits)}, {"cancelled"})
