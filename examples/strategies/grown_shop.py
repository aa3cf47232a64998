#!/usr/bin/env python3
"""Times orders on three nodes: empty, with a grown shop's data, and during an operator's work.

With --filed, it compares one node that has filed so many old orders with one that has none.
"""

import argparse
import json
import sys
import time
import uuid
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any
from urllib.request import Request

import filed_orders
import servers
from aged_node import LINES, SETTINGS, AgedNode
from compare import find_holdfast, up_to
from orders import build
from servers import Cluster, Failure
from shops import BATCH, HoldfastShop, Load, import_catalogue, sell_beside

CONNECTIONS = 64
# Orders are sold in runs of this length, until the work beside them ends.
RUN_SECONDS = 5
RESTART_SECONDS_MAX = 600


def send_batch(url: str, operations: list[dict[str, Any]]) -> list[str]:
    """Returns the ids of the holds. Keys make it safe to repeat a batch that partly failed."""
    body = json.dumps({"operations": operations}).encode()
    request = Request(f"{url}/v1/holds:batch", body, {"Content-Type": "application/json"})

    def attempt() -> list[str]:
        try:
            with servers.DIRECT.open(request) as response:
                return [result["hold"]["id"] for result in json.load(response)["results"]]
        except (OSError, KeyError) as error:
            raise Failure(f"a batch was not granted: {error}") from error

    return servers.retry(attempt, RESTART_SECONDS_MAX)


def order_of(item: str, buyer: str) -> dict[str, Any]:
    """Returns a batch's operation that orders one unit."""
    lines = [{"item": item, "quantity": 1}]
    return {"op": "order", "key": str(uuid.uuid4()), "buyer": buyer, "lines": lines}


def grow(cluster: Cluster, items: int, batches: int) -> None:
    """Adds items, and sold orders of one unit that are spread evenly over them."""
    import_catalogue(cluster, items)
    url = cluster.urls.split(",")[0]

    def sell_batch(batch: int) -> None:
        numbers = range(batch * BATCH, (batch + 1) * BATCH)
        holds = send_batch(url, [order_of(f"sku-{n % items}", f"b{n}") for n in numbers])
        send_batch(url, [{"op": "confirm", "hold": hold, "key": "pay"} for hold in holds])
        if batch % 500 == 499:
            print(f"{(batch + 1) * BATCH:,} sales", file=sys.stderr)

    with ThreadPoolExecutor(3) as pool:
        list(pool.map(sell_batch, range(batches)))


def time_orders(shop: HoldfastShop, load: Load, name: str, work: Callable[[], object]) -> int:
    """Prints the times of the orders that are sold during `work`. Returns their units."""
    run = sell_beside(shop, load, work, RUN_SECONDS)
    figures = [run.seconds, run.p50_ms, run.p99_ms, run.max_ms]
    print(f"{name:12}" + "".join(f"{figure:10.1f}" for figure in figures), flush=True)
    return run.units


def restart(cluster: Cluster) -> None:
    """Kills all nodes, and prints the time until they sell again."""
    for node in cluster.nodes:
        node.kill()
    began = time.monotonic()
    for node in cluster.nodes:
        node.start()
    probes = [order_of(f"i{n}", "probe") for n in range(64)]
    send_batch(cluster.urls.split(",")[0], probes)
    print(f"{'restart':12}{time.monotonic() - began:10.1f}", flush=True)


def measure(cluster: Cluster, options: argparse.Namespace) -> None:
    """Raises `Failure` unless the cluster has sold exactly the units that it acknowledged."""
    shop, load = HoldfastShop("", cluster), Load(CONNECTIONS, options.rate)
    print(f"{'':12}{'seconds':>10}{'p50 ms':>10}{'p99 ms':>10}{'max ms':>10}")
    units = time_orders(shop, load, "empty", lambda: time.sleep(options.seconds))
    grow(cluster, options.items, options.sales // BATCH)
    units += options.sales // BATCH * BATCH
    units += time_orders(shop, load, "grown", lambda: time.sleep(options.seconds))
    units += time_orders(shop, load, "backup", lambda: cluster.call("backup", "--to", "backup"))
    lost = cluster.lose_node()
    with cluster.empty_node() as url:
        verb = ["node", "replace", str(lost), "--machine", url]
        units += time_orders(shop, load, "replacement", lambda: cluster.call(*verb))
        restart(cluster)
        shop.require_sold(units)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("build", nargs="?", type=build, default="holdfast", metavar="BINARY[:SHARDS]")
    add("--items", type=up_to(10**6), default=100_000, help="size of the catalogue (100000)")
    add("--sales", type=up_to(10**8), default=5_000_000, help="in whole thousands (5000000)")
    add("--slots", type=up_to(1024), help="cluster.slots (8, or 256 with --filed)")
    add("--rate", type=up_to(10**5), default=300, help="orders per second (300)")
    add("--seconds", type=up_to(3600), default=60, help="length of the undisturbed runs (60)")
    add("--dir", type=Path, default="/var/tmp", help="a folder on the disk to test (/var/tmp)")
    add = parser.add_argument_group("history, in place of --sales; needs libfaketime").add_argument
    add("--filed", type=up_to(10**8), help="old orders of three lines, rounded up to a wave")
    add("--recent", type=up_to(10**6), default=50_000, help="orders that stay in memory (50000)")
    add("--wave", type=up_to(10**6), default=100_000, help="orders filed at a time (100000)")
    add("--turns", type=up_to(100), default=3, help="measurements of each node (3)")
    add("--load-seconds", type=up_to(10**6), default=3600, help="no wave follows later (3600)")
    options = parser.parse_args()
    binary, shards = options.build
    path = find_holdfast(binary)
    if not options.filed:
        with servers.cluster(options.dir, path, shards=shards, slots=options.slots or 8) as cluster:
            measure(cluster, options)
    elif options.items < LINES or shards not in (None, 1):
        parser.error(f"--filed needs at least {LINES} items, and BINARY or BINARY:1")
    else:
        slots, load = options.slots or 256, Load(CONNECTIONS, options.rate)
        start = partial(servers.cluster, options.dir, path, *SETTINGS, shards=shards, slots=slots)
        with start(nodes=1) as none, start(nodes=1) as filed:
            nodes = [AgedNode(cluster, options.items) for cluster in (none, filed)]
            filed_orders.compare(nodes, load, options)
    print("\nThe cluster has sold exactly the units that it acknowledged.")


if __name__ == "__main__":
    servers.run_main(main)
