"""Today's prices, and the quotes that keep them for one purchase.

A purchase keeps the first price that it has got for an item, also in its changes and refunds.
Quotes belong to the purchase's key, so no other attempt or buyer ever gets them. A change that ends
unsold leaves no quote behind.
"""

from collections.abc import Iterable
from dataclasses import dataclass

from holdfast import Hold

from .baskets import BasketLine, items_of
from .shop import Shop


class NoPrice(Exception):
    """An item has no price. Give it one with `set_price`."""


@dataclass(frozen=True)
class Quote:
    """The prices of one purchase."""

    cents_by_item: dict[str, int]

    def cents(self, item: str) -> int:
        if item not in self.cents_by_item:
            raise NoPrice(f"the item {item!r} has no price")
        return self.cents_by_item[item]

    def order_cents(self, order: Hold) -> int:
        """Returns the price of a new order or single hold. A bundle's price covers its parts."""
        lines = order.lines if order.order else [order]
        if lines is None:
            raise ValueError(f"the order {order.id} was read without its lines")
        cents = sum(self.cents(line.item) * line.quantity for line in lines if not line.included)
        # A discount that exceeds the price is not paid out.
        return max(cents, 0)


def set_price(shop: Shop, item: str, cents: int) -> None:
    shop.db.run("INSERT OR REPLACE INTO prices VALUES (?, ?)", item, cents)


def quote(shop: Shop, purchase: str, items: Iterable[str] = ()) -> Quote:
    """Returns a purchase's prices, after it has got today's price for each new one of `items`."""
    for item in items:
        shop.db.run(
            "INSERT OR IGNORE INTO quotes SELECT ?, item, cents FROM prices WHERE item = ?",
            purchase,
            item,
        )
    rows = shop.db.rows("SELECT item, cents FROM quotes WHERE purchase = ?", purchase)
    return Quote({row["item"]: row["cents"] for row in rows})


def copy_quotes(shop: Shop, source: str, target: str, items: Iterable[str]) -> None:
    """Gives the purchase `target` the prices that `source` has for these items."""
    for item in items:
        shop.db.run(
            "INSERT OR IGNORE INTO quotes"
            " SELECT ?, item, cents FROM quotes WHERE purchase = ? AND item = ?",
            target,
            source,
            item,
        )


def drop_quotes(shop: Shop, purchase: str, items: Iterable[str]) -> None:
    for item in items:
        shop.db.run("DELETE FROM quotes WHERE purchase = ? AND item = ?", purchase, item)


def quote_unit(shop: Shop, purchase: str, line: BasketLine) -> int:
    """Quotes each item that may serve a requested line, and returns the highest price.

    Raises `NoPrice`.
    """
    items = items_of(line)
    prices = quote(shop, purchase, items)
    return max(prices.cents(item) for item in items)
