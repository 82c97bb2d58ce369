"""The conformance driver of `bosingak-executor`. tests/conformance/runner/drivers.py describes its commands.

Its arguments are `shell` or `webhook`, and the path of the executor. Both kinds of worker send each job to a receiver
in this process: `--http` directly, and `--exec` with curl. The command then runs the response as a shell script. The
Python client makes the calls.
"""

import base64
import contextlib
import os
import shlex
import subprocess
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from python import Calls, serve
from script import Script, pattern

CURL = "curl --disable --silent --noproxy '*'"
COMMAND = f"""eval "$({CURL} --data-binary @- -H Expect: -H "Bosingak-Id: $BOSINGAK_ID" \
    -H "Bosingak-Attempt: $BOSINGAK_ATTEMPT" -H "Bosingak-Traceparent: $BOSINGAK_TRACEPARENT" -H "Process: $$" \
    "$RECEIVER" || echo exit 1)"
"""

Response = tuple[int, dict[str, str], bytes]


class Driver(Calls):
    """Adds the commands of a worker."""

    def __init__(self, kind: str, program: str) -> None:
        self._kind, self._program = kind, program
        self._cleanup = contextlib.ExitStack()

    def connect(self, **settings: Any) -> None:
        super().connect(**settings)
        self._connection = [f"--access={settings['access']}", f"--namespace={settings['namespace']}"]

    def work(self, topic: str, handler: str, scripts: dict[str, list[str]], **options: object) -> None:
        """Starts an executor. Each of `options` is one of its flags."""
        self.close()
        self._receiver = self._cleanup.enter_context(Receiver(self._kind, Script(handler, scripts)))
        self._cleanup.callback(self._receiver.shutdown)
        url = f"http://127.0.0.1:{self._receiver.server_port}"
        flags = [f"--topic={one}" for one in topic.split(",")]
        for name, value in options.items():
            flags.append(f"--{name.replace('_', '-')}" + ("" if value is True else f"={value}"))
        flags.append(f"--exec={COMMAND}" if self._kind == "shell" else f"--http={url}")
        self._executor = subprocess.Popen(
            [self._program, *self._connection, *flags],
            env=os.environ | {"RECEIVER": url, "BOSINGAK_LOG": "warn"},
            stdin=subprocess.DEVNULL,
            stdout=sys.stderr,
        )
        self._cleanup.callback(self._executor.wait)
        self._cleanup.callback(self._executor.kill)

    def deliveries(self) -> dict[str, object]:
        return {"deliveries": self._receiver.script.deliveries.copy(), "overlaps": self._receiver.overlaps}

    def release(self) -> None:
        self._receiver.released.set()

    def stop(self) -> None:
        self._executor.terminate()

    def join(self) -> None:
        self._executor.wait()

    def close(self) -> None:
        self._cleanup.close()


class Receiver(ThreadingHTTPServer):
    """Takes a job with POST. A GET waits for the release, so a command that makes one also ends with this process."""

    request_queue_size = 256

    def __init__(self, kind: str, script: Script) -> None:
        super().__init__(("127.0.0.1", 0), Request)
        self.kind, self.script, self.released = kind, script, threading.Event()
        # The process id of the last command of each trigger.
        self.commands: dict[str, str] = {}
        # The triggers that started while their previous command was alive.
        self.overlaps: list[str] = []
        threading.Thread(target=self.serve_forever, args=[0.1], daemon=True).start()

    def handle_error(self, request: Any, client_address: Any) -> None:
        # The connection of a stopped job is closed before its response.
        if not isinstance(sys.exception(), ConnectionError):
            super().handle_error(request, client_address)


class Request(BaseHTTPRequestHandler):
    server: Receiver

    def do_GET(self) -> None:
        self.server.released.wait()
        self._respond(200, {}, b"")

    def do_POST(self) -> None:
        headers, receiver = self.headers, self.server
        id, payload = headers["Bosingak-Id"], self.rfile.read(int(headers.get("Content-Length", 0)))
        if receiver.kind == "shell":
            if id in receiver.commands and os.path.exists(f"/proc/{receiver.commands[id]}"):
                receiver.overlaps.append(id)
            receiver.commands[id] = headers["Process"]
        attempt, traceparent = int(headers["Bosingak-Attempt"]), headers.get("Bosingak-Traceparent", "")
        words = receiver.script.begin(id, attempt, payload, traceparent, context=headers.get("Cookie", ""))
        if words[0] == "hold" or (words[0] == "hang" and receiver.kind == "webhook"):
            receiver.released.wait()
            del words[0]
        if words[:1] == ["sleep"]:
            time.sleep(int(words[1]) / 1000)
            del words[:2]
        receiver.script.end(id)
        self._respond(*((200, {}, shell_script(words).encode()) if receiver.kind == "shell" else response(words)))

    def log_message(self, *_: object) -> None:
        pass

    def _respond(self, status: int, headers: dict[str, str], body: bytes) -> None:
        self.send_response(status)
        for name, value in (headers | {"Content-Length": str(len(body)), "Connection": "close"}).items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)


def shell_script(words: list[str]) -> str:
    match words:
        case [] | ["succeed"]:
            return "true"
        case ["output", text, *rest]:
            return f"printf %s {shlex.quote(text)}; {shell_script(rest)}"
        case ["output_bytes", length]:
            return f"echo {base64.b64encode(pattern(int(length))).decode()} | base64 --decode"
        case ["hang"]:
            return f'trap "" TERM; {CURL} "$RECEIVER"'
        case ["leave_program"]:
            return f'(set -e; {CURL} "$RECEIVER"; echo awake >&2; echo "$BOSINGAK_ID lives") &'
        case ["snooze", seconds]:
            return f"echo busy >&2; echo retry-after: {seconds} >&2; exit 75"
        case ["give_up"]:
            return "echo hopeless >&2; exit 65"
        case ["throw"]:
            return "echo broken >&2; exit 1"
        case ["garbled"]:
            return r"printf '🔔\377%.0s' $(seq 20000) >&2; printf 'broken\0\n' >&2; exit 1"
    raise ValueError(f"unknown behaviour {words}")


def response(words: list[str]) -> Response:
    match words:
        case [] | ["succeed"]:
            return 200, {}, b""
        case ["output", text, *rest]:
            status, headers, _ = response(rest)
            return status, headers, text.encode()
        case ["output_bytes", length]:
            return 200, {}, pattern(int(length))
        case ["leave_context", *rest]:
            status, headers, body = response(rest)
            return status, headers | {"Set-Cookie": "context=left"}, body
        case ["respond", status]:
            return int(status), {}, b"busy"
        case ["respond", status, seconds]:
            return int(status), {"Retry-After": seconds}, b"busy"
        case ["at_least", seconds]:
            return response(["respond", "503", seconds])
        case ["throttle", seconds]:
            return response(["respond", "429", seconds])
        case ["give_up"]:
            return 400, {}, b"hopeless"
        case ["throw"]:
            return 500, {}, b"broken"
        case ["garbled"]:
            return 500, {}, b"broken\0\xff" + "🔔".encode() * 20_000
    raise ValueError(f"unknown behaviour {words}")


if __name__ == "__main__":
    driver = Driver(*sys.argv[1:])
    try:
        serve(driver)
    finally:
        driver.close()
