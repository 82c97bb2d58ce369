"""Calls about triggers, and their errors."""

import unittest
from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal
from uuid import UUID

import bosingak
from bosingak import Client, RetryPolicy
from support import ask, losing

client = Client()
NEXT_YEAR = date.today().year + 1


class Calls(unittest.TestCase):
    def test_json_takes_ids_times_and_decimals_as_text(self) -> None:
        values = [UUID(int=1), datetime(2030, 2, 14, tzinfo=UTC), date(2030, 2, 14), Decimal("0.10")]
        texts = ["00000000-0000-0000-0000-000000000001", "2030-02-14T00:00:00+00:00", "2030-02-14", "0.10"]
        self.assertEqual(client.get(client.schedule("typed", after="1h", json=values).id).json(), texts)
        self.assertRaises(bosingak.InvalidError, client.schedule, "typed", after="1h", json={1})

    def test_call_repeats_a_post_only_with_a_request_id(self) -> None:
        body = {"topic": "raw", "quiet": "1h"}
        with losing(2) as lossy:
            with self.assertRaises(bosingak.UnavailableError) as raised:
                lossy.call("POST", "debounce/raw-1", body)
            self.assertTrue(raised.exception.outcome_unknown)
            self.assertEqual(lossy.call("POST", "debounce/raw-2", body, request_id="once")["calls"], 1)
        self.assertEqual(len(client.call("GET", "/v1/cluster")["nodes"]), 3)
        self.assertRaises(bosingak.InvalidError, client.call, "GET", "triggers/a b")
        self.assertRaises(bosingak.InvalidError, client.call, "GET", "triggers", {})

    def test_a_zero_that_selects_the_default_is_logged(self) -> None:
        with self.assertLogs("bosingak", "WARNING"):
            RetryPolicy(max_attempts=0)

    def test_a_trigger_comes_back_as_it_was_scheduled(self):
        due = datetime(NEXT_YEAR, 2, 14, 0, 0, 0, 7000, timezone(timedelta(hours=9)))
        for id in ["seat-{concert-7}/A12?x=%41#", ".."]:
            made = client.schedule(
                "whole",
                id=id,
                at=due,
                payload=b"\xff\x00",
                labels={"이름": "a=b&c"},
                shard_key="k",
                priority="high",
                retry=RetryPolicy(max_attempts=2, initial_backoff=0.25, max_backoff="1h30m"),
                skip_when_later_than=timedelta(minutes=1),
            )
            found = client.get(id)
            self.assertEqual((made.due, found.due, found.generation), (due, due, made.generation))
            self.assertEqual((found.id, found.payload, found.shard_key, found.priority), (id, b"\xff\x00", "k", "high"))
        self.assertEqual(len(list(client.list(labels={"이름": "a=b&c"}))), 2)
        with self.assertRaisesRegex(bosingak.InvalidError, "labels"):
            list(client.list(labels={"이름=a": "b&c"}))
        stored = ask("GET", "triggers?topic=whole")["triggers"][0]
        retry = [stored["retry"][name] for name in ("maxAttempts", "initialBackoff", "maxBackoff")]
        self.assertEqual((retry, stored["late"]), ([2, "0.250s", "5400s"], {"skipWhenLaterThan": "60s"}))

    def test_a_local_time_may_have_a_lunar_date(self):
        chuseok = bosingak.LocalTime("음력 2025-08-15 09:00", "Asia/Seoul")
        client.schedule("lunar", id="chuseok", at=chuseok, allow_past=True)
        self.assertEqual(client.get("chuseok").requested_due, datetime(2025, 10, 6, tzinfo=UTC))

    def test_a_reschedule_to_an_old_time_needs_allow_past(self):
        old = datetime(2020, 1, 1, tzinfo=UTC)
        client.schedule("t", id="moved-back", after="1h")
        self.assertRaisesRegex(bosingak.InvalidError, "^when", client.reschedule, "moved-back", at=old)
        client.reschedule("moved-back", at=old, allow_past=True)

    def test_equal_json_is_a_repeat(self):
        answers = [
            client.schedule("t", id="same", after="1h", json=one) for one in ({"a": 1, "b": 2}, {"b": 2, "a": 1})
        ]
        self.assertEqual([one.replayed for one in answers], [False, True])

    def test_lists_are_filtered_and_read_page_by_page(self):
        hours = [datetime(NEXT_YEAR, 1, 1, hour, tzinfo=UTC) for hour in range(7)]
        for at in hours:
            client.schedule("paged", id=f"paged-{at.hour}", at=at)
        client.cancel("paged-3")
        for conditions, expected in [
            ({}, "0123456"),
            ({"state": "cancelled"}, "3"),
            ({"state": ["scheduled", "fired"], "due_from": hours[2], "due_to": hours[5]}, "24"),
        ]:
            found = client.list(topic="paged", page_size=2, **conditions)
            self.assertEqual("".join(sorted(one.id[-1] for one in found)), expected)

    def test_a_watch_continues_after_its_cursor(self):
        client.schedule("watched", id="watched", after="1h")
        # The node's own replica answers, and may be a moment behind.
        next(event for event in client.watch("watched") if event.trigger)
        events = client.watch(topic="watched")
        listed, synced = next(events), next(events)
        events.close()
        self.assertEqual([listed.kind, listed.trigger.id, synced.kind], ["listed", "watched", "synced"])
        client.cancel("watched")
        event = next(one for one in client.watch(topic="watched", cursor=synced.cursor) if one.trigger)
        self.assertEqual((event.kind, event.trigger.state), ("changed", "cancelled"))

    def test_refusals_have_types(self):
        ask("PATCH", "/v1/namespaces/small", {"pendingMax": 1})
        small = Client(namespace="small")
        small.schedule("t", id="{one}-1", after="1h")
        for kind, call in [
            (bosingak.QuotaExceededError, lambda: small.schedule("t", id="{one}-2", after="1h")),
            (bosingak.InvalidError, lambda: next(client.watch(cursor="none"))),
            (bosingak.PermissionDeniedError, lambda: Client(access="shop/orders.access").get("none")),
            (TypeError, lambda: client.schedule("t", after=0, lables={})),
            (TypeError, lambda: client.list(topik="t")),
        ]:
            with self.subTest(kind):
                self.assertRaises(kind, call)

    def test_mistakes_name_their_field(self):
        for field, arguments in [
            ("when", {}),
            ("when", {"after": 1, "at": datetime.now(UTC)}),
            ("at", {"at": datetime.now()}),
            ("after", {"after": -1}),
            ("after", {"after": "soon"}),
            ("id", {"after": 1, "id": ""}),
            ("id", {"after": 1, "id": "two words"}),
            ("payload", {"after": 1, "payload": {"a": 1}}),
            ("payload", {"after": 1, "payload": "a", "json": 1}),
            ("body", {"after": 1, "payload": bytes(1 << 20)}),
            ("json", {"after": 1, "json": {1, 2}}),
            ("priority", {"after": 1, "priority": "urgent"}),
        ]:
            with self.subTest(field), self.assertRaises(bosingak.InvalidError) as raised:
                client.schedule("t", **arguments)
            self.assertEqual(list(raised.exception.fields), [field])
