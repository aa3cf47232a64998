"""Prices a change before any money or stock moves, or refuses it.

Added units cost today's price, and returned units count at the price of their line.
"""

from collections.abc import Sequence

from holdfast import Hold, Json

from . import accounts, baskets
from .prices import Prices
from .shop import NeedsStaff, Shop


def cents_for(
    shop: Shop, purchase: str, returns: Sequence[Json], added: Sequence[Json], quoted: Prices
) -> int:
    """Returns the most that a change can add to the order's worth. A review refunds any excess.

    Raises `NeedsStaff` for a change that the shop does not make.
    """
    account = accounts.read(shop, purchase)
    if not returns and not added:
        raise NeedsStaff("there is nothing to return, and only the staff takes back a parcel")
    cents = 0
    for line in added:
        _check_open(shop, baskets.items_of(line))
        cents += max(quoted[item] for item in baskets.items_of(line)) * baskets.units_of(line)
    for returned in returns:
        # Holdfast refuses a return that fits no line, or several.
        fitting = [line for line in account.order.lines or [] if _fits(returned, line)]
        if not returned.get("after_shipment"):
            for each in fitting:
                _check_parts(account.order, each)
        unit_cents = min((account.unit_cents[line.id] for line in fitting), default=0)
        cents -= unit_cents * baskets.units_of(returned)
    surcharge = max(account.worth_cents(after_adding_cents=cents) - account.worth_cents(), 0)
    if surcharge and account.surplus_cents < 0:
        # The debt would use the surcharge up, and the new lines would not ship.
        raise NeedsStaff("the order has a debt, so it takes no surcharge")
    return surcharge


def _fits(returned: Json, line: Hold) -> bool:
    is_named = line.id == returned.get("hold") or line.item == returned.get("item")
    return is_named and bool(line.billable)


def _check_open(shop: Shop, items: list[str]) -> None:
    """Refuses a paused item. Holdfast would give no verdict, and the order would wait unpacked."""
    for stock in shop.client.stock(items).values():
        if stock.state == "paused":
            raise NeedsStaff(f"the sale of `{stock.item}` is paused")


def _check_parts(order: Hold, line: Hold) -> None:
    """Refuses to take back a bundle without its shipped part, for which the shop has no price.

    An order does not say which bundle a part belongs to, so any part that was bought together
    with the line counts.
    """
    parts = (part for part in order.lines or [] if part.included and part.change == line.change)
    shipped = [part.item for part in parts if part.ships and part.shipped > part.came_back]
    if shipped:
        raise NeedsStaff(f"`{shipped[0]}` has shipped, so only the staff can return `{line.item}`")
