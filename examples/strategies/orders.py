#!/usr/bin/env python3
"""Sells a shop's orders on three PostgreSQL servers and on three Holdfast nodes, in turns."""

import argparse
import sys
from collections import Counter, defaultdict
from contextlib import ExitStack
from itertools import product
from pathlib import Path
from statistics import median
from typing import NamedTuple

import servers
from compare import find_programs, up_to
from servers import Failure
from shops import STANDBYS, TUNING, HoldfastShop, Load, Order, PostgresShop, Shop

WARM_UP_SECONDS = 1


class Figures(NamedTuple):
    """Orders per second, and the time from an order's start to its confirm's response."""

    rate: float
    p50_ms: float
    p99_ms: float


Turns = dict[tuple[Load, Shop], list[Figures]]


def summarize(orders: list[Order], seconds: int) -> Figures:
    """Omits the warm-up. Orders that end after the time count for the latency, not for the rate."""
    start = min((order.start for order in orders), default=0) + WARM_UP_SECONDS
    timed = [order for order in orders if order.end > start]
    if not (in_time := sum(order.end <= start + seconds for order in timed)):
        raise Failure("no order was sold after the warm-up: raise --seconds")
    length = min(seconds, max(order.end for order in timed) - start)
    # A new connection's first order is slow in PostgreSQL. Far behind its pace, though, a system
    # only sells orders that were due in the warm-up.
    warm = [order for order in timed if order.start > start] or timed
    ms = sorted((order.end - order.start) * 1000 for order in warm)
    return Figures(in_time / length, ms[len(ms) // 2], ms[len(ms) * 99 // 100])


def measure(shops: list[Shop], options: argparse.Namespace) -> Turns:
    """Runs all turns. Raises `Failure` unless each shop has sold the units that it acknowledged."""
    turns: Turns = defaultdict(list)
    acknowledged: Counter[Shop] = Counter()
    runs = list(product(options.loads, shops)) * options.turns
    for number, (load, shop) in enumerate(runs, 1):
        orders = shop.sell(load, WARM_UP_SECONDS + options.seconds)
        acknowledged[shop] += sum(order.units for order in orders)
        figures = summarize(orders, options.seconds)
        turns[load, shop].append(figures)
        result = f"load {load}, {shop.name}: {figures.rate:,.0f} orders/s"
        print(f"[{number}/{len(runs)}] {result}", file=sys.stderr)
    for shop, units in acknowledged.items():
        if (sold := shop.units_sold()) != units:
            raise Failure(f"{shop.name} has sold {sold} units, but acknowledged {units}")
    return turns


def report(turns: Turns, postgres: Shop) -> None:
    width = max(len(shop.name) for _, shop in turns)

    def print_row(load: str, name: str, *cells: str) -> None:
        print(f"{load:10}{name:{width}}" + "".join(f"{cell:>10}" for cell in cells))

    print_row("load", "system", "orders/s", "ratio", "p50 ms", "p99 ms", "slowest", "fastest")
    for (load, shop), figures in turns.items():
        rates, p50s, p99s = zip(*figures, strict=True)
        ratio = median(rates) / median(turn.rate for turn in turns[load, postgres])
        cells = [f"{median(rates):,.0f}", "-" if load.rate else f"{ratio:.2f}"]
        cells += [f"{median(p50s):.1f}", f"{median(p99s):.1f}"]
        print_row(str(load), shop.name, *cells, f"{min(rates):,.0f}", f"{max(rates):,.0f}")
    print("\nMedians of the turns; the ratio is to PostgreSQL's orders/s.")
    print("Each system has sold exactly the units that it acknowledged.")


def loads(text: str) -> list[Load]:
    parts = (load.partition("@") for load in text.split(","))
    return [Load(up_to(500)(count), up_to(10**6)(rate) if at else 0) for count, at, rate in parts]


def build(text: str) -> tuple[str, int | None]:
    binary, colon, shards = text.rpartition(":")
    return (binary, up_to(64)(shards)) if colon else (text, None)


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add(
        "builds",
        nargs="*",
        type=build,
        default=[("holdfast", None)],
        metavar="BINARY[:SHARDS]",
        help="a cluster for each (holdfast from PATH or target/release); SHARDS replaces --shop",
    )
    add(
        "--loads",
        type=loads,
        default="1,16,64,256,64@300",
        help="numbers of connections, with @RATE for paced orders per second (%(default)s)",
    )
    add("--turns", type=up_to(100), default=3, help="runs of each load on each system (3)")
    add("--seconds", type=up_to(120), default=5, help="length of each timed run (5)")
    add("--dir", type=Path, default="/var/tmp", help="a folder on the disk to test (/var/tmp)")
    return parser.parse_args()


def main() -> None:
    options = parse_options()
    paths = {binary: find_programs(binary) for binary, _ in options.builds}
    connections = max(load.connections for load in options.loads)
    print("Starting the servers.", file=sys.stderr)
    with ExitStack() as stack:
        env = stack.enter_context(servers.postgres(options.dir, connections, STANDBYS, *TUNING))
        shops: list[Shop] = [PostgresShop(env)]
        for binary, shards in options.builds:
            nodes = stack.enter_context(servers.cluster(options.dir, paths[binary], shards=shards))
            shops.append(HoldfastShop(f"{binary}:{shards}" if shards else binary, nodes))
        turns = measure(shops, options)
    report(turns, shops[0])


if __name__ == "__main__":
    servers.run_main(main)
