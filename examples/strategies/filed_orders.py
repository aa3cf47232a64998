"""The steps of `grown_shop.py --filed`: a node with filed orders takes turns with one without."""

import argparse
import json
import random
import time
from collections.abc import Callable
from statistics import median
from urllib.parse import quote

import servers
from aged_node import FILING_DAYS, HISTORY_DAYS, LINES, AgedNode
from servers import Failure
from shops import HoldfastShop, Load, import_catalogue, sell_beside

# The first wave must still be within the history after the last, and after the further restarts.
WAVES_MAX = HISTORY_DAYS // FILING_DAYS - 5
# The wait after a start, for its background work and for freed memory to return to the system.
SETTLE_SECONDS = 2
CHECKPOINTS = 5
READS = 500
MB = 10**6


def report(stage: str, text: str) -> None:
    print(f"{stage:12}{text}", flush=True)


def measure_start(node: AgedNode, stage: str) -> dict[str, float]:
    """Prints the cost of a start from a checkpoint, beside the terms of the memory's formula."""
    for _ in range(2):  # A shard has two page databases.
        node.write_entries()
        node.checkpoint()
    node.restart()
    servers.wait_until("the volumes are indexed", node.is_indexed)
    time.sleep(SETTLE_SECONDS)
    memory, seconds = node.process.resident_bytes() / MB, node.processor_seconds()
    usage, keys = node.usage(), node.kept_keys()
    report(
        stage,
        f"start: {memory:.1f} MB, {seconds:.2f} processor s, with {usage['items']:,} items, "
        f"{node.metric('holds') - keys:,} holds, {keys:,} kept keys, "
        f"{node.adjustments:,} adjustments, {usage['filed']:,} filed rows",
    )
    return {"memory": memory, "start": seconds}


def measure_checkpoint(node: AgedNode, stage: str) -> dict[str, float]:
    """Prints the medians of checkpoints of five orders each."""
    runs = []
    for _ in range(CHECKPOINTS):
        node.place(5)
        runs.append(node.checkpoint())
    seconds, read, written = map(median, zip(*runs, strict=True))
    sizes = f"{read / MB:.1f} MB read, {written / MB:.1f} MB written"
    report(stage, f"checkpoint: {seconds:.3f} s, {sizes}")
    return {"checkpoint": seconds, "its MB": (read + written) / MB}


def read_pages(node: AgedNode, path: str) -> str:
    pages = [node.send("GET", path)]
    while cursor := json.loads(pages[-1]).get("next_cursor"):
        pages.append(node.send("GET", f"{path}&cursor={quote(cursor)}"))
    return b"".join(pages).decode()


def measure_reads(node: AgedNode, stage: str, orders: list[tuple[int, str]]) -> None:
    """Times reads of orders. Raises `Failure` unless each shows its order and lines."""
    paths = {"id": "holds/{1}", "reference": "orders?reference=o{0}"}
    for name, path in (paths | {"buyer": "holds?buyer=cus_{0:010}"}).items():
        ms = []
        for number, hold in random.sample(orders, min(READS, len(orders))):
            began = time.monotonic()
            answer = read_pages(node, "/v1/" + path.format(number, hold))
            ms.append((time.monotonic() - began) * 1000)
            if f'"id":"{hold}"' not in answer or answer.count(f'"cart":"{hold}"') != LINES:
                raise Failure(f"the read of o{number} by {name} found {answer}")
        p99 = sorted(ms)[len(ms) * 99 // 100]
        report(stage, f"order by {name}: p50 {median(ms):.1f} ms, p99 {p99:.1f} ms")


class FilingShop:
    """A node with a catalogue, on which orders are timed."""

    def __init__(self, node: AgedNode, load: Load, options: argparse.Namespace) -> None:
        self.node, self.load, self.options = node, load, options
        self.shop, self.timed_orders = HoldfastShop("", node.cluster), 0
        import_catalogue(node.cluster, options.items)

    def orders(self) -> int:
        return self.node.orders + self.timed_orders

    def time_orders(self, stage: str, work: Callable[[], object]) -> float:
        """Returns the p99 of the orders that are sold during `work`, in ms."""
        run = sell_beside(self.shop, self.load, work, run_seconds=1)
        self.timed_orders += run.orders
        self.node.units_sold += run.units
        times = f"p50 {run.p50_ms:.1f} ms, p99 {run.p99_ms:.1f} ms, max {run.max_ms:.1f} ms"
        report(stage, f"new orders for {run.seconds:.0f} s: {times}")
        return run.p99_ms

    def take_turn(self, stage: str, orders: list[tuple[int, str]]) -> dict[str, float]:
        """Measures the node once, with reads of these orders."""
        node = self.node
        figures = measure_start(node, stage) | measure_checkpoint(node, stage)
        figures["p99"] = self.time_orders(stage, lambda: time.sleep(self.options.seconds))
        measure_reads(node, stage, orders)
        figures["memory in use"] = node.process.resident_bytes() / MB
        return figures

    def measure_restore(self, stage: str) -> None:
        backup, _ = self.node.run("backup", "--to", f"backup-{stage}")
        seconds, peak = self.node.run("restore", f"backup-{stage}", "--to", stage, "--closed")
        report(stage, f"restore: {seconds:.1f} s, peak {peak / MB:.0f} MB; backup: {backup:.1f} s")

    def load_waves(self) -> float:
        """Sells and files the old orders. Returns the p99 while the last wave was filed."""
        node, options, began = self.node, self.options, time.monotonic()
        wave = min(options.filed, max(options.wave, options.filed // WAVES_MAX + 1))
        while (
            node.orders + wave < options.filed and time.monotonic() < began + options.load_seconds
        ):
            node.place(wave)
            node.file_all()
            report("loading", f"{node.orders:,} orders filed in {time.monotonic() - began:.0f} s")
        return self.time_filing(wave)

    def time_filing(self, wave: int) -> float:
        """Sells a wave, and returns the p99 of new orders during the first part of its filing."""
        node = self.node
        node.place(wave)
        node.begin_filing()
        before = node.usage()["filed"]
        p99 = self.time_orders("filing", lambda: time.sleep(self.options.seconds))
        report("filing", f"{node.usage()['filed'] - before:,} of {wave:,} orders filed meanwhile")
        node.file_all()
        return p99

    def measure_other_terms(self) -> None:
        """Adds kept keys, and then adjustments, as many as there are recent holds."""
        node, count = self.node, self.options.recent * (1 + LINES)
        # Sales shrink after their first day, which must not be taken for the cost of keys.
        for stage, abandoned in [("aged", 1), ("kept keys", count)]:
            node.abandon(abandoned)
            measure_start(node, stage)
        node.adjust(count)
        measure_start(node, "adjusted")


def take_turns(none: FilingShop, filed: FilingShop, p99_while_filing: float) -> None:
    """Gives both nodes the recent orders, and prints the medians of their turns."""
    old, orders = list(filed.node.samples.items()), filed.node.usage()["filed"]
    for shop in none, filed:
        shop.node.place(shop.options.recent)
    turns = []
    for _ in range(none.options.turns):
        with servers.suspended([filed.node.process.pid]):
            first = none.take_turn("none", list(none.node.samples.items()))
        with servers.suspended([none.node.process.pid]):
            turns.append((first, filed.take_turn("filed", old)))
    report("compared", f"{orders:,} filed orders against none")
    for name in turns[0][0]:
        without, own = (median(turn[side][name] for turn in turns) for side in (0, 1))
        report("compared", f"{name}: {own:.2f} against {without:.2f}, {own / without:.2f} x")
    ratio = p99_while_filing / median(turn[0]["p99"] for turn in turns)
    report("compared", f"p99 while filing: {p99_while_filing:.2f}, {ratio:.2f} x")


def compare(nodes: list[AgedNode], load: Load, options: argparse.Namespace) -> None:
    """Raises `Failure` unless both nodes have sold exactly the units that they acknowledged."""
    none, filed = (FilingShop(node, load, options) for node in nodes)
    measure_start(none.node, "items")
    with servers.suspended([none.node.process.pid]):
        p99_while_filing, orders, node = filed.load_waves(), filed.orders(), filed.node
    disk, volumes = node.history_disk_bytes() // orders, node.usage()["history_bytes"] // orders
    report("filed", f"disk: {disk:,} bytes an order, of which {volumes:,} in volumes")
    take_turns(none, filed, p99_while_filing)
    none.measure_restore("none")
    filed.measure_restore("filed")
    filed.measure_other_terms()
    for shop in none, filed:
        shop.shop.require_sold(shop.node.units_sold)
