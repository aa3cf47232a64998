"""Kills the consumer under load, lets its cursor expire, and compares its table with Holdfast."""

import argparse
import random
import threading
import time
import uuid
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from datetime import datetime
from functools import partial
from pathlib import Path
from tempfile import gettempdir

import psycopg
from consumer import all_holds, create_tables, stored_cursor
from holdfast import Client, Held, HoldfastError
from servers import (
    Cluster,
    Failure,
    cluster,
    find_postgres,
    postgres,
    python,
    run_main,
    wait_until,
)

ITEMS = ["lamp", "chair", "desk"]
BUYERS = 4
FEW_EVENTS = f"events.bytes_max={1 << 20}"
CONSUMER = Path(__file__).with_name("consumer.py")
COLUMNS = ["item", "state", "quantity", "sold", "buyer", "reference", "expires_at"]


def buy(client: Client) -> None:
    """Takes one hold or order through a random life."""
    key, item = uuid.uuid4().hex, random.choice(ITEMS)
    if random.random() < 0.2:
        lines = [{"item": each} for each in random.sample(ITEMS, 2)]
        placed = client.place_order(lines, key=key, buyer=key[:4], reference=key, ttl_ms=1_000)
    else:
        placed = client.place(item, random.randint(1, 3), key=key, buyer=key[:4], ttl_ms=1_000)
    if not isinstance(placed, Held):
        return
    hold = placed.hold.id
    if random.random() < 0.3:
        client.extend(hold, key="extend", ttl_ms=2_000)
    if random.random() < 0.6:
        client.confirm(hold, key="confirm", reference=f"order-{key[:8]}")
        if random.random() < 0.2:
            client.return_units(hold, key="return", quantity=None if placed.hold.order else 1)
    elif random.random() < 0.5:
        client.release(hold, key="release")


@contextmanager
def load(client: Client) -> Iterator[None]:
    stop = threading.Event()

    def keep_buying() -> None:
        while not stop.wait(0.02):
            buy(client)

    with ThreadPoolExecutor(BUYERS) as pool:
        buyers = [pool.submit(keep_buying) for _ in range(BUYERS)]
        try:
            yield
        finally:
            stop.set()
    for buyer in buyers:
        buyer.result()


def is_expired(client: Client, cursor: str | None) -> bool:
    try:
        client.request("GET", f"/v1/events?after={cursor}&limit=1")
    except HoldfastError as error:
        return error.reason == "cursor-expired"
    return False


def outrun(client: Client, cursor: str | None) -> bool:
    """Writes large events. Returns whether the nodes have dropped those after the cursor."""
    place = {"op": "place", "quantity": 1, "ttl_ms": 1, "buyer": "b" * 128, "reference": "r" * 128}
    batch = [place | {"item": item, "key": uuid.uuid4().hex} for item in ITEMS * 100]
    client.request("POST", "/v1/holds:batch", {"operations": batch}, key="retry")
    return is_expired(client, cursor)


def await_progress(db: psycopg.Connection) -> None:
    before = stored_cursor(db)
    wait_until("the consumer makes progress", lambda: stored_cursor(db) != before)


def is_caught_up(db: psycopg.Connection, client: Client) -> bool:
    """Returns whether all holds have ended and the consumer has read their events."""
    if any(client.request("GET", f"/v1/items/{item}/audit")["held"] for item in ITEMS):
        return False
    rest = f"/v1/events?after={stored_cursor(db)}&type=hold&limit=1&wait_ms=1000"
    return not client.request("GET", rest)["events"]


def compare(db: psycopg.Connection, client: Client) -> list[str]:
    """Prints the three books, and returns their differences."""
    holds = {hold["id"]: hold for hold in all_holds(client)}
    for hold in holds.values():
        hold["expires_at"] = datetime.fromisoformat(hold["expires_at"].replace("Z", "+00:00"))
    ledger = {key: [hold.get(column) for column in COLUMNS] for key, hold in holds.items()}
    table = {key: row for key, *row in db.execute(f"SELECT hold, {','.join(COLUMNS)} FROM orders")}
    # A list gives a line its order's deadline, and an event the latest one that it could get.
    for key in table.keys() & {key for key, hold in holds.items() if "cart" in hold}:
        del ledger[key][COLUMNS.index("expires_at")], table[key][COLUMNS.index("expires_at")]
    wrong = [key for key in ledger | table if ledger.get(key) != table.get(key)]
    found = [f"{key}: table {table.get(key)}, Holdfast {ledger.get(key)}" for key in wrong[:10]]
    print(f"\n{'units sold':10}{'table':>9}{'holds':>9}{'audit':>9}")
    for item in ITEMS:
        [(rows,)] = db.execute("SELECT coalesce(sum(sold), 0) FROM orders WHERE item = %s", [item])
        listed = sum(hold["sold"] for hold in holds.values() if hold["item"] == item)
        audit = client.request("GET", f"/v1/items/{item}/audit")
        print(f"{item:10}{rows:9}{listed:9}{audit['sold']:9}")
        if not (audit["conserved"] and rows == listed == audit["sold"]):
            found.append(f"{item}: the units sold differ")
    print(f"\n{len(table)} rows, {len(ledger)} holds, {len(wrong)} different")
    return found


def run_drill(db: psycopg.Connection, env: dict[str, str], nodes: Cluster, kills: int) -> list[str]:
    client = Client(nodes.urls, timeout=60, attempt_timeout=10)
    for item in ITEMS:
        client.request("PUT", f"/v1/items/{item}", {"total": 10**9}, key="create")
    start = partial(python, CONSUMER, HOLDFAST_URL=nodes.urls, **env)
    with ExitStack() as running:
        with load(client):
            # The snapshot comes before the kills, because it would repair any damage they do.
            with start():
                wait_until("an order is stored", lambda: any(db.execute("SELECT 1 FROM orders")))
            print("the consumer is down until its cursor expires", flush=True)
            wait_until("the cursor expires", lambda: outrun(client, stored_cursor(db)))
            consumer = running.enter_context(start())
            print(f"killing the consumer {kills} times", flush=True)
            for n in range(kills):
                await_progress(db)
                time.sleep(random.uniform(0, 0.2))
                if n % 15 == 1:
                    nodes.restart_next()
                consumer.restart()
            print("two copies of the consumer run at once", flush=True)
            running.enter_context(start())
            for _ in range(50):
                await_progress(db)
        wait_until("the consumer catches up", lambda: is_caught_up(db, client))
    [(snapshots,)] = db.execute("SELECT snapshots FROM feed")
    print(f"kill -9: {consumer.kills} of the consumer, {nodes.kills} of a node")
    print(f"snapshots: {snapshots}")
    return compare(db, client)


@contextmanager
def database() -> Iterator[tuple[psycopg.Connection, dict[str, str]]]:
    """Runs a private PostgreSQL. Yields a connection, and the environment for a consumer."""
    find_postgres()
    with (
        postgres(Path(gettempdir()), connections=4, standbys=0) as env,
        psycopg.connect(
            "postgresql://{PGUSER}:{PGPASSWORD}@{PGHOST}:{PGPORT}/postgres".format(**env),
            autocommit=True,
        ) as db,
    ):
        create_tables(db)
        yield db, env


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--holdfast", default="holdfast", help="the binary (from PATH)")
    parser.add_argument("--kills", type=int, default=100, help="0 to 10000 (100)")
    options = parser.parse_args()
    if not 0 <= options.kills <= 10_000:
        parser.error("--kills must be from 0 to 10000")
    with (
        database() as (db, env),
        cluster(Path(gettempdir()), options.holdfast, FEW_EVENTS) as nodes,
    ):
        differences = run_drill(db, env, nodes, options.kills)
    if differences:
        raise Failure("\n".join(["THE BOOKS DIFFER", *differences]))
    print("The books agree.")


if __name__ == "__main__":
    run_main(main)
