"""Today's prices, and the prices that each purchase and change keeps from its beginning."""

import json
from collections.abc import Iterable
from dataclasses import dataclass

from .baskets import BasketLine, items_of
from .shop import Shop

# The cents for one unit of each item.
Prices = dict[str, int]


class NoPrice(Exception):
    """An item has no price. Give it one with `set_price`."""


@dataclass(frozen=True)
class OrderPrices:
    """The prices of a purchase, and those of its changes by their numbers."""

    of_purchase: Prices
    of_changes: dict[int, Prices]

    def cents(self, item: str, change: int | None) -> int:
        """Returns the unit price of a line. `change` is the number of the change that added it."""
        known = self.of_purchase | self.of_changes.get(change or 0, {})
        if item not in known:
            raise NoPrice(f"the item {item!r} has no price")
        return known[item]


def set_price(shop: Shop, item: str, cents: int) -> None:
    shop.db.run("INSERT OR REPLACE INTO prices VALUES (?, ?)", item, cents)


def today(shop: Shop, items: Iterable[str]) -> Prices:
    """Returns today's prices of the items that have one."""
    query = "SELECT cents FROM prices WHERE item = ?"
    return {item: cents for item in items for cents in shop.db.column(query, item)}


def quote(shop: Shop, lines: Iterable[BasketLine]) -> Prices:
    """Returns today's price of each item that may serve these lines. Raises `NoPrice`."""
    items = {item for line in lines for item in items_of(line)}
    quoted = today(shop, items)
    if missing := items - quoted.keys():
        raise NoPrice(f"the items {sorted(missing)} have no price")
    return quoted


def of_order(shop: Shop, purchase: str) -> OrderPrices:
    [own] = shop.db.column("SELECT prices FROM purchases WHERE key = ?", purchase)
    query = "SELECT number, prices FROM changes WHERE purchase = ? AND number IS NOT NULL"
    of_changes = {number: json.loads(text) for number, text in shop.db.rows(query, purchase)}
    return OrderPrices(json.loads(own), of_changes)


def add_missing(shop: Shop, purchase: str, items: Iterable[str]) -> None:
    """Gives a purchase today's price for each of these items that it has none for."""
    with shop.db.transaction():
        known = today(shop, items) | of_order(shop, purchase).of_purchase
        shop.db.run("UPDATE purchases SET prices = ? WHERE key = ?", json.dumps(known), purchase)
