"""Finds the steps of examples/webshop, between which a test can kill it.

A step is a commit, a write at the provider or a request that can change Holdfast.
"""

from collections.abc import Callable
from typing import Any

from webshop.database import Database
from webshop.provider import StandInProvider
from webshop.shop import Shop


def watch_steps(shop: Shop, provider: StandInProvider, before_step: Callable[[], None]) -> None:
    """Calls `before_step` before each step of the shop."""

    def watch(db: Database) -> None:
        rows = db.rows

        def watched_rows(query: str, *values: object) -> Any:
            is_read = query.startswith(("SELECT", "BEGIN"))
            if query == "COMMIT" or not (is_read or db._connection.in_transaction):
                before_step()
            return rows(query, *values)

        # A commit outlasts its process without a sync, and no test cuts the power.
        db.run("PRAGMA synchronous = OFF")
        vars(db)["rows"] = watched_rows

    watch(shop.db)
    watch(provider.db)
    transmit = shop.client._sockets._transmit

    def watched_transmit(node: int, call: Any, *rest: Any) -> Any:
        if call.method != "GET":
            before_step()
        return transmit(node, call, *rest)

    vars(shop.client._sockets)["_transmit"] = watched_transmit
