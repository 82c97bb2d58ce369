"""The client for asyncio."""

import asyncio
import inspect
import socket
import unittest

from bosingak import AsyncClient, Client, NotFoundError, UnavailableError
from support import PATIENCE


def calls(client):
    """Returns the parameters of each public method, by name."""
    methods = inspect.getmembers(client, inspect.ismethod)
    return {name: inspect.signature(one).parameters for name, one in methods if name == "__init__" or name[0] != "_"}


class AsyncCalls(unittest.IsolatedAsyncioTestCase):
    def test_it_has_the_calls_of_the_client(self):
        blocking, awaitable = Client(), AsyncClient()
        self.assertEqual(calls(awaitable), calls(blocking))
        for group in [name for name in vars(blocking) if name[0] != "_" and name != "namespace"]:
            expected, found = [calls(getattr(one, group)) | {"__init__": None} for one in (blocking, awaitable)]
            self.assertEqual(found, expected)

    async def test_calls_lists_and_errors(self):
        async with AsyncClient(timeout=PATIENCE) as client:
            made = await asyncio.gather(*[client.schedule("awaited", after="1h") for _ in range(70)])
            listed = [one.id async for one in client.list(topic="awaited", page_size=30)]
            self.assertCountEqual(listed, [one.id for one in made])
            with self.assertRaises(NotFoundError):
                await client.series.get("none")

    async def test_a_call_does_not_block_the_loop(self):
        with socket.create_server(("127.0.0.1", 0)) as silent:
            silent.setblocking(False)
            async with AsyncClient(f"127.0.0.1:{silent.getsockname()[1]}", timeout=2) as client:
                call = asyncio.create_task(client.get("none"))
                connection, _ = await asyncio.get_running_loop().sock_accept(silent)
                with connection:
                    self.assertFalse(call.done())
                    with self.assertRaises(UnavailableError):
                        await call

    async def test_a_watch_reports_changes_and_can_be_cancelled(self):
        async with AsyncClient() as client, asyncio.timeout(PATIENCE):
            events = client.watch(topic="async-watched")
            self.assertEqual((await anext(events)).kind, "synced")
            made = await client.schedule("async-watched", after="1h")
            self.assertEqual((await anext(events)).trigger.id, made.id)
            with self.assertRaises(TimeoutError):
                await asyncio.wait_for(anext(events), 0.01)
