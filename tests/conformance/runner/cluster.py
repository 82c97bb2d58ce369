"""Three nodes that require TLS, client certificates and API keys, and HTTP calls to them without a client library."""

import asyncio
import http.client
import json
import shutil
import ssl
import subprocess
import tomllib
from contextlib import ExitStack
from datetime import UTC, datetime, timedelta

import not_found
from drivers import program
from failure import PATIENCE, Failure, tail, until
from nodes import reserve_ports, running, set_flags

NODES = (1, 2, 3)
SETTINGS = [
    "tls.client_certificates=required",
    "cluster.partitions=3",
    "storage.free_space_min=0B",
    "log.filter=warn,openraft=error",
]


class Cluster:
    """The nodes. `kill`, `start`, `skip_time`, `serve_not_found` and `restore` are the steps `nodes.*`."""

    def __init__(self, directory):
        self._directory = directory
        # For each running node, the context whose end kills it.
        self._processes = {}
        self._name = "shop"
        # The clocks start in the past, so that they can skip time.
        self._seconds_behind = 3600
        # `setup` also gives a node the two ports after its client port.
        self.ports = {node: reserve_ports(3)[0] for node in NODES}
        # Idle connections are reused, because a TLS handshake costs more than a call.
        self._idle = {node: [] for node in NODES}
        self.access = directory / "shop/operator.access"

    async def create(self):
        nodes = [f"--node={node}=127.0.0.1:{port}" for node, port in self.ports.items()]
        await self._run("bosingak", "setup", "shop", *nodes)
        access = tomllib.loads(self.access.read_text())
        pair = self._directory / "pair.pem"
        pair.write_text(access["certificate"] + access["private_key"])
        self.api_key, self.tls = access["api_key"], ssl.create_default_context(cadata=access["ca"])
        self.tls.load_cert_chain(pair)
        await self.start(NODES)

    async def close(self):
        await self._kill(list(self._processes))

    async def start(self, nodes):
        """Starts nodes, and waits until every partition has a leader."""
        for node in nodes:
            command = [program("bosingakd"), "serve", *self._options(node)]
            self._processes[node] = ExitStack()
            self._processes[node].enter_context(running(command, self._log(node), folder=self._directory))
        await self._wait_for_leaders()

    async def kill(self, nodes):
        """Sends SIGKILL to nodes. If a majority is left, waits until every partition has a leader again."""
        await self._kill(nodes)
        if len(self._processes) > 1:
            await self._wait_for_leaders()

    async def skip_time(self, seconds: int) -> None:
        """Advances the clocks of the nodes."""
        self._seconds_behind -= seconds
        # The call must not be repeated, and a node may have closed its idle connections.
        self._idle = {node: [] for node in NODES}
        calls = (self._request(node, "POST", "/v1/clock/advance", {"by": f"{seconds}s"}) for node in self._processes)
        for status, answer in await asyncio.gather(*calls):
            if status >= 300:
                raise Failure(f"a clock did not advance: {answer}")

    async def serve_not_found(self, requests: int) -> None:
        """Responds with 404 to this many requests, in place of the nodes, which must have been killed."""
        folder = self._directory / "shop/node-1"
        tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
        tls.load_cert_chain(folder / "node.pem", folder / "node.key")
        await not_found.serve(self.ports.values(), tls, requests)

    async def restore(self):
        """Replaces the cluster by one that is restored from its backup, at the same addresses, and resumes delivery."""
        backup = f"backup-of-{self._name}"
        await self._run("bosingak", f"--access={self.access}", "cluster", "backup", backup)
        await self._kill(NODES)
        self._name += "-2"
        now = datetime.now(UTC) - timedelta(seconds=self._seconds_behind)
        common = [f"--from={backup}", f"--cluster={self._name}", "--placed", f"--time={now.isoformat()}"]
        for node in NODES:
            shutil.rmtree(self._directory / f"data-{node}")
            await self._run("bosingakd", "restore", f"--data=data-{node}", *common, *self._options(node))
        await self.start(NODES)
        await until(lambda: self._run("bosingak", f"--access={self.access}", "namespace", "resume", "*"))

    async def terms(self) -> list[str]:
        """Returns the term of each partition. Every change of leader raises one."""
        return [partition["term"] for partition in (await self.call("GET", "/v1/cluster"))["partitions"]]

    async def call(self, method, path, body=None):
        """Makes an idempotent call to a running node, and retries it while the cluster is unavailable."""
        status, answer = await until(lambda: self._request(min(self._processes), method, path, body))
        if status >= 300:
            raise Failure(f"{method} {path}: {answer}")
        return answer

    def _options(self, node):
        settings = [*SETTINGS, f"cluster.name={self._name}", f"clock.behind={self._seconds_behind}s"]
        return [f"--config=shop/node-{node}/bosingakd.toml", *set_flags(settings)]

    async def _run(self, name, *arguments):
        command = [program(name), *arguments]
        ended = await asyncio.to_thread(subprocess.run, command, cwd=self._directory, capture_output=True, text=True)
        if ended.returncode:
            raise Failure(f"{name} {' '.join(arguments)}: {ended.stderr}")

    async def _kill(self, nodes):
        for node in nodes:
            self._idle[node].clear()
        for process in [self._processes.pop(node) for node in nodes]:
            await asyncio.to_thread(process.close)

    async def _wait_for_leaders(self):
        async def check():
            for node in self._processes:
                _, answer = await self._request(node, "GET", "/v1/cluster", None)
                leaders = [int(partition["leader"]) for partition in answer.get("partitions", [])]
                if not leaders or not set(leaders) <= self._processes.keys():
                    raise Failure(f"node {node} reports the leaders {leaders}")

        try:
            await until(check)
        except Failure as failure:
            logs = [f"node {node}:\n{tail(self._log(node))}" for node in self._processes]
            raise Failure("\n".join([str(failure), *logs])) from None

    async def _request(self, node, method, path, body):
        if self._idle[node]:
            connection = self._idle[node].pop()
        else:
            connection = http.client.HTTPSConnection("127.0.0.1", self.ports[node], context=self.tls, timeout=PATIENCE)

        def request():
            headers = {"Authorization": f"Bearer {self.api_key}", "Content-Type": "application/json"}
            try:
                connection.request(method, path, body and json.dumps(body), headers)
                response = connection.getresponse()
                status, data = response.status, response.read()
            except (OSError, http.client.HTTPException) as error:
                connection.close()
                raise Failure(f"{method} {path}: node {node}: {error}") from None
            self._idle[node].append(connection)
            if status in (429, 503, 504):
                raise Failure(f"{method} {path}: node {node}: {data}")
            return status, json.loads(data)

        return await asyncio.to_thread(request)

    def _log(self, node):
        return self._directory / f"node-{node}.log"
