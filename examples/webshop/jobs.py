"""The provider's callback, and the jobs that finish whatever a crash or a lost callback has left.

Run one job at a time: `settle` each minute, and `pack` when the packers want work.
"""

import logging
from collections.abc import Callable, Iterable
from typing import TypeVar

from holdfast import Hold, NotSold, Pending, Sold, Unknown

from . import changes, packing, refunds, selling
from .shop import NeedsStaff, Postponed, Shop

T = TypeVar("T", str, Hold)
log = logging.getLogger("webshop")


def on_payment(shop: Shop, key: str) -> Sold | NotSold | changes.Result:
    """Handles the provider's callback. It trusts only the key, and asks the provider itself."""
    if changes.exists(shop, key):
        return changes.make(shop, key)
    return selling.check_out(shop, key)


def settle(shop: Shop) -> None:
    """Repeats every stored request that has no result, and pays the refunds."""
    left = _for_each(shop, selling.open_keys, selling.check_out)
    left |= _for_each(shop, changes.open_keys, changes.make)
    try:
        refunds.watch_payments(shop)
    except Exception as error:
        log.exception("the provider's payments cannot be listed; the next run tries again")
        left["the provider"] = repr(error)
    left |= _for_each(shop, refunds.keys_to_review, refunds.review)
    _report(shop, "settle", left)


def pack(shop: Shop) -> None:
    """Ships the orders that the shelf covers, oldest first, and makes their parcels."""
    left = _for_each(shop, lambda shop: shop.client.orders_to_ship(), packing.ship)
    left |= _for_each(shop, packing.stored_order_ids, packing.pack)
    _report(shop, "pack", left)


def _for_each(
    shop: Shop, find: Callable[[Shop], Iterable[T]], work: Callable[[Shop, T], object]
) -> dict[str, str]:
    """Works through a list, and returns why each unfinished entry is left.

    A failure stops no other entry and no other list.
    """
    try:
        entries = list(find(shop))
    except Exception as error:
        log.exception("a list cannot be read; the next run tries again")
        return {"the job": repr(error)}
    left = {}
    for entry in entries:
        name = entry.id if isinstance(entry, Hold) else entry
        try:
            result = work(shop, entry)
            if isinstance(result, Pending | Unknown) and not _awaits_buyer(result):
                left[name] = result.detail
        except NeedsStaff:
            continue  # `accounts.read` has left a note.
        except Postponed as reason:
            left[name] = str(reason)
        except Exception as error:
            log.exception("%s has failed; the next run tries again", name)
            left[name] = repr(error)
    return left


def _awaits_buyer(result: Pending | Unknown) -> bool:
    return isinstance(result, Pending) and result.reason in ("payment", "waiting")


def _report(shop: Shop, job: str, left: dict[str, str]) -> None:
    """Replaces the job's notes, so that no entry fails in the log alone."""
    with shop.db.transaction():
        shop.db.run("DELETE FROM notes WHERE kind = ?", job)
        for name, reason in left.items():
            shop.tell_staff(name, f"The next run tries again: {reason}", kind=job)
