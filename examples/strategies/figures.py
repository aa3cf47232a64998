#!/usr/bin/env python3
"""Measures one binary, and prints the tables of docs/reference/performance.md as Markdown."""

import argparse
import json
import os
import platform
import re
import shlex
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import redirect_stdout
from dataclasses import dataclass, field
from pathlib import Path
from statistics import median
from subprocess import PIPE, Popen
from tempfile import TemporaryDirectory
from typing import Any

import chart
import orders
import servers
from aged_node import LINES, SETTINGS, AgedNode
from chart import Rates, rounded
from compare import find_holdfast, up_to
from filed_orders import MB, measure_start
from servers import Failure
from shops import Load, import_catalogue

# The JSON of each run of one command.
Reports = list[dict[str, Any]]
# The results of one system under one load.
Turns = list[orders.Figures]
# A header, and then the rows.
Table = Iterator[list[str]]
CLUSTER = "--cluster 3"
# The disks of the comparison, with the µs that each adds to a sync.
DISKS = {"this disk": 0, "1 ms more for each sync (simulated)": 1000}
LOADS = {
    Load(1): "a shop, 1 connection",
    Load(16): "a shop, 16 connections",
    Load(64): "a shop, 64 connections",
    Load(64, form="hot"): "one item, 64 connections",
    Load(64, form="regions"): "one item in two regions, 64",
}


@dataclass
class Bench:
    """Runs `holdfast bench`, each time on a new cluster."""

    binary: str
    folder: Path
    turns: int
    seconds: int
    percent: int
    chart: Path | None
    reports: Reports = field(default_factory=list)

    def size(self, full: int) -> int:
        return max(1, full * self.percent // 100)

    def timed(self, flags: str) -> str:
        return f"{flags} --duration {self.seconds} --warm-up 0.5"

    def batches(self) -> str:
        return self.timed(f"batch --batch {self.size(1000)} --connections 16")

    def run(self, flags: str) -> dict[str, Any]:
        print(f"bench {flags}", file=sys.stderr)
        with TemporaryDirectory(prefix="holdfast-", dir=self.folder) as data:
            words = ["bench", *shlex.split(f"{flags} {CLUSTER}"), "--json", f"--data={data}"]
            with Popen([self.binary, *words], stdout=PIPE, cwd=data, env={}) as child:
                try:
                    output, _ = child.communicate()
                finally:
                    child.terminate()
        if child.returncode != 0:
            raise Failure(f"bench {flags} ended with {child.returncode}")
        self.reports.append(json.loads(output))
        return self.reports[-1]

    def in_turns(self, *commands: str) -> dict[str, Reports]:
        """Alternates the commands, so that a drifting machine slows all alike."""
        turns = [{flags: self.run(flags) for flags in commands} for _ in range(self.turns)]
        return {flags: [turn[flags] for turn in turns] for flags in commands}


def middle(reports: Reports, path: str) -> float:
    """Returns the median over the runs, and over the nodes if each has a figure."""
    values: list[Any] = reports
    for key in path.split("."):
        values = [value[key] for value in values]
    if None in values:
        raise Failure(f"a run has no {path}: {reports[0]['what']}")
    return float(median(median(it) if isinstance(it, list) else it for it in values))


def cell(reports: Reports, path: str, unit: str = "", divisor: int = 1) -> str:
    return rounded(middle(reports, path) / divisor) + unit


def shop(bench: Bench) -> Table:
    """A shop's paid orders (one run)"""
    flags = f"shop --rate {bench.size(1500)} --duration {bench.size(35)}"
    run = [bench.run(flags)]
    yield ["without pauses", "at a fixed rate", "p50", "p99", "command"]
    paces = [cell(run, key, "/s") for key in ("unpaced_orders_per_s", "orders_per_s")]
    yield [*paces, cell(run, "order_ms.p50", " ms"), cell(run, "order_ms.p99", " ms"), f"`{flags}`"]


def rush(bench: Bench) -> Table:
    """A rush (one run each)"""
    yield ["last unit sold", "last answer", "log entries", "memory left on a node", "command"]
    for count in 1, 4:
        flags = f"rush --buyers {bench.size(10**6)} --total {bench.size(10**4)} --buckets {count}"
        # A new node releases memory for ten seconds, which would hide its growth.
        flags += f" --warm-up {bench.size(15)}"
        run = [bench.run(flags)]
        times = [cell(run, "sold_out_after_ms", " s", 1000), cell(run, "measured_s", " s")]
        yield [
            *times,
            cell(run, "entries"),
            cell(run, "memory_left_bytes", " MB", MB),
            f"`{flags}`",
        ]


def rates(bench: Bench) -> Table:
    """One hot item"""
    works = {
        bench.timed("unary"): "single holds",
        bench.batches(): "holds in batches",
        bench.timed("sold-out"): "refusals",
    }
    yield ["work", "rate", "p99 of a request", "command"]
    for flags, runs in bench.in_turns(*works).items():
        rate, p99 = cell(runs, "decisions_per_s", "/s"), cell(runs, "latency_ms.p99", " ms")
        yield [works[flags], rate, p99, f"`{flags}`"]


def ratios(bench: Bench) -> Table:
    """Orders in comparison (turns of a quarter of a second, and twice the standard error)"""
    yield ["work", "ratio of the rates", "command"]
    for work, own, other in [
        ("an order's refusal, against a single hold's", "sold-out --orders", "sold-out"),
        (
            "its refusal on four buckets, against a plain one",
            "sold-out --orders --buckets 4",
            "sold-out --orders",
        ),
        ("an order's placement, against a single hold's", "unary --orders", "unary"),
        (
            "an order on local regions, against a plain one",
            "unary --orders --regions 2 --local-regions",
            "unary --orders",
        ),
        (
            "the client's batching, against none",
            "shop --client-batching",
            "shop --client-unbatched",
        ),
    ]:
        flags = f"{own} --duration {2 * bench.seconds} --warm-up 0.5 --against '{other} {CLUSTER}'"
        run = bench.run(flags)
        yield [work, f"{run['ratio']:.2f} ± {run['plus_or_minus']:.2f}", f"`{flags}`"]


def compare(bench: Bench, loads: list[Load], delay_us: int) -> dict[Load, list[Turns]]:
    """Returns each load's turns on PostgreSQL and on Holdfast."""
    words = [bench.binary, f"--dir={bench.folder}", f"--loads={','.join(map(str, loads))}"]
    words += [f"--turns={bench.turns}", f"--seconds={bench.seconds}"]
    if delay_us:
        words.append(f"--sync-delay-us={delay_us}")
    options = orders.parse_options(words)
    with orders.open_shops(options) as shops:
        turns = orders.measure(shops, options)
    return {load: [turns[load, shop] for shop in shops] for load in loads}


def postgres(bench: Bench) -> Table:
    """Against PostgreSQL (paid orders per second)"""
    servers.find_postgres()
    names = f"PostgreSQL {servers.run('postgres', '-V').split()[2]}", "Holdfast"
    paced = Load(64, max(20, bench.size(300)))
    panels: dict[str, dict[str, Rates]] = {disk: {} for disk in DISKS}
    yield ["disk", "load", *names, "ratio"]
    for disk, delay_us in DISKS.items():
        results = compare(bench, [*LOADS, paced], delay_us)
        for load, label in LOADS.items():
            base, own = (median(turn.rate for turn in turns) for turns in results[load])
            panels[disk][label] = Rates(base, own)
            yield [disk, label, rounded(base), rounded(own), f"{own / base:.2f}"]
        ms = [[rounded(orders.latency_ms(it, p)) for p in (50, 99)] for it in results[paced]]
        yield [disk, f"{paced.rate} orders/s, p50 / p99 in ms", *map(" / ".join, ms), ""]
    if bench.chart:
        bench.chart.write_text(chart.draw("Paid orders per second", names, panels), "utf-8")


def buckets(bench: Bench) -> Table:
    """Processor time and log entries for a unit, with one bucket and with `--buckets 4`"""
    yield ["work", "busiest shard thread", "busiest node", "all nodes", "entries", "command"]
    parts = ["busiest_thread", "busiest_node", "all_nodes"]
    units = {f"cpu_us_a_unit_{part}": " µs" for part in parts} | {"entries_per_unit": ""}
    paid = bench.timed("rush --total 1000000000")
    # So many connections take a while to open.
    crowd = f"unary --connections {bench.size(1024)} --duration {2 * bench.seconds} --warm-up 1"
    for work, load, count in [
        ("single holds", bench.timed("unary"), 4),
        ("single holds in a crowd", crowd, 4),
        ("the same on three buckets", crowd, 3),
        ("batches", bench.batches(), 4),
        ("paid orders", paid, 4),
        ("paid orders, one at a time", f"{paid} --connections 1", 4),
    ]:
        # Each bucket gets its own thread, also on fewer than four cores.
        flags = f"{load} --set node.shard_threads=4"
        one, spread = bench.in_turns(flags, f"{flags} --buckets {count}").values()
        pairs = [(middle(one, key), middle(spread, key), unit) for key, unit in units.items()]
        cells = [f"{rounded(a)} → {rounded(b)}{unit} ({b / a:.2f})" for a, b, unit in pairs]
        yield [work, *cells, f"`{flags}`"]


def failover(bench: Bench) -> Table:
    """Failover"""
    flags = "unary --kill-leader --duration 4 --warm-up 0"
    yield ["from `kill -9` of the leader to the next grant", "command"]
    yield [cell(bench.in_turns(flags)[flags], "failover_ms", " s", 1000), f"`{flags}`"]


def restart(bench: Bench) -> Table:
    """Restart (one run)"""
    flags = f"restart --connections 8 --holds {bench.size(10**6)}"
    run = [bench.run(flags)]
    yield ["from `kill -9` of all nodes to the next grant", "memory of a live hold", "command"]
    seconds = cell(run, "kill_9_of_all_to_serving_ms", " s", 1000)
    yield [seconds, cell(run, "bytes_a_hold", " bytes"), f"`{flags}`"]


def memory(bench: Bench) -> Table:
    """Memory of a single node after a start (one run; each row adds to the row above)"""
    items, sales, records = bench.size(50_000), bench.size(50_000), bench.size(200_000)
    yield ["added", "resident memory", "growth for each", "processor time of the start"]
    with servers.cluster(bench.folder, bench.binary, *SETTINGS, nodes=1) as cluster:
        node, before, holds = AgedNode(cluster, items), 0.0, sales * (1 + LINES)
        steps: list[tuple[str, int, Callable[[], None]]] = [
            ("nothing", 0, lambda: None),
            (f"{items:,} items", items, lambda: import_catalogue(cluster, items)),
            (f"{holds:,} holds, in {sales:,} paid orders", holds, lambda: node.place(sales)),
            # Sales shrink after their first day, which must not be taken for the cost of keys.
            ("nothing, two days later", 0, lambda: node.abandon(1)),
            (f"{records:,} kept keys", records, lambda: node.abandon(records)),
            (f"{records:,} adjustments", records, lambda: node.adjust(records)),
        ]
        for added, count, add in steps:
            add()
            with redirect_stdout(sys.stderr):
                start = measure_start(node, "memory")
            each = f"{rounded((start['memory'] - before) * MB / count)} bytes" if count else ""
            before = start["memory"]
            yield [added, f"{before:.0f} MB", each, f"{rounded(start['start'])} s"]


ALL = [shop, rush, rates, ratios, postgres, buckets, failover, restart, memory]
GROUPS = {group.__name__: group for group in ALL}


def print_group(name: str, bench: Bench) -> None:
    first, began = len(bench.reports), time.monotonic()
    header, *rows = GROUPS[name](bench)
    lines = [f"| {' | '.join(row)} |" for row in [header, *rows]]
    lines.insert(1, "|---" * len(header) + "|")
    if disturbed := sum(report.get("disturbed", False) for report in bench.reports[first:]):
        lines += ["", f"Other processes disturbed {disturbed} of these runs."]
    print(f"## {GROUPS[name].__doc__}", "", *lines, "", sep="\n", flush=True)
    print(f"{name} took {time.monotonic() - began:.0f} s", file=sys.stderr)


def print_hardware(bench: Bench) -> None:
    model = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    cores = f"{len(os.sched_getaffinity(0))} cores of {model[1] if model else platform.machine()}"
    gib = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30
    disk = servers.run("df", "--output=fstype", bench.folder).split()[-1]
    if synced := [report for report in bench.reports if "fdatasync_p50_ms" in report]:
        disk += f", fdatasync p50 {cell(synced, 'fdatasync_p50_ms', ' ms')}"
    print(
        f"## Hardware\n\nThe binary is `{servers.run(bench.binary, '-V')}`.",
        f"The servers and the load share {cores}, {gib:.0f} GiB of memory and one disk ({disk}).",
        f"A figure is the median of {bench.turns} turns unless its heading says otherwise.",
        f"Each command is `holdfast bench … {CLUSTER}`.",
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("groups", nargs="*", metavar="GROUP", help=f"of {', '.join(GROUPS)} (all)")
    add("--holdfast", default="holdfast", help="the binary (from PATH or target/release)")
    add("--turns", type=up_to(100), default=3, help="runs behind each median (3)")
    add("--seconds", type=up_to(120), default=2, help="length of each timed turn (2)")
    add("--percent", type=up_to(100), default=100, help="scales all sizes and fixed rates (100)")
    add("--dir", type=Path, default="/var/tmp", help="a folder on the disk to test (/var/tmp)")
    add("--chart", type=Path, metavar="FILE", help="also draw the group postgres, as SVG")
    options = parser.parse_intermixed_args()
    if unknown := [name for name in options.groups if name not in GROUPS]:
        parser.error(f"{unknown[0]} is no group: choose from {', '.join(GROUPS)}")
    binary, failed = find_holdfast(options.holdfast), []
    if options.chart and not options.chart.parent.is_dir():
        parser.error(f"--chart: the folder {options.chart.parent} does not exist")
    folder = options.dir.resolve()
    bench = Bench(binary, folder, options.turns, options.seconds, options.percent, options.chart)
    for name in options.groups or GROUPS:
        try:
            print_group(name, bench)
        except (Failure, OSError) as error:
            print(f"error: {name}: {error}", file=sys.stderr)
            failed.append(name)
    print_hardware(bench)
    if failed:
        raise Failure(f"these groups have no table: {' '.join(failed)}")


if __name__ == "__main__":
    servers.run_main(main)
