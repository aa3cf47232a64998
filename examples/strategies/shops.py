"""One interface to sell a shop's orders in PostgreSQL or in Holdfast, and to count the sales."""

import math
import os
import re
import secrets
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from sellers import HERE, psql
from servers import Cluster, run, wait_until

ITEMS = 1_000
STOCK = 10**9
STANDBYS = 2
# The data fits into memory, the log forces no checkpoint, and plans for empty tables use indexes.
TUNING = ["shared_buffers=1GB", "max_wal_size=8GB", "enable_seqscan=off"]
# Each script with its weight, and the units that it sells.
SCRIPTS = {"shop-single.sql@2": 1, "shop-cart.sql@1": 3}
# A thread of pgbench polls all its connections for each response, which is costly with many.
CONNECTIONS_PER_THREAD = 32
# The time in which the last orders of a run must be sold.
DRAIN_SECONDS_MAX = 60


class Load(NamedTuple):
    """Connections, and orders per second. At rate 0, each connection orders without a pause."""

    connections: int
    rate: int = 0

    def __str__(self) -> str:
        return f"{self.connections}@{self.rate}" if self.rate else str(self.connections)


class Order(NamedTuple):
    """An acknowledged order, with Unix times in seconds. A paced order starts when it is due."""

    start: float
    end: float
    units: int


class PostgresShop:
    """Sends orders to the primary with pgbench."""

    name = "PostgreSQL"

    def __init__(self, env: dict[str, str]) -> None:
        self.env = env
        query = "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'"
        wait_until("the standbys follow", lambda: int(psql(env, "-c", query)) == STANDBYS)
        psql(env, f"-vitems={ITEMS}", f"-vstock={STOCK}", f"-f{HERE}/sql/shop-schema.sql")

    def sell(self, load: Load, seconds: int) -> list[Order]:
        command = ["pgbench", "--no-vacuum", "--protocol=prepared", f"-c{load.connections}"]
        command.append(f"-j{math.ceil(load.connections / CONNECTIONS_PER_THREAD)}")
        # pgbench's time limit includes connecting, which takes seconds with many connections.
        probe = run(*command, "-t1", "-f-", input="SELECT 1", env=self.env)
        [connect_ms] = re.findall(r"connection time = ([\d.]+)", probe)
        command += [f"-T{seconds + round(float(connect_ms) / 1000)}", f"-Ditems={ITEMS}", "--log"]
        command += [f"-f{HERE}/sql/{script}" for script in SCRIPTS]
        command += [f"--rate={load.rate}"] if load.rate else []
        with TemporaryDirectory() as folder:
            run(*command, cwd=folder, env=self.env)
            log = "".join(file.read_text() for file in Path(folder).iterdir())
        orders, units = [], list(SCRIPTS.values())
        for line in log.splitlines():
            latency_us, script, end_seconds, end_us = map(int, line.split()[2:6])
            end = end_seconds + end_us / 1e6
            orders.append(Order(end - latency_us / 1e6, end, units[script]))
        return orders

    def units_sold(self) -> int:
        query = "SELECT sum(cardinality(items)) FROM orders WHERE state = 'sold'"
        return int(psql(self.env, "-c", query))


class HoldfastShop:
    """Divides the connections among all nodes, with one wrk for each."""

    def __init__(self, name: str, cluster: Cluster) -> None:
        self.name, self.cluster = name, cluster
        stock = Path(cluster.folder, "stock.csv")
        stock.write_text("item,total\n" + "".join(f"i{n},{STOCK}\n" for n in range(ITEMS)))
        cluster.call("item", "import", stock.name)

    def sell(self, load: Load, seconds: int, form: str = "mixed") -> list[Order]:
        nodes = self.cluster.members()

        def sell_at(n: int) -> str:
            connections = len(range(n, load.connections, len(nodes)))
            env = {
                "PATH": os.environ["PATH"],
                "FORM": form,
                "ITEMS": str(ITEMS),
                "DURATION": str(seconds),
                "RATE": str(load.rate * connections / load.connections),
                "SEED": str(secrets.randbits(48)),
            }
            command = ["wrk", "-t1", f"-c{connections}", f"-d{seconds + DRAIN_SECONDS_MAX}"]
            return run(*command, f"-s{HERE}/orders.lua", f"http://{nodes[n]['http_addr']}", env=env)

        with ThreadPoolExecutor() as pool:
            log = "\n".join(pool.map(sell_at, range(min(len(nodes), load.connections))))
        rows = re.findall(r"(?m)^order (\S+) (\S+) (\d+)$", log)
        return [Order(float(start), float(end), int(units)) for start, end, units in rows]

    def units_sold(self) -> int:
        return sum(item["sold"] for item in self.cluster.call("audit")["items"])


Shop = PostgresShop | HoldfastShop
