"""The shop's copy of each order's lines.

The deletion of an item erases its lines from all orders. Their buyers have still paid for them,
so a refund needs the figures that Holdfast showed last.
"""

from dataclasses import dataclass

from holdfast import Hold

from . import prices
from .shop import Shop


@dataclass(frozen=True)
class Line:
    id: str
    item: str
    # The number of the change that has added the line.
    change: int | None
    sold: int
    # The units that the buyer pays for now. `None` if Holdfast cannot tell.
    billable: int | None
    ships: bool
    is_erased: bool = False


def remember(shop: Shop, purchase: str, order: Hold) -> None:
    """Updates the copy from any answer that has the order's lines."""
    if order.lines is None:
        return
    with shop.db.transaction():
        if not order.missing_lines:
            # A restore can give a line a new id, and its old row would then count too.
            shop.db.run("DELETE FROM lines WHERE order_id = ?", order.id)
        for line in order.lines:
            values = (line.id, line.item, line.change, line.sold, line.billable, line.ships)
            insert = "INSERT OR REPLACE INTO lines VALUES (?, ?, ?, ?, ?, ?, ?)"
            shop.db.run(insert, order.id, *values)
        # This adds the parts of bundles, which are billable if a buyer keeps one alone.
        prices.add_missing(shop, purchase, [line.item for line in order.lines])
        if order.state == "returned":
            _return_erased_lines(shop, order)


def recall(shop: Shop, order: Hold) -> list[Line]:
    """Returns the lines that an order shows, and the copies of its erased ones.

    A slow callback can write an older copy, so a line that the order shows is never read from it.
    """
    known = {}
    for line in order.lines or []:
        known[line.id] = Line(line.id, line.item, line.change, line.sold, line.billable, line.ships)
    if order.missing_lines:
        for row in shop.db.rows("SELECT * FROM lines WHERE order_id = ?", order.id):
            if row["id"] not in known:
                known[row["id"]] = Line(
                    id=row["id"],
                    item=row["item"],
                    change=row["change"],
                    sold=row["sold"],
                    billable=row["billable"],
                    ships=bool(row["ships"]),
                    is_erased=True,
                )
    return list(known.values())


def _return_erased_lines(shop: Shop, order: Hold) -> None:
    """Applies the return of a whole order to the lines that Holdfast can no longer return."""
    for line in recall(shop, order):
        if not line.is_erased or not line.billable:
            continue
        # A plain return leaves the shipped units with the buyer. The order lists the others as
        # `undeliverable`.
        if line.ships and not order.came_back:
            continue
        # Units that an exchange has passed on are no longer sold here, and stay billable.
        passed_on = max(line.billable - line.sold, 0)
        update = "UPDATE lines SET sold = 0, billable = ? WHERE order_id = ? AND id = ?"
        shop.db.run(update, passed_on, order.id, line.id)
