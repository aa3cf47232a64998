"""Takes back a whole order, as one change. The next run of the jobs refunds the money."""

from holdfast import Hold, Json

from . import changes, prices, purchases
from .shop import Shop


def take_back(shop: Shop, key: str, purchase: str, after_shipment: bool = False) -> changes.Result:
    """Takes back all units that have not shipped, and with `after_shipment` the parcels too.

    A discount stays in the order for as long as the buyer pays for anything else.
    """
    order = purchases.read_order(shop, purchase)
    unit_cents = prices.of_lines(shop, purchase, order)
    # A bundle's parts come back with the bundle.
    lines = [line for line in order.lines or [] if not line.included]
    goods = [line for line in lines if unit_cents.get(line.id, 0) >= 0]
    returns = _returns_of(goods, after_shipment)
    if sum(each["quantity"] for each in returns) == sum(line.billable or 0 for line in goods):
        returns = _returns_of(lines, after_shipment)
    with shop.db.transaction():
        if shop.claim_key(key, {"purchase": purchase, "after_shipment": after_shipment}):
            changes.insert(shop, key, purchase, returns, added=[])
    return changes.make(shop, key)


def _returns_of(lines: list[Hold], after_shipment: bool) -> list[Json]:
    returns: list[Json] = []
    for line in lines:
        if line.to_ship:
            returns.append({"hold": line.id, "quantity": line.to_ship})
        # The other units are in a parcel, or never ship. For a ticket, `after_shipment` means
        # that its shipped parts have come back.
        others = line.sold - (line.to_ship or 0)
        if others and (after_shipment or not line.ships):
            returns.append({"hold": line.id, "quantity": others, "after_shipment": after_shipment})
    return returns
