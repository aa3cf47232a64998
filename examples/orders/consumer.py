"""Keeps the PostgreSQL table `orders` in step with Holdfast's holds.

Rows and cursor change in one transaction, so the process may die at any moment, and several
copies may run. Reads HOLDFAST_URL, HOLDFAST_TOKEN, HOLDFAST_CA and libpq's PG* variables.
"""

import logging
import os
import sys
import time
from collections.abc import Iterable, Iterator
from pathlib import Path
from urllib.parse import urlencode

import psycopg
from holdfast import Client, HoldfastError, Json

WAIT_MS = 5_000
TRANSIENT = ("unavailable", "too-many-requests")
OPEN_STATES = ["waiting", "gathering", "held"]
# A row of a snapshot includes every event of its revision.
LAST_STEP = 2**63 - 1

UPSERT = """
    INSERT INTO orders VALUES (%(id)s, %(item)s, %(state)s, %(quantity)s, %(sold)s, %(buyer)s,
        %(reference)s, %(expires_at)s, %(revision)s, %(step)s)
    ON CONFLICT (hold) DO UPDATE SET
        state = excluded.state, sold = excluded.sold, reference = excluded.reference,
        expires_at = excluded.expires_at, revision = excluded.revision, step = excluded.step
"""
IF_NEWER = "WHERE (orders.revision, orders.step) < (excluded.revision, excluded.step)"

log = logging.getLogger("orders")


def create_tables(db: psycopg.Connection) -> None:
    with db.transaction():
        # Two concurrent `CREATE TABLE IF NOT EXISTS` can fail.
        db.execute("SELECT pg_advisory_xact_lock(hashtext('orders schema'))")
        db.execute(Path(__file__).with_name("schema.sql").read_bytes())


def stored_cursor(db: psycopg.Connection) -> str | None:
    [(cursor,)] = db.execute("SELECT cursor FROM feed WHERE name = 'orders'")
    return str(cursor) if cursor is not None else None


def consume_page(db: psycopg.Connection, client: Client) -> None:
    """Stores the next page of events, or a snapshot if those events are gone."""
    after = stored_cursor(db)
    if after is None:
        return take_snapshot(db, client, after, "no-cursor")
    query = urlencode({"after": after, "type": "hold", "limit": 500, "wait_ms": WAIT_MS})
    try:
        page = client.request("GET", f"/v1/events?{query}")
    except HoldfastError as error:
        if error.reason != "cursor-expired":
            raise
        return take_snapshot(db, client, after, error.problem["reason"])
    with db.transaction():
        move_cursor(db, after, page["next"])
        # An order has no units of its own. Its lines have events too, and carry its reference.
        holds = (event["data"] for event in page["events"] if not event["data"].get("order"))
        store(db, UPSERT + IF_NEWER, holds)


def take_snapshot(db: psycopg.Connection, client: Client, after: str | None, reason: str) -> None:
    # The cursor comes first, so that events cover every change made during the walk.
    start = client.request("GET", "/v1/events?after=now")["next"]
    with db.transaction():
        move_cursor(db, after, start)
        # A recovered cluster uses revisions again, so none of the stored ones may win. Within one
        # cluster only open holds are reset: they may have ended unseen and been forgotten.
        reset = "UPDATE orders SET revision = 0, step = 0 WHERE %s OR state = ANY(%s)"
        db.execute(reset, [reason != "too-old", OPEN_STATES])
        store(db, UPSERT, (hold | {"step": LAST_STEP} for hold in all_holds(client)))
        db.execute("UPDATE feed SET snapshots = snapshots + 1 WHERE name = 'orders'")
        [(unsettled,)] = db.execute("SELECT count(*) FROM unsettled")
        log.info("took a snapshot (%s); %d rows in the view `unsettled`", reason, unsettled)


def all_holds(client: Client) -> Iterator[Json]:
    """Walks every hold. A weaker consistency could miss a hold that the cursor has passed."""
    for item in client.walk("items", consistency="linearizable"):
        try:
            yield from client.walk("holds", item=item["item"], consistency="linearizable")
        except HoldfastError as error:
            if error.reason != "not-found":  # The item may be deleted during the walk.
                raise


def move_cursor(db: psycopg.Connection, old: str | None, new: str) -> None:
    """Abandons the transaction if another copy was faster. Its row lock prevents deadlocks."""
    update = "UPDATE feed SET cursor = %s WHERE name = 'orders' AND cursor IS NOT DISTINCT FROM %s"
    if db.execute(update, [new, old]).rowcount == 0:
        raise psycopg.Rollback


def store(db: psycopg.Connection, statement: str, holds: Iterable[Json]) -> None:
    absent: Json = {"buyer": None, "reference": None}
    db.cursor().executemany(statement, (absent | hold for hold in holds))


def main() -> None:
    logging.basicConfig(level=logging.INFO, format="%(name)s: %(message)s")
    client = Client(
        os.environ.get("HOLDFAST_URL", "http://127.0.0.1:7101"),
        token=os.environ.get("HOLDFAST_TOKEN"),
        ca_file=os.environ.get("HOLDFAST_CA"),
        timeout=30,
        attempt_timeout=2 * WAIT_MS / 1000,
    )
    while True:
        try:
            with psycopg.connect(autocommit=True) as db:
                create_tables(db)
                while True:
                    consume_page(db, client)
        except (psycopg.OperationalError, HoldfastError) as error:
            if isinstance(error, HoldfastError) and error.reason not in TRANSIENT:
                sys.exit(str(error))
            log.warning("retrying: %s", error)
            time.sleep(1)


if __name__ == "__main__":
    main()
