#!/usr/bin/env python3
"""Counts the instructions that one node spends on a hold or an order, singly and in batches.

Each binary runs under callgrind, in alternating turns, and gets the same requests over one
connection. Ratios are relative to the first binary. The profiles stay in `target/instructions`, for
`callgrind_annotate`. It needs valgrind, and PYTHONPATH=examples/strategies.
"""

import argparse
import ctypes
import json
import os
import random
import struct
import sys
from collections.abc import Callable
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from subprocess import DEVNULL
from tempfile import TemporaryDirectory
from typing import Any

from servers import DIRECT, Failure, Process, free_ports, retry, run, run_main

OUT = Path(__file__).resolve().parents[2] / "target/instructions"
# The interleaving of threads adds up to a fifth on a busy machine, so the lowest turn counts.
TURNS = 6
# Most lines of an entry have an item to themselves, as in a shop.
ITEMS = ["mug", "cap", *(f"item-{n}" for n in range(300))]
SOLD_OUT = "hat"
BATCH = 500
ORDER_BATCH = 100
# Slow timers, because idle work depends on the time that a run takes.
SETTINGS = [
    "log.ballast_bytes=0",
    "raft.heartbeat_ms=1000",
    "raft.election_min_ms=8000",
    "raft.election_max_ms=10000",
    "raft.pause_after_ms=7000",
]


def call(
    node: HTTPConnection, method: str, path: str, key: str, body: object, *, refused: bool = False
) -> Any:
    headers = {"content-type": "application/json", "idempotency-key": key}
    headers["holdfast-deadline-ms"] = "10000"
    node.request(method, path, json.dumps(body).encode(), headers)
    response = node.getresponse()
    text = response.read().decode()
    succeeded = response.status < 300 and '"problem"' not in text
    if not (response.status == 409 if refused else succeeded):
        raise Failure(f"{method} {path}: {text[:500]}")
    return json.loads(text)


def hold(node: HTTPConnection, n: int) -> None:
    call(node, "POST", "/v1/items/mug/holds", f"hold-{n}", {"quantity": 1, "buyer": f"b-{n}"})


def batch(node: HTTPConnection, n: int) -> None:
    keys = (f"batch-{n}-{at}" for at in range(BATCH))
    places = [{"op": "place", "key": it, "item": "cap", "quantity": 1, "buyer": it} for it in keys]
    call(node, "POST", "/v1/holds:batch", f"batch-{n}", {"operations": places})


def basket(buyer: str, items: list[str]) -> dict[str, object]:
    return {"buyer": buyer, "lines": [{"item": item, "quantity": 1} for item in items]}


def shop_basket(buyer: str, n: int) -> dict[str, object]:
    """Every third order has three lines."""
    return basket(buyer, random.Random(buyer).sample(ITEMS, 1 if n % 3 else 3))


def refused_hold(node: HTTPConnection, n: int) -> None:
    body = {"quantity": 1, "buyer": f"b-{n}"}
    call(node, "POST", f"/v1/items/{SOLD_OUT}/holds", f"late-{n}", body, refused=True)


def refused_order(node: HTTPConnection, n: int) -> None:
    call(node, "POST", "/v1/orders", f"late-{n}", basket(f"b-{n}", [SOLD_OUT]), refused=True)


def placed_order(node: HTTPConnection, n: int) -> None:
    call(node, "POST", "/v1/orders", f"placed-{n}", basket(f"p-{n}", ["mug"]))


def paid_order(node: HTTPConnection, n: int) -> None:
    placed = call(node, "POST", "/v1/orders", f"order-{n}", shop_basket(f"b-{n}", n))
    call(node, "POST", f"/v1/holds/{placed['id']}/confirm", f"pay-{n}", {})


def paid_batch(node: HTTPConnection, n: int) -> None:
    keys = (f"orders-{n}-{at}" for at in range(ORDER_BATCH))
    orders = [{"op": "order", "key": it} | shop_basket(it, at) for at, it in enumerate(keys)]
    placed = call(node, "POST", "/v1/holds:batch", f"orders-{n}", {"operations": orders})
    ids = (it["hold"]["id"] for it in placed["results"])
    confirms = [{"op": "confirm", "key": f"pay-{it}", "hold": it} for it in ids]
    call(node, "POST", "/v1/holds:batch", f"pay-{n}", {"operations": confirms})


# Each case with its step, its number of steps, and the buyers in a step.
CASES: dict[str, tuple[Callable[[HTTPConnection, int], None], int, int]] = {
    "refused_hold": (refused_hold, 1000, 1),
    "refused_order": (refused_order, 1000, 1),
    "hold": (hold, 600, 1),
    "placed_order": (placed_order, 600, 1),
    "paid_order": (paid_order, 300, 1),
    "paid_batch": (paid_batch, 20, ORDER_BATCH),
    "batch": (batch, 40, BATCH),
}


def refuse_pr_get_auxv() -> None:
    """Makes `prctl(PR_GET_AUXV)` fail in this process and its children, as on older kernels.

    rustix would otherwise find the address of the vDSO, which valgrind has unmapped, and crash.
    """
    steps = [
        (0x20, 0, 0, 16),  # Load the call's first argument.
        (0x15, 0, 1, int.from_bytes(b"AUXV", "big")),  # Unless it is PR_GET_AUXV, skip a step.
        (0x06, 0, 0, 0x0005_0016),  # Fail with EINVAL.
        (0x06, 0, 0, 0x7FFF_0000),  # Allow.
    ]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
    program = struct.pack("HP", len(steps), ctypes.addressof(code))
    prctl, no_new_privileges, seccomp, filter_mode = ctypes.CDLL(None).prctl, 38, 22, 2
    if prctl(no_new_privileges, 1, 0, 0, 0) or prctl(seccomp, filter_mode, program, 0, 0):
        raise Failure("the kernel accepts no seccomp filter")


def count(binary: str, cases: list[str], profile: Path) -> list[float]:
    """Returns the instructions for one buyer in each case."""
    http, peer = (f"127.0.0.1:{port}" for port in free_ports(2))
    settings = [f"--set={it}" for it in [f"http.listen={http}", f"peer.listen={peer}", *SETTINGS]]
    pipes = f"--vgdb-prefix={profile}"
    tool = ["valgrind", "--tool=callgrind", f"--callgrind-out-file={profile}", pipes]
    # Without fair scheduling, a thread that spins can double the count.
    command = [*tool, "--fair-sched=yes", binary, "serve", "--dev", *settings]
    counts = []
    with (
        TemporaryDirectory() as data,
        Process(
            *command, env=os.environ | {"TMPDIR": data}, stdout=DEVNULL, stderr=DEVNULL
        ) as process,
        closing(HTTPConnection(http)) as node,
    ):
        retry(lambda: DIRECT.open(f"http://{http}/readyz").close())
        for item in ITEMS:
            call(node, "PUT", f"/v1/items/{item}", item, {"total": 1_000_000})
        call(node, "PUT", f"/v1/items/{SOLD_OUT}", SOLD_OUT, {"total": 1})
        call(node, "POST", "/v1/orders", "winner", basket("winner", [SOLD_OUT]))
        for number, case in enumerate(cases, start=1):
            step, steps, buyers = CASES[case]
            step(node, steps)
            run("vgdb", pipes, f"--pid={process.pid}", "zero")
            for n in range(steps):
                step(node, n)
            run("vgdb", pipes, f"--pid={process.pid}", "dump")
            dump = Path(f"{profile}.{number}").rename(f"{profile}.{case}")
            counts.append(int(dump.read_text().rpartition("totals:")[2]) / steps / buyers)
    return counts


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binaries", nargs="+", metavar="BINARY")
    parser.add_argument("--case", action="append", choices=CASES, help="repeatable; default: all")
    parser.add_argument("--turns", type=int, default=TURNS, help="default: %(default)s")
    options = parser.parse_args()
    binaries, cases = options.binaries, options.case or list(CASES)
    if options.turns < 1 or not all(Path(it).is_file() for it in binaries):
        parser.error("each BINARY must be a file, and --turns at least 1")
    refuse_pr_get_auxv()
    OUT.mkdir(parents=True, exist_ok=True)
    turns: list[list[list[float]]] = [[] for _ in binaries]
    for turn in range(1, options.turns + 1):
        for at, binary in enumerate(binaries):
            turns[at].append(count(binary, cases, OUT / f"binary-{at + 1}"))
            print(f"turn {turn}: {binary}", *map(round, turns[at][-1]), file=sys.stderr)
    for at, case in enumerate(cases):
        lowest = [min(counts[at] for counts in own) for own in turns]
        print(f"{case:13}", *(f"{it:10,.0f} ({it / lowest[0]:.3f})" for it in lowest))


if __name__ == "__main__":
    run_main(main)
