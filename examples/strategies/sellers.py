"""One interface to stock, load and audit an item in PostgreSQL or in Holdfast."""

import os
import re
import subprocess
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from servers import Failure, retry, run

HERE = Path(__file__).resolve().parent
BUCKETS = 64


@dataclass(frozen=True)
class Speed:
    """Definite answers per second, and their latency including retries."""

    rate: float
    p95_ms: float


@dataclass(frozen=True)
class Books:
    """An item's counted holds and remaining units."""

    holds: int
    available: int


def psql(env: dict[str, str], *arguments: str) -> str:
    return run("psql", "-XAt", "-vON_ERROR_STOP=1", *arguments, env=env)


class PostgresSeller:
    """Runs one script of sql/ with pgbench."""

    def __init__(self, name: str, env: dict[str, str]) -> None:
        self.name, self.env, self.rows = name, env, 1

    def stock(self, units: int) -> None:
        self.rows = {"bucket-rows": BUCKETS, "skip-locked": units}.get(self.name, 1)
        psql(self.env, f"-vstock={units}", f"-vrows={self.rows}", f"-f{HERE}/sql/schema.sql")

    def sell(self, connections: int, seconds: int) -> Speed:
        command = ["pgbench", "--no-vacuum", "--protocol=prepared", "--max-tries=0", "--log"]
        command += [f"-c{connections}", f"-T{seconds}", f"-Drows={self.rows}"]
        with TemporaryDirectory() as folder:
            report = run(*command, f"-f{HERE}/sql/{self.name}.sql", cwd=folder, env=self.env)
            [log] = Path(folder).iterdir()
            times = [line.split()[2] for line in log.read_text().splitlines()]
        # A buyer who is still retrying at the end is logged as "failed".
        micros = sorted(int(time) for time in times if time.isdigit())
        if not micros:
            return Speed(0, float("inf"))
        [rate] = re.findall(r"tps = ([\d.]+)", report)
        return Speed(float(rate), micros[len(micros) * 95 // 100] / 1000)

    def audit(self) -> Books:
        query = "SELECT (SELECT count(*) FROM holds), coalesce(sum(available), 0) FROM stock"
        return Books(*map(int, psql(self.env, "-c", query).split("|")))


class HoldfastSeller:
    """Sends single placements to the leader with wrk."""

    name = "holdfast"

    def __init__(self, call: Callable[..., Any]) -> None:
        self.call, self.item, self.units, self.granted = call, "", 0, 0

    def stock(self, units: int) -> None:
        self.item, self.units, self.granted = os.urandom(4).hex(), units, 0
        self.call("item", "create", self.item, "--total", str(units), "--accept=barcodes")

    def leader(self) -> str:
        for node in self.call("node", "list")["nodes"]:
            if 0 in node.get("leads", []):
                return str(node["http_addr"])
        raise Failure("Holdfast has no leader")

    def sell(self, connections: int, seconds: int) -> Speed:
        command = ["wrk", "-t1", f"-c{connections}", f"-d{seconds}", f"-s{HERE}/../load/sale.lua"]
        command.append(f"http://{retry(self.leader)}/v1/items/{self.item}/holds")
        env = {"PATH": os.environ["PATH"], "STOCK": str(self.units)}
        # The script's thresholds set its exit code; only its figures matter here.
        done = subprocess.run(command, env=env, stdout=subprocess.PIPE, text=True, check=False)
        seen = {name: float(value) for name, value in re.findall(r"(\w+)=([\d.]+)", done.stdout)}
        if not seen:
            raise Failure(f"wrk failed: {done.stdout}")
        self.granted += int(seen["granted"])
        return Speed((seen["granted"] + seen["sold_out"]) / seen["seconds"], seen["p95_ms"])

    def audit(self) -> Books:
        audit = self.call("audit", self.item)
        # wrk misses the last responses, but must never count more grants than the cluster.
        return Books(max(audit["held"], self.granted), audit["available"])


Seller = PostgresSeller | HoldfastSeller
