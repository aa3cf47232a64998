"""Makes an order of a sale from a waiting list.

Only a single hold can wait. Its sale is on no list of orders to ship, and has no `billable` units.
So the shop exchanges the sold hold for an order of the same units. An exchange is one step, in
which no other buyer can get them.
"""

from holdfast import Held, Hold, Json, Pending, Refused, Sold

from .purchases import StoredPurchase
from .shop import Shop

# No later attempt can succeed: the item is spread, or the staff has shipped the hold.
LASTING_REFUSALS = ("validation", "hold-shipped")


def known_order(shop: Shop, purchase: StoredPurchase) -> Hold | None:
    """Returns the order that a single hold has become, if Holdfast still has it.

    The hold's key ends with its item. After a deletion, a repeated checkout could buy again.
    """
    if "item" not in purchase.terms or purchase.order_id is None:
        return None
    return shop.client.get_hold(purchase.order_id)


def exchange_key(purchase: StoredPurchase) -> str:
    """Returns the key of the order. The export for a restore needs it."""
    return f"{purchase.key}/order-{purchase.exchange_attempt}"


def exchange_for_order(shop: Shop, purchase: StoredPurchase, hold: Hold) -> Sold | Pending:
    """Exchanges a sold single hold. While the result is `Pending`, the job repeats the checkout."""
    if hold.replaced_by is not None:
        order = shop.client.get_hold(hold.replaced_by)
        return Sold(order) if order else Pending("not-found", "the hold's order is unknown")
    units: Json = {"units": hold.units} if hold.units else {"quantity": hold.sold}
    region = {"region": purchase.terms["region"]} if "region" in purchase.terms else {}
    result = shop.client.place_order(
        [{"item": hold.item, **units, **region}],
        key=exchange_key(purchase),
        buyer=hold.buyer or purchase.key,
        reference=hold.reference,
        returns={"hold": hold.id, **units},
        confirm=True,
    )
    if isinstance(result, Held):
        return Sold(result.hold)
    if not isinstance(result, Refused):
        return Pending("outcome-unknown", result.detail)
    if result.reason in LASTING_REFUSALS:
        shop.tell_staff(purchase.key, f"{hold.id} cannot become an order. Ship it by hand.")
        return Sold(hold)
    if result.reason == "key-voided":
        # The client has voided the key after a lost answer. A second key cannot make a second
        # order, because each attempt gives back all units of the hold.
        update = "UPDATE purchases SET exchange_attempt = ? WHERE key = ? AND exchange_attempt = ?"
        shop.db.run(update, purchase.exchange_attempt + 1, purchase.key, purchase.exchange_attempt)
    return Pending(result.reason, result.detail)
