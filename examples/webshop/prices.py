"""Today's prices, and the prices that each purchase and change keeps from its beginning."""

from collections.abc import Iterable

from holdfast import Hold

from .baskets import BasketLine, items_of
from .shop import Shop

# The cents for one unit of each item.
Prices = dict[str, int]


class NoPrice(Exception):
    """An item has no price. Give it one with `set_price`."""


def set_price(shop: Shop, item: str, cents: int) -> None:
    shop.db.run("INSERT OR REPLACE INTO prices VALUES (?, ?)", item, cents)


def quote(shop: Shop, lines: Iterable[BasketLine]) -> Prices:
    """Returns today's price of each item that may serve these lines. Raises `NoPrice`."""
    items = {item for line in lines for item in items_of(line)}
    query = "SELECT cents FROM prices WHERE item = ?"
    quoted = {item: cents for item in items for cents in shop.db.column(query, item)}
    if missing := items - quoted.keys():
        raise NoPrice(f"the items {sorted(missing)} have no price")
    return quoted


def of_lines(shop: Shop, purchase: str, order: Hold) -> dict[str, int]:
    """Returns the unit price of each line that the shop has sold, by the line's id.

    A line has the price of the purchase or change that added it. A bundle's part has none.
    """
    query = "SELECT number, prices FROM changes WHERE purchase = ? AND number IS NOT NULL"
    by_change = {row["number"]: row["prices"] for row in shop.db.rows(query, purchase)}
    # The lines of the purchase itself have no number.
    [by_change[None]] = shop.db.column("SELECT prices FROM purchases WHERE key = ?", purchase)
    return {
        line.id: by_change[line.change][line.item]
        for line in order.lines or []
        if not line.included and line.item in by_change.get(line.change, {})
    }
