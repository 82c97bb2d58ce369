"""Clusters, Prometheus and Alertmanager, as processes on loopback."""

import contextlib
import datetime
import http.client
import http.server
import json
import shutil
import struct
import subprocess
import threading
import time
import urllib.parse
from pathlib import Path
from typing import Any

from nodes import Node, Process, cluster_settings, reserve_address, running, set_flags, wait_until

ROOT = Path(__file__).resolve().parents[2]
TOPIC = "coupon"


def call(address: str, path: str, body: object = None) -> str:
    with contextlib.closing(http.client.HTTPConnection(address, timeout=60)) as connection:
        content = None if body is None else json.dumps(body)
        connection.request("POST" if content else "GET", path, content, {"Content-Type": "application/json"})
        response = connection.getresponse()
        text = response.read().decode()
    if response.status != 200:
        raise OSError(f"{address}{path}: {response.status} {text}")
    return text


def alertmanager_command() -> list[str]:
    debian_program = shutil.which("prometheus-alertmanager")
    if not debian_program:
        return ["alertmanager"]
    # Debian's build reads its templates from /usr/share, so an unpacked one gets a private mount of its own folder.
    share = str(Path(debian_program).resolve().parents[1] / "share")
    return ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /usr/share && exec "$@"', share, debian_program]


class Machine(contextlib.ExitStack):
    """Owns the processes of a run, and kills them at its end."""

    def __init__(self, programs: Path, folder: Path) -> None:
        super().__init__()
        self.programs = programs
        self.folder = folder

    def start(self, name: str, *command: str | Path) -> Process:
        return self.enter_context(running(command, self.folder / f"{name}.log"))


class FaultyNode(Node):
    """A node whose disk can hang."""

    def __init__(self, machine: Machine, cluster: str, number: int) -> None:
        super().__init__(number)
        self.machine = machine
        self.name = f"{cluster}-{number}"
        self.delays = machine.folder / f"{self.name}.delays"
        self.delays.touch()
        self.set_disk(hangs=False)

    def start(self, settings: list[str]) -> None:
        folder = self.machine.folder
        library = folder / "disk.so"
        if not library.exists():
            subprocess.run(["cc", "-shared", "-fPIC", "-o", library, ROOT / "tests/chaos/shim/disk.c"], check=True)
        (folder / self.name).mkdir(exist_ok=True)
        program = self.machine.programs / "bosingakd"
        variables = {"LD_PRELOAD": str(library), "BOSINGAK_CHAOS_DISK": str(self.delays)}
        serving = self.serving(program, folder / self.name, set_flags(settings), folder / f"{self.name}.log", variables)
        self.process = self.machine.enter_context(serving)

    def set_disk(self, *, hangs: bool) -> None:
        delay_ms = 2**64 - 1 if hangs else 0
        with self.delays.open("r+b") as file:
            file.write(struct.pack("3Q", self.delays.stat().st_dev, delay_ms, delay_ms))


class Cluster:
    def __init__(self, machine: Machine, name: str, *, nodes: int, partitions: int) -> None:
        self.machine = machine
        self.name = name
        self.nodes = [FaultyNode(machine, name, number + 1) for number in range(nodes)]
        self.address = self.nodes[0].addresses["client"]
        self.settings = [f"cluster.name={name}", *cluster_settings(self.nodes, partitions)]
        for node in self.nodes:
            node.start(self.settings)
        wait_until(f"each node of {name} leads", lambda: self.leaders() == {node.number for node in self.nodes})

    def partitions(self) -> list[dict[str, Any]]:
        return list(json.loads(call(self.address, "/v1/cluster"))["partitions"])

    def alarms(self) -> list[str]:
        return list(json.loads(call(self.address, "/v1/cluster"))["alarms"])

    def leaders(self) -> set[int]:
        return {int(partition["leader"]) for partition in self.partitions()}

    def completed(self) -> int:
        return sum(int(partition["completedTotal"]) for partition in self.partitions())

    def run_cli(self, *arguments: str) -> str:
        command = [str(self.machine.programs / "bosingak"), "--address", self.address, *arguments]
        return subprocess.check_output(command, env={}, text=True)

    def start_worker(self, *handler: str, concurrency: int = 16) -> Process:
        addresses = ",".join(node.addresses["client"] for node in self.nodes)
        arguments = ["--address", addresses, "executor", "run", "--topic", TOPIC, f"--concurrency={concurrency}"]
        return self.machine.start(f"{self.name}-worker", self.machine.programs / "bosingak", *arguments, *handler)

    def schedule(self, due_times: list[float], prefix: str = "job") -> None:
        moments = (datetime.datetime.fromtimestamp(due, datetime.UTC).isoformat() for due in due_times)
        items = [{"id": f"{prefix}-{number}", "topic": TOPIC, "when": {"at": at}} for number, at in enumerate(moments)]
        for first in range(0, len(items), 500):
            response = call(self.address, "/v1/namespaces/default/batch/schedule", {"items": items[first:][:500]})
            assert not any("problem" in result for result in json.loads(response)["results"]), response


class Monitoring:
    """Prometheus and Alertmanager with the shipped files. Only the addresses and the integrations differ."""

    def __init__(self, machine: Machine, clusters: list[Cluster], *, notifies: bool = True) -> None:
        self.machine = machine
        self.notifications: list[dict[str, Any]] = []
        alertmanager = self.start_alertmanager(self.start_webhook()) if notifies else reserve_address()
        self.prometheus = self.start_prometheus(clusters, alertmanager)
        nodes = sum(len(cluster.nodes) for cluster in clusters)
        wait_until("each node is scraped", lambda: len(self.query("up == 1")) == nodes)

    def query(self, expression: str) -> list[dict[str, str]]:
        """Returns the labels of each series."""
        return [series["metric"] for series in self.evaluate(expression)]

    def value(self, expression: str) -> float | None:
        """Returns the value of the only series, if there is one."""
        result = self.evaluate(expression)
        assert len(result) <= 1, result
        return float(result[0]["value"][1]) if result else None

    def evaluate(self, expression: str) -> list[dict[str, Any]]:
        response = call(self.prometheus, f"/api/v1/query?query={urllib.parse.quote(expression)}")
        return list(json.loads(response)["data"]["result"])

    def start_webhook(self) -> str:
        notifications = self.notifications

        class Webhook(http.server.BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                notification = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
                notifications.append(notification)
                summaries = [alert["annotations"]["summary"] for alert in notification["alerts"]]
                print(time.strftime("%T"), notification["receiver"], summaries, flush=True)
                self.send_response_only(200)
                self.end_headers()

        server = self.machine.enter_context(http.server.HTTPServer(("127.0.0.1", 0), Webhook))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.machine.callback(server.shutdown)
        return f"http://127.0.0.1:{server.server_port}"

    def start_alertmanager(self, webhook: str) -> str:
        integration = json.dumps([{"url": webhook, "send_resolved": False}])
        text = (ROOT / "grafana/alertmanager.yml").read_text()
        text = text.replace("  - name: ", f"  - webhook_configs: {integration}\n    name: ")
        storage = f"--storage.path={self.machine.folder}/alertmanager"
        return self.start_server("alertmanager", text, *alertmanager_command(), storage, "--cluster.listen-address=")

    def start_prometheus(self, clusters: list[Cluster], alertmanager: str) -> str:
        targets = [
            {"targets": [node.addresses["admin"]], "labels": {"cluster": cluster.name, "node": str(node.number)}}
            for cluster in clusters
            for node in cluster.nodes
        ]
        job = {"job_name": "bosingak", "honor_labels": True, "static_configs": targets}
        text, _ = (ROOT / "grafana/prometheus.yml").read_text().split("scrape_configs:")
        text = text.replace("127.0.0.1:9093", alertmanager).replace("rules/*", f"{ROOT}/grafana/rules/*")
        text += f"scrape_configs: {json.dumps([job])}\n"
        storage = f"--storage.tsdb.path={self.machine.folder}/prometheus"
        return self.start_server("prometheus", text, "prometheus", storage)

    def start_server(self, name: str, configuration: str, *command: str) -> str:
        file = self.machine.folder / f"{name}.yml"
        file.write_text(configuration)
        address = reserve_address()
        self.machine.start(name, *command, f"--config.file={file}", f"--web.listen-address={address}")
        wait_until(f"{name} is ready", lambda: call(address, "/-/ready"))
        return address
