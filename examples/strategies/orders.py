#!/usr/bin/env python3
"""Sells a shop's orders on three PostgreSQL servers and on three Holdfast nodes, in turns."""

import argparse
import sys
import time
from collections import Counter, defaultdict
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from itertools import product, repeat
from pathlib import Path
from statistics import median
from typing import NamedTuple

import servers
from compare import find_holdfast, up_to
from generator import Form, arrivals, baskets, sell
from servers import Failure
from shops import STANDBYS, TUNING, HoldfastShop, Load, PostgresShop, Shop
from slow_disk import delayed_syncs, require_delay

WARM_UP_SECONDS = 1
# For each new connection. PostgreSQL plans a statement anew for its first five calls.
WARM_UP_ORDERS = 8
# A node that is suspended during a sync would otherwise take its disk for dead, and stop.
PATIENT_LOG = "log.dead_ms=3600000"
# The endings of a load.
FORMS: dict[str, Form] = {"": "mixed", "hot": "hot", "regions": "regions"}


class Figures(NamedTuple):
    """The result of one turn."""

    rate: float
    # The time from each order's start to its confirm's response.
    ms: list[float]
    # The load generator's processor time for an order.
    generator_us: float
    # All acknowledged units, with those of the warm-up.
    units: int


Turns = dict[tuple[Load, Shop], list[Figures]]


@contextmanager
def open_shops(options: argparse.Namespace) -> Iterator[list[Shop]]:
    """Runs PostgreSQL, unless it is left out, and a cluster for each build."""
    paths = {binary: find_holdfast(binary) for binary, _ in options.builds}
    connections = max(load.connections for load in options.loads)
    with ExitStack() as stack:
        variables = stack.enter_context(delayed_syncs(options.dir, options.sync_delay_us))
        shops: list[Shop] = []
        if not options.no_postgres:
            servers.find_postgres()
            primary = servers.postgres(
                options.dir, connections, STANDBYS, *TUNING, variables=variables
            )
            shops.append(PostgresShop(stack.enter_context(primary)))
        for binary, shards in options.builds:
            cluster = servers.cluster(
                options.dir, paths[binary], PATIENT_LOG, shards=shards, variables=variables
            )
            nodes = stack.enter_context(cluster)
            shops.append(HoldfastShop(f"{binary}:{shards}" if shards else binary, nodes))
        if variables:
            require_delay([pid for shop in shops for pid in shop.pids()])
        yield shops


def take_turn(shop: Shop, load: Load, seconds: int, seed: int) -> Figures:
    """Omits the warm-up. Orders that end after the time count for the latency, not for the rate."""
    wanted = baskets(load.form, seed)
    with shop.connect(load.connections, load.form) as connections:
        at_once = repeat(time.monotonic(), WARM_UP_ORDERS * load.connections)
        first = sell(connections, at_once, wanted)
        start, cpu = time.monotonic() + WARM_UP_SECONDS, time.process_time()
        orders = sell(connections, arrivals(load.rate, WARM_UP_SECONDS + seconds, seed), wanted)
        cpu = time.process_time() - cpu
    timed = [order for order in orders if order.end > start]
    if not (in_time := sum(order.end <= start + seconds for order in timed)):
        raise Failure("no order was sold after the warm-up: raise --seconds")
    ms = [(order.end - order.start) * 1000 for order in timed]
    units = sum(order.units for order in first + orders)
    return Figures(in_time / seconds, ms, cpu * 1e6 / len(orders), units)


def measure(shops: list[Shop], options: argparse.Namespace) -> Turns:
    """Runs all turns. Raises `Failure` unless each shop has sold the units that it acknowledged."""
    turns: Turns = defaultdict(list)
    acknowledged: Counter[Shop] = Counter()
    pids = {shop: shop.pids() for shop in shops}
    runs = list(product(range(options.turns), options.loads, shops))
    with ExitStack() as stack:
        pauses = {shop: stack.enter_context(ExitStack()) for shop in shops}
        for shop in shops:
            pauses[shop].enter_context(servers.suspended(pids[shop]))
        for number, (turn, load, shop) in enumerate(runs, 1):
            pauses[shop].close()
            shop.settle()
            figures = take_turn(shop, load, options.seconds, seed=turn)
            pauses[shop].enter_context(servers.suspended(pids[shop]))
            acknowledged[shop] += figures.units
            turns[load, shop].append(figures)
            result = f"load {load}, {shop.name}: {figures.rate:,.0f} orders/s"
            print(f"[{number}/{len(runs)}] {result}", file=sys.stderr)
    for shop, units in acknowledged.items():
        if (sold := servers.retry(shop.units_sold)) != units:
            raise Failure(f"{shop.name} has sold {sold} units, but acknowledged {units}")
    return turns


def latency_ms(turns: list[Figures], percentile: int) -> float:
    """Pools the turns, because one turn of a quiet shop has too few orders."""
    ms = sorted(each for turn in turns for each in turn.ms)
    return ms[len(ms) * percentile // 100]


def report(turns: Turns, first: Shop) -> None:
    width = max(len(shop.name) for _, shop in turns)

    def print_row(load: str, name: str, *cells: str) -> None:
        print(f"{load:12}{name:{width}}" + "".join(f"{cell:>10}" for cell in cells))

    heads = ["orders/s", "ratio", "p50 ms", "p99 ms", "slowest", "fastest", "load us"]
    print_row("load", "system", *heads)
    for (load, shop), own in turns.items():
        rates, p50, base = [turn.rate for turn in own], latency_ms(own, 50), turns[load, first]
        if load.rate:
            ratio = p50 / latency_ms(base, 50)
        else:
            ratio = median(rates) / median(turn.rate for turn in base)
        cells = [f"{median(rates):,.0f}", f"{ratio:.2f}", f"{p50:.2f}"]
        cells += [f"{latency_ms(own, 99):.1f}", f"{min(rates):,.0f}", f"{max(rates):,.0f}"]
        print_row(str(load), shop.name, *cells, f"{median(turn.generator_us for turn in own):.0f}")
    print(f"\nThe ratio is to {first.name}: of orders/s, or of the p50 for a load with a rate.")
    print("`load us` is the load generator's processor time for an order, in microseconds.")
    print("Each system has sold exactly the units that it acknowledged.")


def parse_load(text: str) -> Load:
    size, _, ending = text.partition(":")
    count, at, rate = size.partition("@")
    if ending not in FORMS:
        raise argparse.ArgumentTypeError(f"{text}: only hot or regions can follow the colon")
    return Load(up_to(500)(count), up_to(10**6)(rate) if at else 0, FORMS[ending])


def loads(text: str) -> list[Load]:
    return [parse_load(load) for load in text.split(",")]


def build(text: str) -> tuple[str, int | None]:
    binary, colon, shards = text.rpartition(":")
    return (binary, up_to(64)(shards)) if colon else (text, None)


def parse_options(words: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add(
        "builds",
        nargs="*",
        type=build,
        default=[("holdfast", None)],
        metavar="BINARY[:SHARDS]",
        help="a cluster for each (holdfast from PATH or target/release); SHARDS: homes by item",
    )
    add(
        "--loads",
        type=loads,
        default="1,16,64,64@300,6@10",
        help="numbers of connections, with @RATE for paced orders per second, and with :hot or "
        ":regions for orders of a single item (%(default)s)",
    )
    add(
        "--sync-delay-us",
        type=up_to(100_000),
        default=0,
        help="simulate a network disk: every sync of every server takes so many µs longer (none)",
    )
    add("--no-postgres", action="store_true", help="compare the binaries with the first of them")
    add("--turns", type=up_to(100), default=3, help="runs of each load on each system (3)")
    add("--seconds", type=up_to(120), default=5, help="length of each timed run (5)")
    add("--dir", type=Path, default="/var/tmp", help="a folder on the disk to test (/var/tmp)")
    return parser.parse_args(words)


def main() -> None:
    options = parse_options(sys.argv[1:])
    print("Starting the servers.", file=sys.stderr)
    with open_shops(options) as shops:
        turns = measure(shops, options)
    report(turns, shops[0])
    if options.sync_delay_us:
        print(f"Every sync had a simulated delay of {options.sync_delay_us:,} µs.")


if __name__ == "__main__":
    servers.run_main(main)
