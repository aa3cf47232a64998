"""The nginx example of docs/operating/balancers.md, from the page's text."""

import json
import re
import socket
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPMessage, parse_headers
from pathlib import Path
from typing import Any
from urllib.parse import quote

import pytest
from balancer import NGINX, PAGE, TLS_NAME, manual_nginx
from clusters import SLOW_DISK
from holdfast import Client, Held, Refused
from servers import cluster, free_addresses, free_ports, run, wait_until

pytestmark = pytest.mark.skipif(not NGINX, reason="nginx is not installed")

[LIMIT] = map(int, re.findall(r"limit_conn \w+ (\d+);", PAGE.read_text()))
# Below nginx's default timeouts of 60 s.
SECONDS_MAX = 30
ITEM = "mug 1/2?.html"
HOLDS = f"/v1/items/{quote(ITEM, safe='')}/holds"
LINES = [{"item": ITEM, "quantity": 1}]
ORDER = {"buyer": "ann", "lines": LINES}
HOLD = {"quantity": 1}
BATCH = {"operations": [{"op": "order", "key": "batched"} | ORDER]}
PLACEMENTS = [("/v1/orders", ORDER), (HOLDS, HOLD), ("/v1/holds:batch", BATCH)]


@dataclass
class Answer:
    status: int
    headers: HTTPMessage
    text: bytes

    @property
    def body(self) -> Any:
        return json.loads(self.text)


class Caller:
    """Calls nginx as a new tenant, and never repeats a call."""

    def __init__(self, port: int) -> None:
        self.port = port
        self.tenant = uuid.uuid4().hex

    def call(self, method: str, path: str, body: object = None, urgent: str = "") -> Answer:
        headers = {"Holdfast-Tenant": self.tenant, "Content-Type": "application/json"}
        if method == "POST" and path != "/v1/holds:batch":
            headers["Idempotency-Key"] = uuid.uuid4().hex
        if urgent:
            headers["Holdfast-Urgent"] = urgent
        with closing(HTTPConnection("127.0.0.1", self.port, timeout=SECONDS_MAX)) as connection:
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            response = connection.getresponse()
            return Answer(response.status, response.headers, response.read())

    def client(self, timeout: float = SECONDS_MAX) -> Client:
        url = f"http://127.0.0.1:{self.port}"
        return Client(url, tenant=self.tenant, timeout=timeout, attempt_timeout=SECONDS_MAX)

    @contextmanager
    def placing(self, count: int) -> Iterator[None]:
        """Keeps placements in progress by withholding their bodies."""
        head = b"POST /v1/orders HTTP/1.1\r\nHost: shop\r\nContent-Length: 2\r\n"
        with ExitStack() as stack:
            for _ in range(count):
                link = socket.create_connection(("127.0.0.1", self.port), SECONDS_MAX)
                stack.enter_context(link).sendall(head + b"Expect: 100-continue\r\n\r\n")
                # nginx asks for the body only after it has applied the limit.
                assert link.recv(1024).startswith(b"HTTP/1.1 100 ")
            yield


@dataclass
class Node:
    address: str
    ca_file: Path


@pytest.fixture(scope="module")
def node(binary: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    """A node with TLS, which also takes plain HTTP from the loopback."""
    folder = tmp_path_factory.mktemp("node")
    run(binary, "tls", "ca", "ca", cwd=folder)
    run(binary, "tls", "node", "ca", f"--host=127.0.0.1,{TLS_NAME}", "--to=n1", cwd=folder)
    tls = [f"http.tls_cert={folder}/n1/node.pem", f"http.tls_key={folder}/n1/node.key"]
    # nginx passes on the caller's host, and this node requires no token.
    keys = [*SLOW_DISK, *tls, "http.hosts=shop"]
    with cluster(folder, str(binary), *keys, nodes=1, log=None) as running:
        yield Node(running.urls.removeprefix("http://"), folder / "ca/ca.pem")


@pytest.fixture
def start() -> Iterator[Callable[..., Caller]]:
    """A function that starts the example in front of these addresses."""

    def start(*nodes: str, **options: Any) -> Caller:
        [port] = free_ports(1)
        stack.enter_context(manual_nginx(nodes, port, **options))
        return Caller(port)

    with ExitStack() as stack:
        yield start


@pytest.fixture(params=["plain", "tls"])
def shop(request: pytest.FixtureRequest, start: Callable[..., Caller], node: Node) -> Caller:
    """A tenant with ten units of `ITEM` on the real node."""
    shop = start(node.address, ca_file=node.ca_file if request.param == "tls" else None)
    with shop.client() as client:
        client.put_item(ITEM, {"total": 10})
    return shop


class StandIn:
    """A node whose every step the test takes."""

    def __init__(self) -> None:
        self.stack = ExitStack()
        self.threads = self.stack.enter_context(ThreadPoolExecutor())
        self.listener = self.stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        self.listener.settimeout(SECONDS_MAX)
        self.address = f"127.0.0.1:{self.listener.getsockname()[1]}"

    def order(self, caller: Caller) -> Future[Answer]:
        return self.threads.submit(caller.call, "POST", "/v1/orders", ORDER)

    def accept(self) -> socket.socket:
        link = self.stack.enter_context(self.listener.accept()[0])
        link.settimeout(SECONDS_MAX)
        return link

    def ignore_connections(self) -> None:
        """Fills the backlog, so that the kernel ignores further SYNs."""
        self.listener.listen(0)
        self.stack.enter_context(socket.create_connection(self.listener.getsockname()))


@pytest.fixture
def stand_in() -> Iterator[StandIn]:
    stand_in = StandIn()
    with stand_in.stack:
        yield stand_in


def receive(link: socket.socket) -> socket.socket:
    """Reads one whole request."""
    with link.makefile("rb") as stream:
        assert stream.readline().startswith(b"POST ")
        stream.read(int(parse_headers(stream)["Content-Length"]))
    return link


def reply(link: socket.socket, status: int, body: str = "{}") -> None:
    link.sendall(f"HTTP/1.1 {status} -\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())


def test_placements_beyond_the_limit_get_a_whole_problem(shop: Caller) -> None:
    openapi = json.loads((PAGE.parent.parent / "openapi.json").read_text())
    required = openapi["components"]["schemas"]["Problem"]["required"]
    with shop.placing(LIMIT):
        for path, body in PLACEMENTS:
            for query, urgent in [("", ""), ("?next=/confirm", ""), ("", "false")]:
                answer = shop.call("POST", path + query, body, urgent)
                assert answer.status == answer.body["status"] == 503
                assert answer.headers["Content-Type"] == "application/problem+json"
                assert answer.headers["Retry-After"] == "1"
                assert answer.body.keys() == set(required)
                assert answer.body["type"] == "/problems/overloaded"
                assert answer.body["retryable"] is answer.body["retry_same_key"] is True
        assert shop.call("GET", "/v1/orders").body["orders"] == []
        assert shop.call("GET", HOLDS.replace("/holds", "/audit")).body["held"] == 0
    wait_until("the limit is free", lambda: shop.call("POST", "/v1/orders", ORDER).status == 201)


def test_client_takes_the_refusal_for_nothing_taken(shop: Caller) -> None:
    with shop.placing(LIMIT), shop.client(timeout=1) as client:
        order = client.place_order(LINES, key="order", buyer="ann")
        hold = client.place(ITEM, key="hold")
    for result in (order, hold):
        assert isinstance(result, Refused)
        assert result.problem["type"] == "/problems/overloaded"
    # After a void, these keys could no longer buy.
    with shop.client() as client:
        assert isinstance(client.place_order(LINES, key="order", buyer="ann"), Held)
        assert isinstance(client.place(ITEM, key="hold"), Held)


def test_other_calls_pass_at_the_limit(shop: Caller) -> None:
    order = f"/v1/orders/{shop.call('POST', '/v1/orders', ORDER).body['id']}"
    hold = f"/v1/holds/{shop.call('POST', HOLDS, HOLD).body['id']}"
    void = {"order": True, "buyer": "ann"}
    with shop.placing(LIMIT):
        assert shop.call("POST", f"{order}/confirm", {}).body["state"] == "sold"
        assert shop.call("POST", f"{hold}/release", {}).body["state"] == "released"
        for key in ("lost", quote("../../orders?", safe="")):
            assert shop.call("POST", f"/v1/receipts/{key}/void", void).body["state"] == "voided"
        for path in (order, hold, "/v1/orders", "/v1/orders?state=sold", "/v1/items", "/readyz"):
            assert shop.call("GET", path).status == 200, path
        for path, body in PLACEMENTS:
            assert shop.call("POST", path, body, urgent="true").status in (200, 201), path
        assert shop.call("GET", HOLDS.replace("/holds", "/audit")).body["held"] == 3
        assert shop.call("POST", "/v1/orders", ORDER).status == 503


def test_example_runs_without_its_limit(start: Callable[..., Caller], node: Node) -> None:
    caller = start(node.address, limit=False)
    with caller.placing(LIMIT):
        assert caller.call("POST", "/v1/orders", ORDER).body["type"] == "/problems/not-found"


def test_node_of_another_authority_is_refused(
    start: Callable[..., Caller], node: Node, binary: Path, tmp_path: Path
) -> None:
    run(binary, "tls", "ca", "ca", cwd=tmp_path)
    assert start(node.address, ca_file=tmp_path / "ca/ca.pem").call("GET", "/livez").status == 502


def test_placement_counts_until_its_node_answers(
    start: Callable[..., Caller], stand_in: StandIn
) -> None:
    caller = start(stand_in.address)
    with caller.placing(LIMIT - 1):
        stalled = stand_in.order(caller)
        link = receive(stand_in.accept())
        assert caller.call("POST", "/v1/orders", ORDER).status == 503
        reply(link, 201)
        assert stalled.result().status == 201
        # The next one takes the kept connection.
        following = stand_in.order(caller)
        reply(receive(link), 503, "the node's own")
        assert following.result().text == b"the node's own"


@pytest.mark.parametrize("is_kept", [False, True])
def test_placement_that_a_node_may_have_taken_stays_in_doubt(
    start: Callable[..., Caller], stand_in: StandIn, is_kept: bool
) -> None:
    caller = start(stand_in.address, stand_in.address)
    placed = stand_in.order(caller)
    link = receive(stand_in.accept())
    if is_kept:
        reply(link, 201)
        assert placed.result().status == 201
        placed = stand_in.order(caller)
        receive(link)
    link.close()
    # A second try would wait for the stand-in.
    assert placed.result().status == 502


def test_placement_passes_a_dead_node_and_one_that_ignores_connections(
    start: Callable[..., Caller], stand_in: StandIn, node: Node
) -> None:
    stand_in.ignore_connections()
    caller = start(*free_addresses(1), stand_in.address, node.address)
    assert caller.call("POST", "/v1/orders", ORDER).body["type"] == "/problems/not-found"


def test_call_is_tried_although_all_nodes_have_just_failed(
    start: Callable[..., Caller], stand_in: StandIn
) -> None:
    caller = start(*[stand_in.address] * 3)
    for _ in range(9):
        failed = stand_in.order(caller)
        receive(stand_in.accept()).close()
        assert failed.result().status == 502
    placed = stand_in.order(caller)
    reply(receive(stand_in.accept()), 201)
    assert placed.result().status == 201
