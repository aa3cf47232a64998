"""The provider's callback, and the jobs that finish whatever a crash or a lost callback has left.

Run one job at a time: `settle` each minute, and `pack` when the packers want work.
"""

import logging
from collections.abc import Callable, Iterable
from typing import TypeGuard, TypeVar

from holdfast import Hold, NotSold, Pending, Sold, Unknown

from . import changes, packing, refunds, returns, selling
from .shop import Postponed, Shop

T = TypeVar("T", str, Hold)
log = logging.getLogger("webshop")


def on_payment(shop: Shop, key: str) -> Sold | NotSold | changes.Result:
    """Handles the provider's callback. It trusts only the key, and asks the provider itself."""
    if changes.exists(shop, key):
        return changes.make(shop, key)
    return selling.check_out(shop, key)


def settle(shop: Shop) -> None:
    """Repeats every stored request that has no result, and pays the refunds."""
    _for_each(shop, selling.open_keys, selling.check_out)
    _for_each(shop, changes.open_keys, changes.make)
    _for_each(shop, returns.open_keys, returns.make)
    try:
        refunds.watch_payments(shop)
    except Exception:
        log.exception("the provider's payments cannot be listed; the next run tries again")
    _for_each(shop, refunds.keys_to_review, refunds.review)


def pack(shop: Shop) -> None:
    """Ships the orders that the shelf covers, oldest first, and makes their parcels."""
    _for_each(shop, lambda shop: shop.client.orders_to_ship(), packing.ship)
    _for_each(shop, packing.stored_order_ids, packing.pack)


def _for_each(
    shop: Shop, find: Callable[[Shop], Iterable[T]], work: Callable[[Shop, T], object]
) -> None:
    """Works through a list. A failure is logged, and stops no other entry and no other list."""
    try:
        entries = list(find(shop))
    except Exception:
        log.exception("a list cannot be read; the next run tries again")
        return
    for entry in entries:
        name = entry.id if isinstance(entry, Hold) else entry
        try:
            result = work(shop, entry)
            if _is_delayed(result):
                log.warning("%s waits for the next run: %s", name, result.detail)
        except Postponed as reason:
            log.warning("%s waits for the next run: %s", name, reason)
        except Exception:
            log.exception("%s has failed; the next run tries again", name)


def _is_delayed(result: object) -> TypeGuard[Pending | Unknown]:
    """Returns whether a request waits for Holdfast, and not for a buyer or a waiting list."""
    if isinstance(result, Pending):
        return result.reason not in ("payment", "waiting")
    return isinstance(result, Unknown)
