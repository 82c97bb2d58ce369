"""The cluster that all tests share. tests/e2e/tests/cluster/python.rs starts it, and runs the tests in its folder."""

import contextlib
import http.server
import json
import ssl
import threading
import time
import tomllib
from pathlib import Path

import urllib3

from bosingak import Client

OPERATOR = "shop/operator.access"
ACCESS = tomllib.loads(Path(OPERATOR).read_text())
PATIENCE = 30


def until(condition):
    """The first value of the condition that is true."""
    deadline = time.monotonic() + PATIENCE
    while not (value := condition()):
        assert time.monotonic() < deadline, "waited in vain"
        time.sleep(0.02)
    return value


def tls():
    """What an operator would make of the files of `bosingak setup`."""
    context = ssl.create_default_context(cafile="shop/ca.pem")
    Path("pair.pem").write_text(ACCESS["certificate"] + ACCESS["private_key"])
    context.load_cert_chain("pair.pem")
    return context


NODES = urllib3.PoolManager(ssl_context=tls(), retries=False, timeout=PATIENCE)
HEADERS = {"Authorization": f"Bearer {ACCESS['api_key']}", "Content-Type": "application/json"}


def ask(method, path, body=None):
    """An operator's call without the client. A path without a leading slash is below the default namespace."""
    url = ACCESS["addresses"][0] + (path if path.startswith("/") else f"/v1/namespaces/default/{path}")

    def attempt():
        response = NODES.request(method, url, body=body and json.dumps(body), headers=HEADERS)
        return response.status != 503 and response

    response = until(attempt)
    assert response.status < 300, response.data
    return response.json()


def in_state(client, id, state):
    """The trigger, once it is in this state."""
    return until(lambda: (trigger := client.get(id)).state == state and trigger)


class Forgetful(http.server.BaseHTTPRequestHandler):
    """Passes requests on to a node, and hangs up instead of giving the first `server.losses` successful answers."""

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        key = {name: value for name, value in self.headers.items() if name == "Idempotency-Key"}
        answer = NODES.request("POST", ACCESS["addresses"][0] + self.path, body=body, headers=HEADERS | key)
        if answer.status < 300 and self.server.losses:
            self.server.losses -= 1
            return
        self.send_response_only(answer.status)
        self.send_header("Content-Type", answer.headers["Content-Type"])
        self.end_headers()
        self.wfile.write(answer.data)


@contextlib.contextmanager
def losing(count, **options):
    """A client whose first answers are lost."""
    with http.server.HTTPServer(("127.0.0.1", 0), Forgetful) as server:
        server.losses = count
        threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        try:
            yield Client(f"127.0.0.1:{server.server_port}", **options)
        finally:
            server.shutdown()
