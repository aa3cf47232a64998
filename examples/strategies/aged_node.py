"""One node whose days pass in seconds: it restarts under libfaketime with a later clock."""

import json
import os
import re
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from pathlib import Path
from subprocess import DEVNULL, PIPE, Popen
from typing import Any
from urllib.error import HTTPError
from urllib.request import Request

import servers
from servers import Cluster, Failure
from shops import BATCH

LINES = 3
DAY_MS = 86_400_000
RETENTION_DAYS = 7
# The last rows of a day wait one more day for their volume.
FILING_DAYS = RETENTION_DAYS + 2
HISTORY_DAYS = 3_660
# A wave of orders is filed before a timed checkpoint writes it, which saves time.
SETTINGS = ["checkpoint.interval_ms=3600000"]

# Parsing a million orders as JSON would take the node's processor. Keys have 36 bytes.
ORDER = b'{"op":"order","key":"%036d","buyer":"cus_%010d","reference":"o%d","lines":[%b]}'
CONFIRM = b'{"op":"confirm","hold":"%b","key":"pay"}'
ADJUSTMENT = b'{"item":"sku-%d","key":"%036d","delta":1,"reason":"delivery"}'
HOLD_ID = re.compile(rb'"hold":\{"id":"([^"]+)"')


def clock_of(day: int) -> dict[str, str]:
    """Returns the environment of a program that runs so many days from now."""
    library = next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"), None)
    if library is None:
        raise Failure("libfaketime was not found: install it")
    return {"LD_PRELOAD": str(library), "FAKETIME": f"+{day}d", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}


class AgedNode:
    """Sells numbered orders of the items `sku-N`. Its default tenant lives on shard 0."""

    def __init__(self, cluster: Cluster, items: int) -> None:
        self.cluster, self.process, self.day = cluster, cluster.nodes[0], 0
        self.lines = [b'{"item":"sku-%d","quantity":1}' % n for n in range(items)]
        self.orders = self.units_sold = self.adjustments = 0
        # The ids of some paid orders, by their numbers.
        self.samples: dict[int, str] = {}
        limits = {"sold_retention_ms": RETENTION_DAYS * DAY_MS, "history_ms": HISTORY_DAYS * DAY_MS}
        servers.retry(lambda: self.send("PUT", "/v1/items/spare", b'{"total":1}'))
        self.send("PUT", "/admin/v1/limits", json.dumps(limits).encode())

    def send(self, method: str, path: str, body: bytes | None = None) -> bytes:
        headers = {"Content-Type": "application/json"}
        request = Request(self.cluster.urls + path, body, headers, method=method)
        try:
            with servers.DIRECT.open(request) as response:
                return bytes(response.read())
        except HTTPError as error:
            raise Failure(f"{method} {path} failed: {error.read().decode()}") from error

    def get(self, path: str) -> Any:
        return json.loads(self.send("GET", path))

    def usage(self) -> dict[str, int]:
        """Returns the shard's `items`, `sales`, `filed` rows and `history_bytes`."""
        return dict(self.get("/admin/v1/limits")["shards"][0])

    def metric(self, name: str) -> int:
        pattern = rf'^holdfast_{name}\{{.*shard="0".* (\S+)$'
        values = re.findall(pattern, self.send("GET", "/metrics").decode(), re.MULTILINE)
        return int(sum(map(float, values)))

    def kept_keys(self) -> int:
        return int(self.get("/admin/v1/cluster").get("retained_records", 0))

    def batch(self, path: str, member: bytes, calls: list[bytes]) -> bytes:
        """Repeats a batch until all its calls succeed."""

        def attempt() -> bytes:
            answer = self.send("POST", path, b'{"%b":[%b]}' % (member, b",".join(calls)))
            if problem := answer.partition(b'"problem":')[2]:
                raise Failure(f"a batch was not granted: {problem[:400]!r}")
            return answer

        return servers.retry(attempt)

    def place(self, count: int, *, pay: bool = True) -> None:
        def order(n: int) -> bytes:
            lines = [self.lines[(LINES * n + at) % len(self.lines)] for at in range(LINES)]
            return ORDER % (n, n, n, b",".join(lines))

        def send(numbers: range) -> None:
            answer = self.batch("/v1/holds:batch", b"operations", [order(n) for n in numbers])
            if pay:
                ids = HOLD_ID.findall(answer)
                self.batch("/v1/holds:batch", b"operations", [CONFIRM % hold for hold in ids])
                self.samples.update(zip(numbers[::100], map(bytes.decode, ids[::100]), strict=True))

        numbers = range(self.orders, self.orders + count)
        with ThreadPoolExecutor(3) as pool:
            list(pool.map(send, [numbers[at : at + BATCH] for at in range(0, count, BATCH)]))
        self.orders += count
        self.units_sold += LINES * count if pay else 0

    def abandon(self, count: int) -> None:
        """Places unpaid orders, and waits two days, after which only their keys are left."""
        wanted = self.metric("holds") + count, self.kept_keys() + count
        self.place(count, pay=False)
        self.restart(days_later=2)
        self.clean_up("the kept keys", lambda: (self.metric("holds"), self.kept_keys()) == wanted)

    def adjust(self, count: int) -> None:
        """Adjusts the items in turn. A batch names an item only once."""
        items, end = len(self.lines), self.adjustments + count
        while numbers := range(self.adjustments, end)[: min(items, BATCH)]:
            calls = [ADJUSTMENT % (n % items, n) for n in numbers]
            self.batch("/v1/adjustments:batch", b"adjustments", calls)
            self.adjustments += len(calls)

    def restart(self, days_later: int = 0) -> None:
        self.day += days_later
        # Without timed checkpoints, the idle shards would keep the whole log for a start to read.
        for shard in range(1, len(self.get("/admin/v1/cluster")["shards"])):
            servers.retry(partial(self.send, "POST", f"/admin/v1/shards/{shard}/checkpoint", b"{}"))
        self.process.kill()
        self.process.start(**clock_of(self.day))
        servers.retry(lambda: self.send("GET", "/readyz"))
        servers.retry(self.write_entries)

    def write_entries(self, pairs: int = 1) -> None:
        """Writes log entries that leave no record."""
        for verb in ["pause", "resume"] * pairs:
            self.send("POST", f"/v1/items/spare/{verb}", b"{}")

    def clean_up(self, what: str, is_done: Callable[[], bool]) -> None:
        """Waits for work that each entry advances. An idle leader begins it only after 10 s."""

        def step() -> bool:
            servers.retry(lambda: self.write_entries(20))
            return is_done()

        servers.wait_until(what, step)

    def begin_filing(self) -> None:
        """Makes all sales old, and waits for the first volume."""
        before = self.usage()["filed"]
        self.restart(FILING_DAYS)
        self.clean_up("filing begins", lambda: self.usage()["filed"] > before)

    def file_all(self) -> None:
        self.begin_filing()
        servers.wait_until("all sales are filed", lambda: self.usage()["sales"] == 0)
        servers.wait_until("the volumes are indexed", self.is_indexed)
        self.checkpoint()

    def is_indexed(self) -> bool:
        shards = self.get("/admin/v1/history")["shards"]
        return not any(shard["missing"] or shard["unindexed"] for shard in shards)

    def checkpoint(self) -> tuple[float, int, int]:
        """Returns the seconds of a checkpoint, and the bytes that the node read and wrote."""
        applied, (read, written) = self.metric("shard_applied_index"), self.io_bytes()
        began = time.monotonic()
        with suppress(Failure):  # A large checkpoint outlasts its call.
            self.send("POST", "/admin/v1/shards/0/checkpoint", b"{}")
        servers.wait_until("the checkpoint", lambda: self.metric("checkpoint_index") >= applied)
        seconds, after = time.monotonic() - began, self.io_bytes()
        return seconds, after[0] - read, after[1] - written

    def io_bytes(self) -> tuple[int, int]:
        _, read, _, written, *_ = Path(f"/proc/{self.process.pid}/io").read_text().split()
        return int(read), int(written)

    def processor_seconds(self) -> float:
        stat = Path(f"/proc/{self.process.pid}/stat").read_text().rpartition(")")[2].split()
        return (int(stat[11]) + int(stat[12])) / os.sysconf("SC_CLK_TCK")

    def history_disk_bytes(self) -> int:
        """Returns the space of the volumes and their index."""
        folder = Path(self.cluster.folder, "n0", "history")
        return int(servers.retry(lambda: servers.run("du", "-sk", folder)).split()[0]) * 1024

    def run(self, *verb: str) -> tuple[float, int]:
        """Runs a verb on the node's day. Returns its seconds and its peak of resident bytes."""
        cluster, began = self.cluster, time.monotonic()
        command = [cluster.binary, "--json", "--url", cluster.urls, *verb]
        with Popen(
            command, cwd=cluster.folder, env=clock_of(self.day), stdout=DEVNULL, stderr=PIPE
        ) as child:
            message = b"".join(child.stderr or []).decode()
            _, status, usage = os.wait4(child.pid, 0)
        if status != 0:
            raise Failure(f"{verb[0]} failed: {message}")
        return time.monotonic() - began, usage.ru_maxrss * 1024
