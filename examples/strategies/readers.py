#!/usr/bin/env python3
"""Polls every GET route of the OpenAPI document beside a buyer, and prints the buyer's p99."""

import argparse
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from statistics import median
from typing import NamedTuple
from urllib.error import HTTPError

import read_routes
import servers
from compare import find_holdfast, up_to
from orders import build
from servers import Cluster
from shops import HoldfastShop, Load, TimedWork, sell_beside

CONNECTIONS = 16
# The readers of a route. If all wait for an answer, a call that falls due is left out.
READERS = 10


class Reading(NamedTuple):
    status: int
    ms: float


def read(url: str) -> Reading:
    began = time.monotonic()
    try:
        with servers.DIRECT.open(url) as response:
            while response.read(1 << 20):
                pass
            status = response.status
    except HTTPError as refusal:
        status = refusal.code
    return Reading(status, (time.monotonic() - began) * 1000)


def poll(url: str, rate: int, seconds: int, readings: list[Reading]) -> None:
    """Calls `url` at a fixed rate, and adds the results to `readings`."""
    began = time.monotonic()
    with ThreadPoolExecutor(READERS) as pool:
        calls = [pool.submit(read, url)]
        for number in range(1, rate * seconds):
            time.sleep(max(0, began + number / rate - time.monotonic()))
            if sum(not call.done() for call in calls) < READERS:
                calls.append(pool.submit(read, url))
    readings += [call.result() for call in calls]


class Trial:
    """A filled shop whose leader serves one buyer and the readers."""

    def __init__(self, cluster: Cluster, size: int, options: argparse.Namespace) -> None:
        self.options, self.load = options, Load(CONNECTIONS, options.rate)
        self.shop = HoldfastShop("", cluster)
        self.calls = read_routes.fill(cluster, cluster.urls.split(",")[0], size)
        self.shop.settle()
        self.url = f"http://{cluster.members()[0]['http_addr']}"
        self.units = size

    def sell(self, call: str | None, readings: list[Reading]) -> TimedWork:
        """Sells for one turn, beside the readers of `call`."""
        seconds = self.options.seconds
        # The work ends just before the run, so that no further run begins.
        work = partial(time.sleep, seconds - 0.1)
        if call:
            work = partial(poll, self.url + call, self.options.calls, seconds, readings)
        run = sell_beside(self.shop, self.load, work, seconds)
        self.units += run.units
        return run

    def print_row(self, call: str) -> None:
        """Alternates turns without and with the readers, and prints the medians."""
        readings: list[Reading] = []
        turns = range(self.options.turns)
        pairs = [(self.sell(None, readings), self.sell(call, readings)) for _ in turns]
        alone = median(run.p99_ms for run, _ in pairs)
        beside = median(run.p99_ms for _, run in pairs)
        statuses = "/".join(sorted({str(reading.status) for reading in readings}))
        call_ms = median(reading.ms for reading in readings)
        figures = f"{alone:9.1f}{beside:9.1f}{beside / alone:7.1f}{call_ms:9.1f}"
        print(f"{figures}{statuses:>8}  {call}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("build", nargs="?", type=build, default="holdfast", metavar="BINARY[:SHARDS]")
    add(
        "--sizes",
        type=up_to(10**6),
        nargs="+",
        default=[20_000, 200_000],
        help="the items, and the orders, of each shop (20000 200000)",
    )
    add("--only", nargs="+", default=[""], metavar="TEXT", help="only the calls that contain one")
    add("--rate", type=up_to(10**4), default=200, help="the buyer's orders per second (200)")
    add("--calls", type=up_to(1000), default=10, help="the reads per second (10)")
    add("--turns", type=up_to(100), default=3, help="runs with and without each call (3)")
    add("--seconds", type=up_to(120), default=2, help="length of each run (2)")
    add("--dir", type=Path, default="/var/tmp", help="a folder on the disk to test (/var/tmp)")
    options = parser.parse_args()
    binary, shards = options.build
    for size in options.sizes:
        with servers.cluster(options.dir, find_holdfast(binary), shards=shards) as cluster:
            trial = Trial(cluster, size, options)
            print(f"{size:,} items and orders; the buyer's p99 and the call's median in ms")
            print(f"{'alone':>9}{'beside':>9}{'ratio':>7}{'call':>9}{'status':>8}", flush=True)
            for call in trial.calls:
                if any(text in call for text in options.only):
                    trial.print_row(call)
            trial.shop.require_sold(trial.units)


if __name__ == "__main__":
    servers.run_main(main)
