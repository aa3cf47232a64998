#!/usr/bin/env python3
"""Compares the rates of orders and carts, then measures the memory and search of a full book."""

import argparse
import json
import random
import sys
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import median
from typing import Any

import servers
from compare import find_holdfast, up_to
from generator import ITEMS, Form
from grown_shop import CONNECTIONS, send_batch
from orders import build, take_turn
from servers import Cluster, Failure
from shops import BATCH, HoldfastShop, Load

SEARCHES = 1_000
PAGE = 100


def compare_rates(cluster: Cluster, turns: int, seconds: int) -> None:
    """Sells three items at a time, in turns as carts and as orders with a reference."""
    shop = HoldfastShop("", cluster)

    def rate(form: Form, turn: int) -> float:
        return take_turn(shop, Load(CONNECTIONS, form=form), seconds, turn).rate

    pairs = [(rate("carts", turn), rate("orders", turn)) for turn in range(turns)]
    ratios = sorted(orders / carts for carts, orders in pairs)
    print(f"orders/s {median(orders for _, orders in pairs):,.0f}")
    print(f"of a cart's rate {median(ratios):.2f} ({ratios[0]:.2f} to {ratios[-1]:.2f})")


def fill(cluster: Cluster, batches: int, lines: int) -> None:
    """Sells numbered orders, and prints the growth of the node's memory."""
    HoldfastShop("", cluster)
    before = cluster.nodes[0].resident_bytes()

    def order(n: int) -> dict[str, Any]:
        wanted = [{"item": f"i{(n + at) % ITEMS}", "quantity": 1} for at in range(lines)]
        key = str(uuid.uuid4())
        return {"op": "order", "key": key, "buyer": f"b{n}", "reference": f"o{n}", "lines": wanted}

    def sell(batch: int) -> None:
        ids = send_batch(cluster.urls, [order(batch * BATCH + n) for n in range(BATCH)])
        send_batch(cluster.urls, [{"op": "confirm", "hold": hold, "key": "pay"} for hold in ids])
        if batch % 500 == 499:
            print(f"{(batch + 1) * BATCH:,} orders", file=sys.stderr)

    with ThreadPoolExecutor(3) as pool:
        list(pool.map(sell, range(batches)))
    print(f"bytes an order {(cluster.nodes[0].resident_bytes() - before) // (batches * BATCH):,}")


def search(url: str, orders: int) -> None:
    """Times searches for random numbers. Raises `Failure` unless each finds just its order."""
    ms = []
    for n in random.sample(range(orders), SEARCHES):
        began = time.monotonic()
        with servers.DIRECT.open(f"{url}/v1/orders?reference=o{n}") as response:
            found = json.load(response)["orders"]
        ms.append((time.monotonic() - began) * 1000)
        if [(order["buyer"], order["state"]) for order in found] != [(f"b{n}", "sold")]:
            raise Failure(f"the search for o{n} found {found}")
    print(f"search ms: p50 {median(ms):.1f}, p99 {sorted(ms)[SEARCHES * 99 // 100]:.1f}")


def list_to_ship(url: str, orders: int) -> None:
    """Times the first pages of orders to ship. Raises `Failure` unless each has new orders."""
    ms, cursor, seen = [], "", set[str]()
    for _ in range(min(SEARCHES, orders // PAGE)):
        began = time.monotonic()
        with servers.DIRECT.open(f"{url}/v1/orders?unshipped=true&limit={PAGE}{cursor}") as answer:
            body = answer.read()
        ms.append((time.monotonic() - began) * 1000)
        page = json.loads(body)
        ids = {order["id"] for order in page["orders"]}
        if not ids or ids & seen:
            raise Failure(f"after {len(seen)} orders to ship, a page is empty or repeats one")
        seen |= ids
        cursor = f"&cursor={page.get('next_cursor')}"
    print(f"page to ship ms: p50 {median(ms):.1f}, p99 {sorted(ms)[len(ms) * 99 // 100]:.1f}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("build", nargs="?", type=build, default="holdfast", metavar="BINARY[:SHARDS]")
    add("--turns", type=up_to(100), default=7, help="runs of carts and of orders (7)")
    add("--seconds", type=up_to(120), default=2, help="length of each timed run (2)")
    add("--orders", type=up_to(10**8), default=1_000_000, help="in whole thousands (1000000)")
    add("--lines", type=up_to(20), default=3, help="lines of each order in the book (3)")
    add("--dir", type=Path, default="/var/tmp", help="a folder on the disk to test (/var/tmp)")
    options = parser.parse_args()
    binary, shards = options.build
    path, batches = find_holdfast(binary), max(1, options.orders // BATCH)
    with servers.cluster(options.dir, path, shards=shards, slots=8) as cluster:
        compare_rates(cluster, options.turns, options.seconds)
    with servers.cluster(options.dir, path, shards=shards, slots=8, nodes=1) as cluster:
        fill(cluster, batches, options.lines)
        search(cluster.urls, batches * BATCH)
        if shards in (None, 1):
            list_to_ship(cluster.urls, batches * BATCH)


if __name__ == "__main__":
    servers.run_main(main)
