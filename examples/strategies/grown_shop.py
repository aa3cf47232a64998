#!/usr/bin/env python3
"""Times orders on three nodes: empty, with a grown shop's data, and during an operator's work."""

import argparse
import json
import sys
import time
import uuid
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from urllib.request import Request

import servers
from compare import find_holdfast, up_to
from generator import ITEMS, Order, arrivals, baskets, sell
from orders import build
from servers import Cluster, Failure
from shops import STOCK, HoldfastShop, Load

BATCH = 1_000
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
    cluster.call("cluster", "limits", "--items-per-shard", str(max(65_536, items + ITEMS)))
    stock = Path(cluster.folder, "catalogue.csv")
    stock.write_text("item,total\n" + "".join(f"sku-{n},{STOCK}\n" for n in range(items)))
    cluster.call("item", "import", stock.name)
    url = cluster.urls.split(",")[0]

    def sell_batch(batch: int) -> None:
        numbers = range(batch * BATCH, (batch + 1) * BATCH)
        holds = send_batch(url, [order_of(f"sku-{n % items}", f"b{n}") for n in numbers])
        send_batch(url, [{"op": "confirm", "hold": hold, "key": "pay"} for hold in holds])
        if batch % 500 == 499:
            print(f"{(batch + 1) * BATCH:,} sales", file=sys.stderr)

    with ThreadPoolExecutor(3) as pool:
        list(pool.map(sell_batch, range(batches)))


def sell_beside(shop: HoldfastShop, load: Load, name: str, work: Callable[[], object]) -> int:
    """Prints the times of the orders that are sold during `work`. Returns their units."""

    def timed() -> float:
        began = time.monotonic()
        work()
        return time.monotonic() - began

    orders: list[Order] = []
    with ThreadPoolExecutor(1) as pool:
        seconds = pool.submit(timed)
        while not (orders and seconds.done()):
            seed = len(orders)
            with shop.connect(load.connections) as connections:
                times = arrivals(load.rate, RUN_SECONDS, seed)
                orders += sell(connections, times, baskets("mixed", seed))
    ms = sorted((order.end - order.start) * 1000 for order in orders)
    figures = [seconds.result(), ms[len(ms) // 2], ms[len(ms) * 99 // 100], ms[-1]]
    print(f"{name:12}" + "".join(f"{figure:10.1f}" for figure in figures), flush=True)
    return sum(order.units for order in orders)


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
    units = sell_beside(shop, load, "empty", lambda: time.sleep(options.seconds))
    grow(cluster, options.items, options.sales // BATCH)
    units += options.sales // BATCH * BATCH
    units += sell_beside(shop, load, "grown", lambda: time.sleep(options.seconds))
    units += sell_beside(shop, load, "backup", lambda: cluster.call("backup", "--to", "backup"))
    lost = cluster.lose_node()
    with cluster.empty_node() as url:
        verb = ["node", "replace", str(lost), "--machine", url]
        units += sell_beside(shop, load, "replacement", lambda: cluster.call(*verb))
        restart(cluster)
        if (sold := servers.retry(shop.units_sold)) != units:
            raise Failure(f"the cluster has sold {sold} units, but acknowledged {units}")
    print("\nThe cluster has sold exactly the units that it acknowledged.")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("build", nargs="?", type=build, default="holdfast", metavar="BINARY[:SHARDS]")
    add("--items", type=up_to(10**6), default=100_000, help="size of the catalogue (100000)")
    add("--sales", type=up_to(10**8), default=5_000_000, help="in whole thousands (5000000)")
    add("--slots", type=up_to(1024), default=8, help="cluster.slots, as for a catalogue (8)")
    add("--rate", type=up_to(10**5), default=300, help="orders per second (300)")
    add("--seconds", type=up_to(3600), default=60, help="length of the undisturbed runs (60)")
    add("--dir", type=Path, default="/var/tmp", help="a folder on the disk to test (/var/tmp)")
    options = parser.parse_args()
    binary, shards = options.build
    path = find_holdfast(binary)
    with servers.cluster(options.dir, path, shards=shards, slots=options.slots) as cluster:
        measure(cluster, options)


if __name__ == "__main__":
    servers.run_main(main)
