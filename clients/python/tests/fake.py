"""A fake node for batches and the calls of a worker. Tests use it for responses that a real cluster rarely gives."""

import http.server
import itertools
import json
import queue
import threading

from bosingak import Client, Worker
from support import PATIENCE, until

HANG_UP = object()

_COUNTER = itertools.count(1)


def delivery(id, *, epoch=1, **more):
    """Returns a delivery of the topic `t`."""
    return {
        **{"namespace": "default", "id": id, "topic": "t", "generation": "7", "attempt": 1, "partition": 0},
        **{"due": "2030-01-01T00:00:00Z", "payload": "", "labels": {}, "shardKey": id, "lease": "30s"},
        "token": {"epoch": str(epoch), "term": "1", "counter": str(next(_COUNTER))},
        "idempotencyKey": f"key-of-{id}",
        **more,
    }


def outcomes(handler, *deliveries, lost=(), interceptors=()):
    """Runs the deliveries one after another, and returns the node that has their outcomes."""
    with Node(*[[one] for one in deliveries]) as node:
        node.lost.update(lost)
        worker = Worker(Client(node.address, interceptors=interceptors), concurrency=1, prefetch=0)
        worker.handler("t")(handler)
        worker.start()
        try:
            until(lambda: len(node.outcomes) == len(deliveries))
        finally:
            worker.stop()
        worker.join()
    return node


class Node(http.server.ThreadingHTTPServer):
    """Answers each poll with the next item of `responses`: deliveries, a function that returns them, or HANG_UP.

    It rejects a request that contains a string of `rejected`. It reports the ids in `lost` as lost. Reports wait while
    `takes_reports` is cleared.
    """

    def __init__(self, *responses):
        super().__init__(("127.0.0.1", 0), _Requests)
        self.address, self.rejected = f"127.0.0.1:{self.server_port}", set()
        self.takes_reports = threading.Event()
        self.takes_reports.set()
        self.responses = queue.SimpleQueue()
        self.polls, self.extensions, self.outcomes, self.lost = [], [], {}, set()
        for response in responses:
            self.responses.put(response)

    def __enter__(self):
        threading.Thread(target=self.serve_forever, args=[0.01], daemon=True).start()
        return self

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def client(self):
        return Client(self.address)

    def kinds(self):
        """Returns the kind of each reported outcome, by id."""
        kinds = {"success", "retry", "fail", "release", "snooze"}
        return {id: (outcome.keys() & kinds).pop() for id, outcome in dict(self.outcomes).items()}

    def poll(self, body):
        self.polls.append(body)
        try:
            response = self.responses.get(timeout=0.05)
        except queue.Empty:
            response = []
        if response is HANG_UP:
            return None
        return {"deliveries": response() if callable(response) else response}

    def extend(self, body):
        self.extensions.append(body)
        lost = [lease for lease in body["leases"] if lease["id"] in self.lost]
        return {"extended": [lease for lease in body["leases"] if lease not in lost], "lost": lost}

    def schedule(self, body):
        raise NotImplementedError("a test of batches replaces this")

    def complete(self, body):
        self.outcomes.update({outcome["id"]: outcome for outcome in body["outcomes"]})
        return {"results": [{"verdict": "OUTCOME_VERDICT_ACCEPTED"} for _ in body["outcomes"]]}


class _Requests(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        text = self.rfile.read(int(self.headers["Content-Length"])).decode()
        body = json.loads(text)
        if "outcomes" in body:
            self.server.takes_reports.wait(PATIENCE)
        if unknown := [word for word in self.server.rejected if json.dumps(word) in text]:
            errors = [{"field": unknown.pop(), "expected": "no such field"}]
            problem = {"status": 400, "reason": "INVALID_FIELD", "detail": "no such field", "errors": errors}
            self.respond(400, "application/problem+json", problem)
        elif answer := getattr(self.server, self.path.rpartition("/")[2])(body):
            self.respond(200, "application/json", answer)

    def respond(self, status, kind, body):
        self.send_response_only(status)
        self.send_header("Content-Type", kind)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())
