"""Takes back a whole order, or all its unshipped goods. `changes` takes back single units.

These calls move only the units. The next run of the jobs refunds the money.
"""

from holdfast import Done, Refused, Unknown

from . import changes, lines, purchases
from .shop import Shop


def cancel(shop: Shop, key: str, purchase: str) -> changes.Result | None:
    """Cancels the goods that have not shipped. Returns `None` if there are none.

    Unlike `take_back`, it leaves tickets in the order.
    """
    order = purchases.read_order(shop, purchase)
    unshipped = [
        {"hold": line.id, "quantity": line.to_ship}
        for line in order.lines or []
        # A bundle's parts come back with the bundle.
        if line.to_ship and not line.included
    ]
    with shop.db.transaction():
        if shop.claim_key(key, {"cancel": purchase}) and unshipped:
            changes.insert(shop, key, purchase, order, returns=unshipped, added=[])
    if changes.exists(shop, key):
        return changes.make(shop, key)
    # The order may still have lost units by the deletion of their item.
    purchases.request_review(shop, purchase)
    return None


def take_back(
    shop: Shop, key: str, purchase: str, after_shipment: bool = False
) -> Done | Refused | Unknown:
    """Stores and makes the return of a whole order. `after_shipment` includes its parcels.

    It is refused if a ticket would come back while the buyer keeps other units. `cancel` or a
    change then names the lines.
    """
    purchases.order_id(shop, purchase)  # Raises unless there is an order to return.
    with shop.db.transaction():
        if shop.claim_key(key, {"purchase": purchase, "after_shipment": after_shipment}):
            insert = "INSERT INTO returns (key, purchase, after_shipment) VALUES (?, ?, ?)"
            shop.db.run(insert, key, purchase, after_shipment)
    return make(shop, key)


def make(shop: Shop, key: str) -> Done | Refused | Unknown:
    """Sends a stored return. It is safe to repeat."""
    [stored] = shop.db.rows("SELECT * FROM returns WHERE key = ?", key)
    purchase = stored["purchase"]
    result = shop.client.return_units(
        purchases.order_id(shop, purchase),
        key=key,
        after_shipment=bool(stored["after_shipment"]),
        # An earlier process may have sent it. The client then reports only a final refusal.
        again=True,
    )
    if isinstance(result, Unknown):
        return result
    with shop.db.transaction():
        shop.db.run("UPDATE returns SET is_answered = TRUE WHERE key = ?", key)
        if isinstance(result, Done):
            lines.remember(shop, purchase, result.hold)
        # A refusal can mean that everything has come back before.
        purchases.request_review(shop, purchase)
    return result


def open_keys(shop: Shop) -> list[str]:
    return shop.db.column("SELECT key FROM returns WHERE NOT is_answered ORDER BY rowid")
