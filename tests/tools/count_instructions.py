#!/usr/bin/env python3
"""Counts the instructions that one node spends on a hold, a batched hold and a paid order.

Usage: PYTHONPATH=examples/strategies tests/tools/count_instructions.py BINARY [BINARY ...]

Each binary runs under callgrind, in alternating turns, and gets the same requests over one
connection. Ratios are relative to the first binary. The profiles stay in `target/instructions`, for
`callgrind_annotate`. It needs valgrind.
"""

import ctypes
import json
import os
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
ITEMS = ["mug", "cap", "pen"]
BATCH = 500
# Slow timers, because idle work depends on the time that a run takes.
SETTINGS = [
    "log.ballast_bytes=0",
    "raft.heartbeat_ms=1000",
    "raft.election_min_ms=8000",
    "raft.election_max_ms=10000",
    "raft.pause_after_ms=7000",
]


def call(node: HTTPConnection, method: str, path: str, key: str, body: object) -> Any:
    headers = {"content-type": "application/json", "idempotency-key": key}
    headers["holdfast-deadline-ms"] = "10000"
    node.request(method, path, json.dumps(body).encode(), headers)
    response = node.getresponse()
    text = response.read().decode()
    if response.status >= 300 or '"problem"' in text:
        raise Failure(f"{method} {path}: {text[:500]}")
    return json.loads(text)


def hold(node: HTTPConnection, n: int) -> None:
    call(node, "POST", "/v1/items/mug/holds", f"hold-{n}", {"quantity": 1, "buyer": f"b-{n}"})


def batch(node: HTTPConnection, n: int) -> None:
    keys = (f"batch-{n}-{at}" for at in range(BATCH))
    places = [{"op": "place", "key": it, "item": "cap", "quantity": 1, "buyer": it} for it in keys]
    call(node, "POST", "/v1/holds:batch", f"batch-{n}", {"operations": places})


def order(node: HTTPConnection, n: int) -> None:
    lines = [{"item": item, "quantity": 1} for item in ITEMS[: 1 if n % 3 else 3]]
    placed = call(node, "POST", "/v1/orders", f"order-{n}", {"buyer": f"b-{n}", "lines": lines})
    call(node, "POST", f"/v1/holds/{placed['id']}/confirm", f"pay-{n}", {})


# Each workload with its number of steps, and the sales in a step.
WORKLOADS: list[tuple[Callable[[HTTPConnection, int], None], int, int]] = [
    (hold, 600, 1),
    (order, 300, 1),
    (batch, 40, BATCH),
]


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


def count(binary: str, profile: Path) -> list[float]:
    """Returns the instructions of one sale in each workload."""
    http, peer = (f"127.0.0.1:{port}" for port in free_ports(2))
    settings = [f"--set={it}" for it in [f"http.listen={http}", f"peer.listen={peer}", *SETTINGS]]
    pipes = f"--vgdb-prefix={profile}"
    tool = ["valgrind", "--tool=callgrind", f"--callgrind-out-file={profile}", pipes]
    # Without fair scheduling, a thread that spins can double the count.
    command = [*tool, "--fair-sched=yes", binary, "serve", "--dev", "--shop", *settings]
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
        for number, (step, steps, sales) in enumerate(WORKLOADS, start=1):
            step(node, steps)
            run("vgdb", pipes, f"--pid={process.pid}", "zero")
            for n in range(steps):
                step(node, n)
            run("vgdb", pipes, f"--pid={process.pid}", "dump")
            dump = Path(f"{profile}.{number}").rename(f"{profile}.{step.__name__}")
            counts.append(int(dump.read_text().rpartition("totals:")[2]) / steps / sales)
    return counts


def main() -> None:
    binaries = sys.argv[1:]
    if not binaries or not all(Path(it).is_file() for it in binaries):
        sys.exit(__doc__)
    refuse_pr_get_auxv()
    OUT.mkdir(parents=True, exist_ok=True)
    turns: list[list[list[float]]] = [[] for _ in binaries]
    for turn in range(1, TURNS + 1):
        for at, binary in enumerate(binaries):
            turns[at].append(count(binary, OUT / f"binary-{at + 1}"))
            print(f"turn {turn}: {binary}", *map(round, turns[at][-1]), file=sys.stderr)
    for at, (step, _, _) in enumerate(WORKLOADS):
        lowest = [min(counts[at] for counts in own) for own in turns]
        print(f"{step.__name__:6}", *(f"{it:10,.0f} ({it / lowest[0]:.3f})" for it in lowest))


if __name__ == "__main__":
    run_main(main)
