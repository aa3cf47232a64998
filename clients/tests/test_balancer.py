"""The TypeScript client recovers from a silently lost connection to a balancer that offers HTTP/2.

Over HTTP/2 an abort ends only its stream. Every retry then took the same dead connection, and all
calls failed for two minutes. The balancer is nginx, behind a relay that loses the connections.
"""

import os
import select
import socket
import subprocess
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path
from socketserver import BaseRequestHandler, ThreadingTCPServer
from string import Template

import pytest
from balancer import NGINX, nginx
from servers import free_ports, run
from test_clients import HERE, Shop

SERVER = Template("""
server {
    listen 127.0.0.1:$port ssl http2;
    ssl_certificate server/node.pem;
    ssl_certificate_key server/node.key;
    add_header protocol $$server_protocol always;
    location / {
        proxy_pass $node;
        proxy_http_version 1.1;
    }
}
""")
# A feed leaves a silent connection after 12 s. Over HTTP/2 it would need two minutes.
RESULT_SECONDS_MAX = 45


@dataclass
class Balancer:
    port: int
    ca_file: Path


class Relay(ThreadingTCPServer):
    """Forwards connections to the balancer. As a proxy, it first expects a `CONNECT`."""

    daemon_threads = True

    def __init__(self, balancer: Balancer, is_proxy: bool) -> None:
        super().__init__(("127.0.0.1", 0), Forwarder)
        self.balancer = balancer
        self.is_proxy = is_proxy
        self.port = self.server_address[1]
        self.losses = 0
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()

    def lose_connections(self) -> None:
        """Drops all further bytes of the open connections, and sends no reset. New ones work."""
        self.losses += 1


class Forwarder(BaseRequestHandler):
    server: Relay

    def handle(self) -> None:
        losses_before = self.server.losses
        address = ("127.0.0.1", self.server.balancer.port)
        with suppress(ConnectionError), socket.create_connection(address) as upstream:
            if self.server.is_proxy:
                self.accept_tunnel()
            peers = {self.request: upstream, upstream: self.request}
            while True:
                source = select.select(list(peers), [], [])[0][0]
                data = source.recv(65_536)
                is_lost = self.server.losses > losses_before
                if data and not is_lost:
                    peers[source].sendall(data)
                elif not data and is_lost and source is upstream:
                    del peers[upstream]
                elif not data:
                    return

    def accept_tunnel(self) -> None:
        with self.request.makefile("rb") as head:
            while head.readline().strip():
                pass
        self.request.sendall(b"HTTP/1.1 200 OK\r\n\r\n")


@dataclass
class Backend:
    """A process of balancer.mts, and its relay."""

    process: subprocess.Popen[str]
    relay: Relay

    def call(self, command: str) -> str:
        print(command, file=self.process.stdin, flush=True)
        is_ready = select.select([self.process.stdout], [], [], RESULT_SECONDS_MAX)[0]
        assert is_ready, f"{command} has no result after {RESULT_SECONDS_MAX} s"
        return self.process.stdout.readline().strip()


@pytest.fixture(scope="module")
def balancer(
    binary: Path, shop_node: list[str], tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Balancer]:
    if not NGINX:
        pytest.skip("nginx is not installed")
    folder = tmp_path_factory.mktemp("balancer")
    run(binary, "tls", "ca", "ca", cwd=folder)
    run(binary, "tls", "node", "ca", "--host=127.0.0.1", "--to=server", cwd=folder)
    [port] = free_ports(1)
    with nginx(folder, SERVER.substitute(port=port, node=shop_node[0]), port):
        yield Balancer(port, folder / "ca/ca.pem")


@pytest.fixture
def shop(shop_node: list[str]) -> Shop:
    return Shop(shop_node, 9)


@pytest.fixture
def start_backend(balancer: Balancer, shop: Shop) -> Iterator[Callable[[str], Backend]]:
    """A function that starts a backend with one setup of `fetch`."""

    def start(setup: str) -> Backend:
        relay = stack.enter_context(Relay(balancer, is_proxy=setup == "proxy"))
        url = f"https://127.0.0.1:{relay.port}"
        env = {"PATH": os.environ["PATH"]}
        # Without this variable, only the user's own dispatcher trusts the balancer.
        if setup in ("default", "proxy"):
            env["NODE_EXTRA_CA_CERTS"] = str(balancer.ca_file)
        if setup == "proxy":
            env |= {"NODE_USE_ENV_PROXY": "1", "HTTPS_PROXY": f"http://127.0.0.1:{relay.port}"}
        command = ["node", HERE / "balancer.mts", url, shop.tenant, setup, balancer.ca_file]
        pipe = subprocess.PIPE
        process = subprocess.Popen(command, env=env, stdin=pipe, stdout=pipe, text=True)
        stack.enter_context(process)
        stack.callback(process.kill)
        return Backend(process, relay)

    with ExitStack() as stack:
        yield start


@pytest.mark.parametrize("setup", ["default", "proxy", "own-dispatcher"])
def test_call_survives_a_lost_connection(shop, start_backend, setup):
    backend = start_backend(setup)
    assert backend.call("place") == "held"
    assert backend.call("protocol") == "HTTP/2.0", "the program's other requests keep HTTP/2"
    backend.relay.lose_connections()
    assert backend.call("place") == "held"
    assert shop.figures() == {"held": 2, "sold": 0}


def test_feed_survives_a_lost_connection(shop, start_backend):
    backend = start_backend("default")
    shop.client.place("x", key="before")
    assert backend.call("event") == "event"
    backend.relay.lose_connections()
    shop.client.place("x", key="after")
    assert backend.call("event") == "event"


def test_fetch_of_undici_7_keeps_its_dispatcher(start_backend):
    assert start_backend("own-fetch").call("place") == "held"


def test_mock_agent_sees_the_body_of_a_call(start_backend):
    assert start_backend("mock").call("confirm") == "done"
