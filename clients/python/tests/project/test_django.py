"""The manual's recipes for Django. test_applications.py copies them into the package `shop`."""

from datetime import timedelta
from unittest import mock

import django
import pytest
from django.conf import settings
from django.core.management import call_command
from django.db import OperationalError, connection, transaction
from django.db.models import QuerySet

from bosingak import Delivery, Worker
from bosingak.testing import DevNode, make_delivery

settings.configure(
    INSTALLED_APPS=["shop"], DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "shop.db"}}
)
django.setup()


def test_the_hook_replaces_a_broken_connection(bosingak_node: DevNode) -> None:
    from shop.jobs import client

    worker = Worker(client, concurrency=1)

    @worker.handler("query")
    def query(_: Delivery) -> None:
        connection.cursor().execute("SELECT 1")
        connection.connection.close()

    bosingak_node.start(worker)
    ids = [client.schedule("query", after=0).id for _ in range(10)]
    bosingak_node.advance()
    assert [client.get(id).state for id in ids] == ["completed"] * 10


def test_exactly_the_committed_rows_are_scheduled(bosingak_node: DevNode) -> None:
    from shop.jobs import client, worker
    from shop.management.commands.work import send_pending
    from shop.models import PendingJob

    with connection.schema_editor() as schema:
        schema.create_model(PendingJob)
    invalid = [
        PendingJob.objects.create(topic="no topic"),
        PendingJob.objects.create(topic="mail", payload="x" * 2_000_000),
    ]
    overdue = bosingak_node.now() - timedelta(days=20)
    PendingJob.objects.bulk_create(PendingJob(topic="mail", payload=n, due=overdue) for n in range(600))
    with transaction.atomic():
        PendingJob.objects.create(topic="mail", payload=-1)
        transaction.set_rollback(True)

    with mock.patch.object(QuerySet, "delete", side_effect=OperationalError), pytest.raises(OperationalError):
        send_pending(make_delivery())
    with mock.patch.object(worker, "run", lambda: bosingak_node.start(worker)):
        call_command("work")
    bosingak_node.advance("2s")

    assert sorted(trigger.json() for trigger in client.list(topic="mail")) == list(range(600))
    assert set(PendingJob.objects.all()) == set(PendingJob.objects.exclude(error="")) == set(invalid)
