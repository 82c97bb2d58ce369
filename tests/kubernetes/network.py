"""A fake of the cluster's DNS and of kube-proxy. Both follow the real EndpointSlices."""

import contextlib
import itertools
import select
import socket
import subprocess
import time
from collections import deque
from functools import partial
from pathlib import Path

from control_plane import NAMESPACE, ControlPlane
from tasks import repeat, spawn

# Every pod gets a new address of this range. All of them belong to the loopback device.
POD_ADDRESSES = "192.0.2"
CLIENT_PORT = 7300
# The time that kube-proxy needs to follow a change.
PROXY_LAG_SECONDS = 1


def set_up_loopback() -> None:
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    subprocess.run(["ip", "address", "add", f"{POD_ADDRESSES}.1/24", "dev", "lo"], check=True)


class Network:
    """Writes the pods' /etc/hosts, and serves the Service `bosingak` at localhost, as `kubectl port-forward` would."""

    def __init__(self, api: ControlPlane, hosts: Path) -> None:
        self._api = api
        self.hosts = hosts
        hosts.touch()
        # The addresses to which the Service sends new connections.
        self.endpoints: list[str] = []
        self._updates: deque[tuple[float, list[str]]] = deque()
        repeat(self._follow)
        spawn(partial(self._accept, socket.create_server(("127.0.0.1", CLIENT_PORT))))

    def _follow(self) -> None:
        names, addresses = "", []
        for item in self._api.items(f"/apis/discovery.k8s.io/v1/namespaces/{NAMESPACE}/endpointslices"):
            service = item["metadata"]["labels"]["kubernetes.io/service-name"]
            for endpoint in item["endpoints"] or []:
                if not endpoint["conditions"]["ready"]:
                    continue
                if "hostname" in endpoint:
                    names += f"{endpoint['addresses'][0]} {endpoint['hostname']}.{service}.{NAMESPACE}.svc\n"
                if service == "bosingak":
                    addresses.append(endpoint["addresses"][0])
        if names != self.hosts.read_text():
            self.hosts.write_text(names)
        self._updates.append((time.monotonic() + PROXY_LAG_SECONDS, addresses))
        while self._updates and self._updates[0][0] <= time.monotonic():
            self.endpoints = self._updates.popleft()[1]

    def _accept(self, listener: socket.socket) -> None:
        for count in itertools.count():
            client, _ = listener.accept()
            if endpoints := self.endpoints:
                spawn(partial(forward, client, endpoints[count % len(endpoints)]))
            else:
                client.close()


def forward(client: socket.socket, address: str) -> None:
    with client, contextlib.suppress(OSError), socket.create_connection((address, CLIENT_PORT)) as server:
        while True:
            for source in select.select([client, server], [], [])[0]:
                data = source.recv(65536)
                if not data:
                    return
                (server if source is client else client).sendall(data)
