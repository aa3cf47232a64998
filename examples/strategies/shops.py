"""One interface to sell a shop's orders in PostgreSQL or in Holdfast, and to count the sales."""

import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from itertools import cycle, islice
from pathlib import Path
from typing import NamedTuple

from generator import (
    ITEMS,
    REGIONAL_ITEM,
    REGIONS,
    Connection,
    Form,
    HoldfastConnection,
    Order,
    PostgresConnection,
    arrivals,
    baskets,
    sell,
)
from sellers import HERE, psql
from servers import Cluster, Failure, retry, wait_until

STOCK = 10**9
# The most calls in one request.
BATCH = 1_000
STANDBYS = 2
# The data fits into memory, the log forces no checkpoint, and plans for empty tables use indexes.
TUNING = ["shared_buffers=1GB", "max_wal_size=8GB", "enable_seqscan=off"]
# Replication outlasts a suspension.
TUNING += ["wal_sender_timeout=0", "wal_receiver_timeout=0"]
# More than two of Holdfast's longest election timeouts.
SETTLE_SECONDS = 1


class Load(NamedTuple):
    """Connections, and orders per second. At rate 0, each connection orders without a pause."""

    connections: int
    rate: int = 0
    form: Form = "mixed"

    def __str__(self) -> str:
        rate = f"@{self.rate}" if self.rate else ""
        form = "" if self.form == "mixed" else f":{self.form}"
        return f"{self.connections}{rate}{form}"


class Shop(ABC):
    """Running servers that have the shop's items."""

    name: str

    @contextmanager
    def connect(self, count: int, form: Form = "mixed") -> Iterator[list[Connection]]:
        with ExitStack() as stack:
            connections = list(islice(self.new_connections(form), count))
            for connection in connections:
                stack.enter_context(connection.socket)
            yield connections

    @abstractmethod
    def new_connections(self, form: Form) -> Iterator[Connection]: ...

    @abstractmethod
    def pids(self) -> list[int]:
        """Returns the process of each server."""

    @abstractmethod
    def settle(self) -> None:
        """Waits until all servers work together again after a suspension."""

    @abstractmethod
    def units_sold(self) -> int: ...


class PostgresShop(Shop):
    """Sends all orders to the primary."""

    def __init__(self, env: dict[str, str]) -> None:
        self.name, self.env = "PostgreSQL", env
        rows = ITEMS + len(REGIONS)
        psql(env, f"-vitems={rows}", f"-vstock={STOCK}", f"-f{HERE}/sql/shop-schema.sql")

    def new_connections(self, form: Form) -> Iterator[Connection]:
        while True:
            yield PostgresConnection(self.env)

    def pids(self) -> list[int]:
        folder = Path(psql(self.env, "-c", "SHOW data_directory")).parent
        return [int(file.read_text().split()[0]) for file in folder.glob("*/postmaster.pid")]

    def settle(self) -> None:
        time.sleep(SETTLE_SECONDS)
        query = "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'"
        query += " AND flush_lsn = sent_lsn"
        wait_until("the standbys follow", lambda: int(psql(self.env, "-c", query)) == STANDBYS)

    def units_sold(self) -> int:
        query = "SELECT sum(cardinality(items)) FROM orders WHERE state = 'sold'"
        return int(psql(self.env, "-c", query))


class HoldfastShop(Shop):
    """Divides the connections among all nodes, beginning with the leader of shard 0."""

    def __init__(self, name: str, cluster: Cluster) -> None:
        self.name, self.cluster = name, cluster
        stock = Path(cluster.folder, "stock.csv")
        stock.write_text("item,total\n" + "".join(f"i{n},{STOCK}\n" for n in range(ITEMS)))
        cluster.call("item", "import", stock.name)

    def new_connections(self, form: Form) -> Iterator[Connection]:
        if form == "regions":
            retry(self.create_regional_item)
        for node in cycle(self.cluster.members()):
            yield HoldfastConnection(node["http_addr"], form)

    def create_regional_item(self) -> None:
        """Each region has a tenth of its quota as its floor. A repeat changes nothing."""
        regions = [f"--region={name}={STOCK}:{STOCK // 10}" for name in REGIONS]
        total = f"--total={STOCK * len(REGIONS)}"
        self.cluster.call("item", "create", REGIONAL_ITEM, total, *regions, "--local-regions")

    def pids(self) -> list[int]:
        return [node.pid for node in self.cluster.nodes]

    def settle(self) -> None:
        def is_steady() -> bool:
            before = retry(self.cluster.leaders)
            time.sleep(SETTLE_SECONDS)
            return retry(self.cluster.leaders) == before

        wait_until("the shards keep their leaders", is_steady)

    def units_sold(self) -> int:
        return sum(item["sold"] for item in self.cluster.call("audit")["items"])

    def require_sold(self, units: int) -> None:
        if (sold := retry(self.units_sold)) != units:
            raise Failure(f"the cluster has sold {sold} units, but acknowledged {units}")


def import_catalogue(cluster: Cluster, items: int, room: int = 0) -> None:
    """Adds the items `sku-N`, and leaves `room` for further ones."""
    limit = max(65_536, items + room + 2 * ITEMS)
    cluster.call("cluster", "limits", "--items-per-shard", str(limit))
    stock = Path(cluster.folder, "catalogue.csv")
    stock.write_text("item,total\n" + "".join(f"sku-{n},{STOCK}\n" for n in range(items)))
    cluster.call("item", "import", stock.name)


class TimedWork(NamedTuple):
    """The length of some work, and the orders that were sold beside it."""

    seconds: float
    p50_ms: float
    p99_ms: float
    max_ms: float
    orders: int
    units: int


def sell_beside(shop: Shop, load: Load, work: Callable[[], object], run_seconds: int) -> TimedWork:
    """Sells orders in runs of `run_seconds`, until `work` ends."""

    def timed() -> float:
        began = time.monotonic()
        work()
        return time.monotonic() - began

    orders: list[Order] = []
    with ThreadPoolExecutor(1) as pool:
        seconds = pool.submit(timed)
        while not (orders and seconds.done()):
            seed = len(orders)
            with shop.connect(load.connections) as connections:
                times = arrivals(load.rate, run_seconds, seed)
                orders += sell(connections, times, baskets("mixed", seed))
    ms = sorted((order.end - order.start) * 1000 for order in orders)
    figures = ms[len(ms) // 2], ms[len(ms) * 99 // 100], ms[-1]
    return TimedWork(seconds.result(), *figures, len(orders), sum(it.units for it in orders))
