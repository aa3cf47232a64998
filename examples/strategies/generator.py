"""One load generator for PostgreSQL and Holdfast. Only the bytes on a connection differ.

It speaks both protocols itself, because two client libraries would differ in their own cost.
"""

import random
import re
import secrets
import select
import socket
import struct
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Iterator, Sequence
from itertools import cycle, repeat
from time import monotonic
from typing import Literal, NamedTuple

from servers import Failure

ITEMS = 1_000
# The regions of one further item. Each has a number after those of the items, and a row in SQL.
REGIONS = ["eu", "us"]
REGIONAL_ITEM = "shared"
RETRY_SECONDS = 0.01
ORDER_SECONDS_MAX = 60

# mixed: a shop's orders of one or three lines.
# hot, regions: one unit of the same item, which has no regions or sells in each by turns.
# carts, orders: always three items, as a cart or as an order with a reference.
Form = Literal["mixed", "hot", "regions", "carts", "orders"]
Outcome = Literal["incomplete", "unavailable", "held", "sold"]


class Order(NamedTuple):
    """An acknowledged order, with monotonic times in seconds. It starts when it is due."""

    start: float
    end: float
    units: int


class Connection(ABC):
    """A socket with at most one order in flight. `request` is that order's current step."""

    def __init__(self, host: str, port: str) -> None:
        self.socket = socket.create_connection((host, int(port)))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.request = self.response = b""
        self.start, self.units = 0.0, 0

    def send(self) -> None:
        self.response = b""
        self.socket.sendall(self.request)

    def receive(self) -> None:
        if not (part := self.socket.recv(16_384)):
            raise Failure(f"a server closed its connection after {self.response!r}")
        self.response += part

    @abstractmethod
    def place(self, key: bytes, items: list[int]) -> None:
        """Sets `request` to a placement."""

    @abstractmethod
    def outcome(self) -> Outcome:
        """Reads `response`, and prepares a held order's confirm. Raises `Failure` on a refusal."""


class HoldfastConnection(Connection):
    """Sends HTTP/1.1 and JSON."""

    POST = (
        b"POST /v1/%b HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\n"
        b"idempotency-key: %b\r\ncontent-length: %d\r\n\r\n%b"
    )
    LENGTH = re.compile(rb"content-length: (\d+)")
    ID = re.compile(rb'"id":"([^"]+)"')
    LINES = [b'{"item":"i%d","quantity":1}' % item for item in range(ITEMS)] + [
        b'{"item":"%b","region":"%b","quantity":1}' % (REGIONAL_ITEM.encode(), region.encode())
        for region in REGIONS
    ]

    def __init__(self, address: str, form: Form) -> None:
        super().__init__(*address.split(":"))
        self.form, self.key = form, b""
        # A node closes a new connection that stays silent.
        self.request = b"HEAD /livez HTTP/1.1\r\nhost: localhost\r\n\r\n"
        self.send()
        while not self.response.endswith(b"\r\n\r\n"):
            self.receive()

    def place(self, key: bytes, items: list[int]) -> None:
        self.key, path, extra = key, b"orders", b""
        if self.form == "carts":
            path, extra, items = b"items/i%d/holds" % items[0], b'"quantity":1,', items[1:]
        elif self.form == "orders":
            extra = b'"reference":"%b",' % key
        lines = b",".join([self.LINES[item] for item in items])
        body = b'{%b"buyer":"%b","lines":[%b]}' % (extra, key, lines)
        self.request = self.POST % (path, key, len(body), body)

    def outcome(self) -> Outcome:
        head, gap, body = self.response.partition(b"\r\n\r\n")
        if not (gap and (length := self.LENGTH.search(head))) or len(body) < int(length[1]):
            return "incomplete"
        if (status := head[9:12]) in (b"200", b"201"):
            if b'"state":"sold"' in body:
                return "sold"
            if hold := self.ID.search(body):
                self.request = self.POST % (
                    b"holds/%b/confirm" % hold[1],
                    self.key + b"c",
                    2,
                    b"{}",
                )
                return "held"
        if status in (b"429", b"503", b"504"):
            return "unavailable"
        raise Failure(f"Holdfast refused an order: {body.decode()}")


def message(kind: bytes, body: bytes) -> bytes:
    """Frames a message of PostgreSQL's protocol, version 3."""
    return kind + struct.pack("!i", len(body) + 4) + body


class PostgresConnection(Connection):
    """Sends prepared calls of the functions in sql/shop-schema.sql."""

    SYNC = message(b"S", b"")
    EXECUTE = message(b"E", bytes(5)) + SYNC
    READY = message(b"Z", b"I")
    # BindComplete, a DataRow of one column, and CommandComplete. A confirm's column is empty.
    ROW = re.compile(rb"2.{4}D.{10}(\d*)C.{4}SELECT 1\0Z", re.DOTALL)

    def __init__(self, env: dict[str, str]) -> None:
        super().__init__(env["PGHOST"], env["PGPORT"])
        self.request = (
            message(b"", b"\0\3\0\0user\0%b\0\0" % env["PGUSER"].encode())
            + message(b"p", env["PGPASSWORD"].encode() + b"\0")
            + message(b"P", b"place\0SELECT place($1, $2, $3)\0\0\0")
            + message(b"P", b"confirm\0SELECT confirm($1)\0\0\0")
            + self.SYNC
        )
        self.send()
        # The server is ready once after the login, and once after the statements.
        while self.response.count(self.READY) < 2:
            self.receive()

    def call(self, name: bytes, *values: bytes) -> None:
        texts = b"".join([struct.pack("!i", len(value)) + value for value in values])
        # Bind: the unnamed portal, the statement, and values and results as text.
        bind = b"\0%b\0%b%b\0\0" % (name, struct.pack("!hh", 0, len(values)), texts)
        self.request = message(b"B", bind) + self.EXECUTE

    def place(self, key: bytes, items: list[int]) -> None:
        self.call(b"place", key, key, b"{%b}" % b",".join([b"%d" % it for it in sorted(items)]))

    def outcome(self) -> Outcome:
        if not self.response.endswith(self.READY):
            return "incomplete"
        if not (row := self.ROW.match(self.response)):
            raise Failure(f"PostgreSQL refused an order: {self.response!r}")
        if not row[1]:
            return "sold"
        self.call(b"confirm", row[1])
        return "held"


def baskets(form: Form, seed: int) -> Iterator[list[int]]:
    """Yields each order's different items."""
    if form == "hot":
        return repeat([0])
    if form == "regions":
        return cycle([ITEMS + region] for region in range(len(REGIONS)))
    return skewed_baskets([3, 1, 1] if form == "mixed" else [3], seed)


def skewed_baskets(sizes: list[int], seed: int) -> Iterator[list[int]]:
    """Item k sells about 1/k as often as the first."""
    draw = random.Random(f"baskets {seed}").random
    for size in cycle(sizes):
        items: list[int] = []
        for _ in range(size):
            item = int((ITEMS + 1) ** draw()) - 1
            while item in items:
                item = (item + 1) % ITEMS
            items.append(item)
        yield items


def arrivals(rate: int, seconds: int, seed: int) -> Iterator[float]:
    """Yields the times at which orders are due: at random, or at once if the rate is 0."""
    gap, due = random.Random(seed).expovariate, monotonic()
    end = due + seconds
    while (now := monotonic()) < end and (due := due + gap(rate) if rate else now) < end:
        yield due


def sell(
    connections: Sequence[Connection], times: Iterator[float], wanted: Iterator[list[int]]
) -> list[Order]:
    """Places and confirms an order at each of the times, on the longest idle connection."""
    by_fd = {connection.socket.fileno(): connection for connection in connections}
    idle, keys = deque(connections), random.Random(secrets.randbits(128))
    retries: deque[tuple[float, Connection]] = deque()
    sold: list[Order] = []
    due: float | None = None
    with select.epoll() as poll:
        for fd in by_fd:
            poll.register(fd, select.EPOLLIN)
        while True:
            while idle and (due := due or next(times, None)) and due <= monotonic():
                connection, items = idle.popleft(), next(wanted)
                connection.start, connection.units, due = due, len(items), None
                connection.place(b"%024x" % keys.getrandbits(96), items)
                connection.send()
            while retries and retries[0][0] <= monotonic():
                retries.popleft()[1].send()
            if not due and len(idle) == len(by_fd):
                return sold
            wake_at = retries[0][0] if retries and not (due and due < retries[0][0]) else due
            for fd, _ in readable(poll, wake_at):
                connection = by_fd[fd]
                connection.receive()
                if (outcome := connection.outcome()) == "held":
                    connection.send()
                elif outcome == "sold":
                    sold.append(Order(connection.start, monotonic(), connection.units))
                    idle.append(connection)
                elif outcome == "unavailable":
                    if monotonic() > connection.start + ORDER_SECONDS_MAX:
                        raise Failure(f"an order was not sold in time: {connection.response!r}")
                    retries.append((monotonic() + RETRY_SECONDS, connection))


def readable(poll: select.epoll, wake_at: float | None) -> list[tuple[int, int]]:
    """Waits for responses, at most until `wake_at`."""
    if wake_at:
        # epoll would round the wait up to a millisecond, which would count as latency.
        select.select([poll], [], [], max(0, wake_at - monotonic()))
        return poll.poll(0)
    if not (events := poll.poll(ORDER_SECONDS_MAX)):
        raise Failure(f"no server has answered for {ORDER_SECONDS_MAX} s")
    return events
