#!/usr/bin/env python3
"""Sells one hot item in five ways on a temporary PostgreSQL, and on a temporary Holdfast."""

import argparse
import os
import re
import shutil
from collections.abc import Callable
from pathlib import Path

import servers
from sellers import HERE, HoldfastSeller, PostgresSeller, Seller
from servers import Failure

STRATEGIES = ["row-lock", "version-column", "conditional-update", "bucket-rows", "skip-locked"]
# Simplest first. A row lock or a version column is no simpler than a conditional update.
CANDIDATES = ["conditional-update", "bucket-rows", "skip-locked", "holdfast"]
# A sale also confirms or releases each hold, which is a second write.
HEADROOM = 2
RACE_UNITS = 100
# On a busy machine, opening the connections alone can take longer than a short round.
RACE_ROUND_SECONDS = [1, 2, 4, 8, 16]


def race(seller: Seller, connections: int) -> int:
    """Sells a small stock to the end. Returns the number of holds granted."""
    seller.stock(RACE_UNITS)
    for seconds in RACE_ROUND_SECONDS:
        seller.sell(connections, seconds)
        if (books := seller.audit()).available <= 0:
            break
    return books.holds


def measure(seller: Seller, options: argparse.Namespace) -> float:
    """Audits and times one strategy, prints its row, and returns its holds per second."""
    if (granted := race(seller, options.connections)) != RACE_UNITS:
        raise Failure(f"{seller.name} granted {granted} holds for {RACE_UNITS} units")
    stock = options.stock or 100_000 * options.seconds
    seller.stock(stock)
    speed = seller.sell(options.connections, options.seconds)
    books = seller.audit()
    if books.available < 0 or books.holds + books.available != stock:
        raise Failure(f"{seller.name}: {books} does not add up to {stock} units")
    if books.available == 0:
        raise Failure(f"{seller.name} sold all {stock} units while it was timed: raise --stock")
    print_row(seller.name, f"{speed.rate:,.0f}", f"{speed.p95_ms:.1f}", str(granted - RACE_UNITS))
    return speed.rate


def print_row(name: str, *figures: str) -> None:
    print(f"{name:20}" + "".join(f"{figure:>10}" for figure in figures), flush=True)


def advise(rates: dict[str, float], peak: int) -> str:
    """Names the simplest strategy that is fast enough for `peak` holds per second."""
    for name in CANDIDATES:
        if rates[name] >= peak * HEADROOM:
            return "Holdfast" if name == "holdfast" else f"PostgreSQL is enough: {name}"
    return "none as measured: use batches, a waiting room or a larger machine"


def up_to(limit: int) -> Callable[[str], int]:
    def integer(text: str) -> int:
        if not 1 <= int(text) <= limit:
            raise argparse.ArgumentTypeError(f"must be from 1 to {limit}")
        return int(text)

    return integer


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--peak", type=up_to(10**9), help="your shop's holds per second on its hottest item")
    add("--replicated", action="store_true", help="commit on two of three PostgreSQL servers")
    add("--connections", type=up_to(500), default=32, help="concurrent buyers (32)")
    add("--seconds", type=up_to(120), default=5, help="length of each timed run (5)")
    add("--stock", type=up_to(10**8), help="units of a timed run (100,000 for each second)")
    add("--dir", type=Path, default="/var/tmp", help="a folder on the disk to test (/var/tmp)")
    add("--holdfast", default="holdfast", help="the binary (from PATH or target/release)")
    return parser.parse_args()


def find_programs(holdfast: str) -> str:
    """Extends PATH, checks that every program is installed, and returns Holdfast's path."""
    servers.find_postgres()
    for program in ("pgbench", "psql", "wrk"):
        if not shutil.which(program):
            raise Failure(f"{program} is missing: install PostgreSQL 15 or later, and wrk")
    if int(re.findall(r"\d+", servers.run("pgbench", "--version"))[0]) < 15:
        raise Failure("pgbench must be version 15 or later")
    return find_holdfast(holdfast)


def find_holdfast(holdfast: str) -> str:
    """Returns the binary's path, from PATH or target/release."""
    os.environ["PATH"] += os.pathsep + str(HERE.parent.parent / "target/release")
    if not (binary := shutil.which(holdfast)):
        raise Failure(f"{holdfast} is missing: run `make build`, or name the binary (see --help)")
    return os.path.abspath(binary)


def main() -> None:
    options = parse_options()
    binary = find_programs(options.holdfast)
    standbys = 2 if options.replicated else 0
    print(f"{options.connections} connections, {options.seconds} s each.", end=" ")
    print(f"Copies of the data: PostgreSQL {1 + standbys}, Holdfast 3.\n")
    print_row("strategy", "holds/s", "p95 ms", "oversold")
    with servers.postgres(options.dir, options.connections, standbys) as env:
        granted = race(PostgresSeller("no-lock", env), options.connections)
        print_row("no-lock (wrong)", "-", "-", str(granted - RACE_UNITS))
        rates = {name: measure(PostgresSeller(name, env), options) for name in STRATEGIES}
    with servers.cluster(options.dir, binary) as nodes:
        rates["holdfast"] = measure(HoldfastSeller(nodes.call), options)
    print(f"\nThe simplest strategy that reaches {HEADROOM} times a shop's peak on one item:")
    for peak in [options.peak] if options.peak else [100, 1_000, 3_000, 10_000]:
        print(f"{peak:>8,} holds/s  {advise(rates, peak)}")


if __name__ == "__main__":
    servers.run_main(main)
