"""Sells a purchase through a payment page.

The buyer's button, the provider's callback and a job run the same checkout, even at the same time.
"""

from functools import partial

from holdfast import Hold, NotSold, Pending, Purchase, Sold

from . import baskets, prices, purchases, waiting
from .shop import Shop

PAY_WITHIN_MS = 30 * 60_000


def begin(shop: Shop, key: str, terms: Purchase) -> Sold | NotSold | Pending:
    """Stores a purchase with today's prices, and begins its checkout. This is the button."""
    baskets.check_purchase(terms)
    if "item" in terms and not purchases.exists(shop, key):
        baskets.check_items(shop.client, [terms])
    with shop.db.transaction():
        if shop.claim_key(key, terms):
            purchases.insert(shop, key, terms, prices.quote(shop, baskets.lines_of(terms)))
    return check_out(shop, key)


def check_out(shop: Shop, key: str) -> Sold | NotSold | Pending:
    """Takes a stored purchase as far as its payment allows. It is safe to repeat."""
    purchase = purchases.load(shop, key)
    if order := waiting.known_order(shop, purchase):
        return Sold(order)
    result = shop.client.checkout(
        purchase.terms,
        key=key,
        charge=partial(charge, shop),
        refund=partial(refund, shop),
        # A single hold, as in a waiting list, has only its `ttl_ms` for the payment.
        pay_within_ms=None if "item" in purchase.terms else PAY_WITHIN_MS,
        paid=shop.provider.received_cents(key) > 0,
    )
    if isinstance(result, Sold) and "item" in purchase.terms:
        result = waiting.exchange_for_order(shop, purchase, result.hold)
    if isinstance(result, Sold):
        purchases.book_sale(shop, key, result.hold)
    if isinstance(result, NotSold) and purchases.load(shop, key).state == "open":
        # The order was sold and returned before the shop booked it, so nobody has refunded it.
        refund(shop, key)
    return result


def charge(shop: Shop, key: str, order: Hold) -> bool | None:
    """Begins the payment for held units, and returns its result so far."""
    quoted = purchases.load(shop, key).prices
    lines = order.lines if order.order else [order]
    if lines is None:
        raise ValueError(f"the order {order.id} was read without its lines")
    # A bundle's price covers its parts.
    cents = sum(quoted[line.item] * line.quantity for line in lines if not line.included)
    if cents <= 0:
        return True
    return shop.provider.charge(key, cents)


def refund(shop: Shop, key: str) -> None:
    """Ends a purchase that can never buy, and pays back all its money."""
    shop.db.run("UPDATE purchases SET state = 'ended' WHERE key = ? AND state = 'open'", key)
    if purchases.load(shop, key).state == "sold":
        # The buyer may have the goods, or a part of the money, already.
        shop.tell_staff(key, "Holdfast has lost this sale. Record it, or refund it by hand.")
        return
    shop.provider.refund(key)


def open_keys(shop: Shop) -> list[str]:
    return shop.db.column("SELECT key FROM purchases WHERE state = 'open' ORDER BY rowid")
