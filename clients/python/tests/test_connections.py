"""Access files and TLS, and calls whose responses are lost."""

import itertools
import socket
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest import mock

from urllib3.connection import HTTPSConnection
from urllib3.exceptions import ReadTimeoutError

from bosingak import Client, ConfigurationError, NotFoundError, UnavailableError
from bosingak._tls_pool import HANDSHAKES_MAX
from support import ACCESS, OPERATOR, PATIENCE, losing, tls


class Retries(unittest.TestCase):
    def test_a_debounced_call_whose_response_is_lost_counts_once(self):
        with losing(2) as client:
            merged = client.debounce("index", id="lost", quiet="1m", max_wait="3m")
        self.assertEqual((merged.calls, (merged.deadline - merged.due).total_seconds()), (1, 120))

    def test_an_unknown_outcome_can_be_repeated_later(self):
        with losing(1000, timeout=0.5) as client, self.assertRaises(UnavailableError) as raised:
            client.schedule("unknown", after="1h")
        self.assertTrue(raised.exception.outcome_unknown)
        Client().schedule("unknown", id=raised.exception.request_id, after="1h")
        self.assertEqual(len(list(Client().list(topic="unknown"))), 1)

    def test_a_node_that_is_down_does_not_hide_an_earlier_rejection(self):
        client, full = Client(timeout=1), UnavailableError("the disk is full")
        full.reason = "DISK_LOW"
        failures = itertools.chain([full], itertools.repeat(UnavailableError("connection refused")))
        with mock.patch.object(client._transport, "_try", side_effect=failures):
            self.assertRaisesRegex(UnavailableError, "the disk is full", client.get, "a")

    def test_a_node_that_lacks_a_partition_is_left_only_if_another_one_has_it(self):
        transport = Client()._transport
        first = transport._node
        down = UnavailableError("partition 1 is unavailable")
        down.reason = "NO_QUORUM"
        with mock.patch.object(transport, "_try", side_effect=down):
            self.assertRaises(UnavailableError, transport.call, "GET", "a", timeout=0.01)
        self.assertEqual(transport._node, first)
        with mock.patch.object(transport, "_try", side_effect=[down, mock.Mock(data="{}")]):
            transport.call("GET", "a")
        self.assertNotEqual(transport._node, first)

    def test_one_timeout_replaces_the_connections_to_all_nodes(self):
        client = Client()
        dropped = mock.Mock(side_effect=ReadTimeoutError(None, "/", "timed out"))
        for node in range(len(ACCESS["addresses"])):
            client._transport._pool(node).urlopen = dropped
        self.assertRaises(NotFoundError, client.get, "none")
        dropped.assert_called_once()


class Handshakes(unittest.TestCase):
    def test_a_burst_of_calls_opens_few_connections_at_a_time(self):
        client = Client(ACCESS["addresses"][0], access=OPERATOR, timeout=PATIENCE)
        connect, connecting, counts = HTTPSConnection.connect, set(), []
        together = threading.Barrier(32)

        def counted(connection):
            # The threads of earlier tests may still open connections.
            if connection.ssl_context is client._transport._access.tls:
                connecting.add(connection)
                counts.append(len(connecting))
            try:
                connect(connection)
            finally:
                connecting.discard(connection)

        def call(_):
            together.wait(PATIENCE)
            self.assertRaises(NotFoundError, client.get, "none")

        with client, mock.patch.object(HTTPSConnection, "connect", counted), ThreadPoolExecutor(32) as threads:
            list(threads.map(call, range(32)))
        self.assertLessEqual(max(counts), HANDSHAKES_MAX)

    def test_a_call_whose_handshake_times_out_was_not_sent(self):
        with socket.create_server(("127.0.0.1", 0)) as silent:
            client = Client(f"127.0.0.1:{silent.getsockname()[1]}", access=OPERATOR, timeout=0.5)
            with self.assertRaisesRegex(UnavailableError, "handshake") as raised:
                client.schedule("unsent", after="1h")
        self.assertFalse(raised.exception.outcome_unknown)


class Access(unittest.TestCase):
    def test_ways_to_connect(self):
        Path("windows.access").write_text(Path(OPERATOR).read_text(), encoding="utf-16", newline="\r\n")
        for client in [
            Client(access=Path("windows.access")),
            Client(ACCESS["addresses"][1].removeprefix("https://"), access=OPERATOR),
            Client(" , ".join(ACCESS["addresses"]), tls=tls(), api_key=ACCESS["api_key"] + "\n"),
        ]:
            with client:
                self.assertRaises(NotFoundError, client.get, "none")

    def test_certificates_are_verified(self):
        unknown_ca = Client(ACCESS["addresses"])
        self.assertRaisesRegex(ConfigurationError, "not trusted.*this cluster's CA", unknown_ca.get, "none")
        plain = Client(ACCESS["addresses"][0].removeprefix("https://"))
        self.assertRaisesRegex(ConfigurationError, "https://", plain.get, "none")

    def test_wrong_settings_are_named(self):
        for said, arguments in [
            ("HOST:PORT", {"addresses": "localhost"}),
            ("HOST:PORT", {"addresses": "localhost:port"}),
            ("at least one", {"addresses": []}),
            ("expected https://", {"addresses": "http://127.0.0.1:7300", "access": OPERATOR}),
            ("No such file", {"access": "none.access"}),
            ("expected an access file", {"access": "shop/ca.pem"}),
            ("api_key", {"api_key": "two words"}),
            ("timeout", {"timeout": 0}),
        ]:
            self.assertRaisesRegex(ConfigurationError, said, Client, **arguments)
        for said, line in [
            ("apikey", "apikey = 'a.b'"),
            ("ca: ", "ca = 'ca.pem'"),
            ("both or neither", "certificate = 'x'"),
            ("a pair in PEM", "certificate = 'x'\nprivate_key = 'y'"),
        ]:
            Path("wrong.access").write_text(f"addresses = ['https://127.0.0.1:7300']\n{line}")
            self.assertRaisesRegex(ConfigurationError, said, Client, access="wrong.access")
