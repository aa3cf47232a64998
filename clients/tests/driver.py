"""Makes the calls of a job (JSON on stdin) at once with a Python client; prints the results.

With the argument `asyncio`, the calls are tasks of `AsyncClient`; otherwise threads of `Client`.

Consecutive calls with the same `wave` begin together. If the job has the URL of a `conductor`,
wave N waits for the answer to `GET /begin/N`, and sends `GET /end/N` after its last call.
"""

import json
import sys
import threading
from collections.abc import AsyncIterator, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, is_dataclass
from datetime import datetime
from itertools import groupby, islice

from holdfast import (
    Client,
    Hold,
    HoldfastError,
    Item,
    ItemSale,
    Json,
    MovementPage,
    Section,
    Stock,
    Tenant,
)

OUTCOMES = {"NotSold": "not-sold", "AdjustedTogether": "adjusted"}
WITHOUT_OUTCOME = Hold | Item | ItemSale | MovementPage | Section | Tenant
job = json.load(sys.stdin)
timeout = job["timeout_ms"] / 1000
settings = {"tenant": job["tenant"], "timeout": timeout, "attempt_timeout": timeout / 3}
settings["token"] = job.get("token")
waves = [list(calls) for _, calls in groupby(job["calls"], lambda call: call.get("wave"))]


def signal(event: str, wave: list[Json]) -> None:
    if "conductor" in job:
        with Client(job["conductor"], timeout=300, attempt_timeout=300) as conductor:
            conductor.request("GET", f"/{event}/{wave[0]['wave']}")


def begin(client, call):
    options = {name: it for name, it in call["options"].items() if name != "take"}
    if call["call"] == "get":
        return client.request("GET", call["target"])
    if call["call"] == "checkout":
        answer, log = options.get("charge", True), call.setdefault("payments", [])
        options["charge"] = lambda *_: log.append("charge") or answer
        options["refund"] = lambda _: log.append("refund")
    if "sold_until" in options:
        # `sold_from` stays text, so a range has both forms of a time.
        options["sold_until"] = datetime.fromisoformat(options["sold_until"].replace("Z", "+00:00"))
    given = [call[name] for name in ("target", "value") if call.get(name) is not None]
    if "units" in call:
        given = [Stock(**call["target"]), call["units"]]
    if call["call"] == "ship" and isinstance(call["target"], dict):
        given = [Hold(**call["target"])]
    if call["call"] == "adjust_many":
        given = [[it | {"row": Stock(**it["row"])} if "row" in it else it for it in call["target"]]]
    method = "return_units" if call["call"] == "return" else call["call"]
    return getattr(client, method)(*given, **options)


def shown(result, source=None):
    if isinstance(result, HoldfastError):
        return {"outcome": "error", "reason": result.reason}
    if hasattr(source, "cursor"):
        return {"events": result, "cursor": source.cursor}
    if isinstance(result, list) and source is None:
        return [shown(each) for each in result]
    if is_dataclass(result) and not isinstance(result, WITHOUT_OUTCOME):
        name = type(result).__name__
        return asdict(result) | {"outcome": OUTCOMES.get(name, name.lower())}
    return result


def run_threads():
    def run(call, start):
        start.wait()
        try:
            result = begin(client, call)
            if isinstance(result, Iterator):
                return shown(list(islice(result, call["options"].get("take"))), result)
            return shown(result)
        except HoldfastError as error:
            return shown(error)

    def run_wave(wave: list[Json]) -> list[object]:
        start = threading.Barrier(len(wave), lambda: signal("begin", wave))
        with ThreadPoolExecutor(len(wave)) as pool:
            results = list(pool.map(lambda call: run(call, start), wave))
        signal("end", wave)
        return results

    with Client(job["nodes"], **settings) as client, ThreadPoolExecutor(len(waves)) as pool:
        return [result for results in pool.map(run_wave, waves) for result in results]


async def run_tasks():
    async def run(call):
        try:
            result, taken = begin(client, call), []
            if not isinstance(result, AsyncIterator):
                return shown(await result)
            async for each in result:
                taken.append(each)
                if len(taken) == call["options"].get("take"):
                    break
            return shown(taken, result)
        except HoldfastError as error:
            return shown(error)

    async def run_wave(wave: list[Json]) -> list[object]:
        await asyncio.to_thread(signal, "begin", wave)
        results = await asyncio.gather(*map(run, wave))
        await asyncio.to_thread(signal, "end", wave)
        return results

    # Every wave may wait for the conductor at the same time.
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(len(waves)))
    async with AsyncClient(job["nodes"], **settings) as client:
        by_wave = await asyncio.gather(*map(run_wave, waves))
    return [result for results in by_wave for result in results]


if sys.argv[1:] == ["asyncio"]:
    import asyncio

    from holdfast.aio import AsyncClient

    results = asyncio.run(run_tasks())
else:
    results = run_threads()
for call, result in zip(job["calls"], results, strict=True):
    if "payments" in call:
        result["payments"] = call["payments"]
print(json.dumps(results, default=asdict))
