"""Rules for ids that are taken, transactions and trace context."""

import unittest

from bosingak import AlreadyEndedError, Client, InvalidError, Transaction, UnavailableError, Worker
from support import losing, until

client = Client()

TRACE = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"


class Conditions(unittest.TestCase):
    def test_keep_and_replace(self):
        for rule, payload, existed, stored in [
            ("keep", "a", False, "a"),
            ("keep", "b", True, "a"),
            ("replace", "c", True, "c"),
        ]:
            made = client.schedule("t", id="ruled", after="1h", payload=payload, if_exists=rule)
            self.assertEqual((made.existed, client.get("ruled").text), (existed, stored))

    def test_a_cancelled_trigger_is_reported_and_can_be_restarted(self):
        def schedule(rule):
            return client.schedule("t", id="again", after="1h", if_exists=rule)

        self.assertEqual(schedule("same").state, "scheduled")
        client.cancel("again")
        self.assertRaises(AlreadyEndedError, schedule, "same")
        self.assertEqual(schedule("keep").state, "cancelled")
        self.assertRaises(AlreadyEndedError, schedule, "replace")
        self.assertEqual((schedule("restart").state, client.get("again").state), ("scheduled", "scheduled"))

    def test_retries_of_a_replacement_count_once(self):
        for rule in ["replace", "restart"]:
            arguments = {"id": f"retried-{rule}", "after": "1h", "if_exists": rule}
            with losing(2) as forgetful:
                self.assertTrue(forgetful.schedule("t", **arguments).replayed)
            with losing(1000, timeout=2) as forgetful, self.assertRaises(UnavailableError) as raised:
                forgetful.schedule("t", payload="new", **arguments)
            until(lambda arguments=arguments: client.get(arguments["id"]).text == "new")
            made = client.schedule("t", payload="new", request_id=raised.exception.request_id, **arguments)
            self.assertTrue(made.replayed)

    def test_arguments_that_would_have_no_effect_are_rejected(self):
        self.assertRaisesRegex(InvalidError, "^id", client.schedule, "t", after=0, if_exists="replace")
        self.assertRaisesRegex(InvalidError, "^request_id", client.schedule, "t", after=0, request_id="a")

    def test_a_transaction_applies_all_operations_or_none(self):
        for name in "abc":
            client.schedule("t", id=f"{name}-{{tx}}", after="1h")
        transaction = Transaction().cancel("a-{tx}").reschedule("b-{tx}", after="2h").run_now("c-{tx}")
        with losing(1) as forgetful:
            done = forgetful.transact(transaction.schedule("t", id="d-{tx}", after="1h"), traceparent=TRACE)
        cancelled, moved, hurried, made = done.results
        self.assertEqual((done.replayed, cancelled.outcome, moved.id, made.id), (True, "cancelled", "b-{tx}", "d-{tx}"))
        self.assertEqual(
            (client.get("c-{tx}").generation, client.get("d-{tx}").traceparent), (hurried.generation, TRACE)
        )
        with self.assertRaises(AlreadyEndedError) as raised:
            client.transact(Transaction().cancel("d-{tx}").reschedule("a-{tx}", after=0))
        self.assertEqual((raised.exception.metadata["operation"], client.get("d-{tx}").state), ("1", "scheduled"))

    def test_deliveries_of_debounced_calls_and_series_carry_the_trace_context(self):
        worker, jobs = Worker(client), []
        worker.handler("traced")(jobs.append)
        client.debounce("traced", id="traced", quiet="100ms", traceparent=TRACE)
        client.series.put("traced", "traced", every=1, traceparent=TRACE)
        with worker:
            until(lambda: len({tuple(job.labels) for job in jobs}) == 2)
        client.series.delete("traced")
        self.assertEqual({job.traceparent for job in jobs}, {TRACE})
