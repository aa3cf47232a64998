"""Makes the calls of a job (JSON on stdin) at once with the Python client; prints the results."""

import json
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict

from holdfast import Client, Stock

job = json.load(sys.stdin)
timeout = job["timeout_ms"] / 1000
client = Client(job["nodes"], tenant=job["tenant"], timeout=timeout, attempt_timeout=timeout / 3)
start = threading.Barrier(len(job["calls"]))


def run(call):
    if call["call"] == "get":
        return client.request("GET", call["target"])
    if call["call"] == "stock":
        return {name: asdict(row) for name, row in client.stock(call["target"]).items()}
    if call["call"] == "holds_of":
        return [asdict(hold) for hold in client.holds_of(call["target"], **call["options"])]
    given = [Stock(**call["target"]), call["units"]] if "units" in call else [call["target"]]
    method = getattr(client, call["call"].replace("return", "return_units"))
    start.wait()
    result = method(*given, **call["options"])
    return asdict(result) | {"outcome": type(result).__name__.lower()}


with ThreadPoolExecutor(len(job["calls"])) as pool:
    print(json.dumps(list(pool.map(run, job["calls"]))))
