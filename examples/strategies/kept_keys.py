#!/usr/bin/env python3
"""Measures the resident memory that one more abandoned order takes after its first day.

A start reads the pages through a cache, whose memory stays resident. The node therefore first
abandons orders with long texts that fill this cache, and then the measured ones. It starts again
two days after each group, and the difference between those starts leaves out its fixed memory.
"""

import argparse
import json
import time
import uuid
from contextlib import suppress
from pathlib import Path
from typing import Any

import servers
from aged_node import clock_of
from compare import up_to
from grown_shop import send_batch
from servers import Cluster, Failure
from shops import BATCH

ITEMS = ["mug", "cap", "pen"]
SETTLE_SECONDS = 3
# Their pages exceed the cache of 32 MiB.
LONG_ORDERS = 100_000
ANY_TOTAL = "--accept=barcodes"
SETTINGS = [
    # The lines are forgotten before a checkpoint writes them, which saves time.
    "checkpoint.interval_ms=3600000",
    # A cache that is still filling, or freed memory in a huge page, would count as keys.
    "log.memory_tail_bytes=1048576",
    "log.segment_bytes=4194304",
    "memory.huge_pages=off",
]


def abandon(cluster: Cluster, orders: int, items: list[str], width: int = 0) -> None:
    """Places numbered orders, which expire after a second. Pads their texts to `width`."""
    lines = [{"item": item, "quantity": 1} for item in items]

    def order(n: int) -> dict[str, Any]:
        names = {"key": str(uuid.uuid4()), "buyer": f"cus_{n:010}", "reference": f"o{n:06}"}
        names = {name: text.ljust(width, "x") for name, text in names.items()}
        return {"op": "order", "ttl_ms": 1000, "lines": lines, **names}

    for first in range(0, orders, BATCH):
        send_batch(cluster.urls, [order(first + n) for n in range(BATCH)])


def metric(cluster: Cluster, name: str) -> float:
    """Returns the sum over a metric's labels."""
    with servers.DIRECT.open(f"{cluster.urls}/metrics") as response:
        lines = response.read().decode().splitlines()
    return sum(float(it.split()[-1]) for it in lines if it.startswith(f"holdfast_{name}{{"))


def memory_on(cluster: Cluster, day: int, keys: int) -> int:
    """Returns the bytes of a node that starts on `day`, once its checkpoints have only `keys`."""
    node = cluster.nodes[0]

    def restart() -> None:
        node.kill()
        node.start(MIMALLOC_PURGE_DELAY="0", **clock_of(day))
        servers.retry(lambda: cluster.call("item", "show", ITEMS[0]))

    def has_only_keys() -> bool:
        with servers.DIRECT.open(f"{cluster.urls}/admin/v1/cluster") as response:
            retained = int(json.load(response).get("retained_records", 0))
        return retained == metric(cluster, "holds") == keys

    restart()
    servers.wait_until(f"only {keys} keys on day {day}", has_only_keys)
    applied = metric(cluster, "shard_applied_index")
    with suppress(Failure):  # A large checkpoint outlasts its call.
        cluster.call("--timeout-ms", "2000", "shard", "checkpoint", "0")
    servers.wait_until("the checkpoint", lambda: metric(cluster, "checkpoint_index") >= applied)
    restart()
    time.sleep(SETTLE_SECONDS)
    return node.resident_bytes()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("binary", nargs="?", default="holdfast")
    add("--orders", type=up_to(10**7), default=200_000, help="in whole thousands (200000)")
    add("--dir", type=Path, default="/var/tmp", help="a folder on the disk to test (/var/tmp)")
    options = parser.parse_args()
    orders = max(1, options.orders // BATCH) * BATCH
    with servers.cluster(options.dir, options.binary, *SETTINGS, shards=1, nodes=1) as cluster:
        for item in ITEMS:
            cluster.call("item", "create", item, f"--total={LONG_ORDERS + orders}", ANY_TOTAL)
        abandon(cluster, LONG_ORDERS, ITEMS[:1], width=128)
        first = memory_on(cluster, 2, LONG_ORDERS)
        abandon(cluster, orders, ITEMS)
        second = memory_on(cluster, 4, LONG_ORDERS + orders)
    print(f"bytes a key {(second - first) // orders:,} ({first >> 20} and {second >> 20} MiB)")


if __name__ == "__main__":
    servers.run_main(main)
