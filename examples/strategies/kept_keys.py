#!/usr/bin/env python3
"""Measures the memory that the keys of abandoned orders take after their first day."""

import argparse
import json
import time
import uuid
from pathlib import Path
from typing import Any

import servers
from compare import up_to
from grown_shop import BATCH, send_batch
from servers import Cluster, Failure

ITEMS = ["mug", "cap", "pen"]
SETTLE_SECONDS = 25


def abandon(cluster: Cluster, orders: int) -> None:
    """Places numbered orders of three lines, which expire after a second."""
    for item in ITEMS:
        cluster.call("item", "create", item, "--total", str(orders))
    lines = [{"item": item, "quantity": 1} for item in ITEMS]

    def order(n: int) -> dict[str, Any]:
        names = {"key": str(uuid.uuid4()), "buyer": f"b{n}", "reference": f"o{n}"}
        return {"op": "order", "ttl_ms": 1000, "lines": lines, **names}

    for first in range(0, orders, BATCH):
        send_batch(cluster.urls, [order(first + n) for n in range(BATCH)])


def memory_on(cluster: Cluster, day: int, keys: int) -> int:
    """Returns the bytes of a node that starts on `day`, once its checkpoints have only `keys`."""
    library = next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"), None)
    if library is None:
        raise Failure("libfaketime was not found: install it")
    node = cluster.nodes[0]

    def has_keys() -> bool:
        with servers.DIRECT.open(f"{cluster.urls}/admin/v1/cluster") as response:
            return bool(json.load(response).get("retained_records", 0) == keys)

    for _ in range(2):
        node.kill()
        node.start(LD_PRELOAD=str(library), FAKETIME=f"+{day}d", FAKETIME_DONT_FAKE_MONOTONIC="1")
        servers.retry(lambda: cluster.call("item", "show", ITEMS[0]))
        servers.wait_until(f"{keys} keys on day {day}", has_keys)
        time.sleep(SETTLE_SECONDS)
        resident = node.resident_bytes()
        servers.retry(lambda: cluster.call("shard", "checkpoint", "0"))
    return resident


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("binary", nargs="?", default="holdfast")
    add("--orders", type=up_to(10**7), default=1_000_000, help="in whole thousands (1000000)")
    add("--dir", type=Path, default="/var/tmp", help="a folder on the disk to test (/var/tmp)")
    options = parser.parse_args()
    orders = max(1, options.orders // BATCH) * BATCH
    with servers.cluster(options.dir, options.binary, nodes=1) as cluster:
        abandon(cluster, orders)
        kept, forgotten = memory_on(cluster, 2, orders), memory_on(cluster, 92, 0)
    print(f"bytes a key {(kept - forgotten) // orders:,} ({kept >> 20} and {forgotten >> 20} MiB)")


if __name__ == "__main__":
    servers.run_main(main)
