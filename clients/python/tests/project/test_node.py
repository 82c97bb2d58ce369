"""`bosingak.testing`. test_applications.py runs this folder with pytest."""

import os
from datetime import UTC, datetime, timedelta

import pytest

from bosingak import Client, ConfigurationError, Delivery, Retry, Worker
from bosingak.testing import make_delivery, start_node

START = datetime(2031, 1, 1, tzinfo=UTC)
HOUR = timedelta(hours=1)


def test_one_worker_runs_jobs_at_their_times_on_each_new_node(monkeypatch: pytest.MonkeyPatch) -> None:
    client = Client("127.0.0.1:1", namespace="shop")
    worker = Worker(client)
    runs = []

    @worker.handler("step")
    def step(delivery: Delivery) -> None:
        runs.append((delivery.id, (node.now() - START) // HOUR, delivery.requested_due))
        if delivery.id == "first" and delivery.attempt == 1:
            client.schedule("step", id="after-{first}", depends_on="first")
            raise Retry(after="2h")

    monkeypatch.setenv("BOSINGAK_ACCESS", "production.access")
    for target in ("1d", START + 24 * HOUR):
        with start_node(START) as node:
            Client(namespace="shop").schedule("step", id="first", after="1h")
            node.start(worker)
            node.advance(target)
            assert runs == [("first", 1, None), ("first", 3, None), ("after-{first}", 3, START + HOUR)]
            assert node.now() == START + 24 * HOUR
        runs.clear()
    assert os.environ["BOSINGAK_ACCESS"] == "production.access"


def test_only_clients_without_an_explicit_address_follow_the_running_node() -> None:
    with start_node() as of_shell:
        implicit, explicit = Client(namespace="shop"), Client(of_shell.address, namespace="shop")
        with start_node() as node:
            implicit.schedule("mail", id="during", after="1h")
            explicit.schedule("mail", id="explicit", after="1h")
            assert [job.id for job in Client(node.address, namespace="shop").list()] == ["during"]
        implicit.schedule("mail", id="after", after="1h")
        assert {job.id for job in explicit.list()} == {"explicit", "after"}


def test_a_node_that_exits_is_an_error() -> None:
    with pytest.raises(ConfigurationError, match="has exited"), start_node(START.replace(year=9500)):
        pass


def test_a_made_delivery_has_a_lease_and_rejects_unknown_fields() -> None:
    delivery = make_delivery(id="a", payload="안녕", labels={"user": "7"})
    delivery.check_lease()
    delivery.progress(1)
    assert (delivery.text, delivery.labels, delivery.idempotency_key) == ("안녕", {"user": "7"}, "default/a/1")
    with pytest.raises(TypeError, match="atempt"):
        make_delivery(atempt=2)
