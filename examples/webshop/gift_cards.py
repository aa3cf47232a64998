"""Gift cards. A card is an item whose units are cents, and it pays as a line of an order.

A refund goes to the buyer's other payments first, and only the rest goes back on the card.
"""

import json

from holdfast import Done, Hold, NotSold, Pending, Purchase

from . import lines, prices
from .lines import Line
from .shop import Postponed, Shop


def issue(shop: Shop, card: str, cents: int) -> None:
    """Creates a card. `card` is an item's name, which is no secret: keep the card's code apart."""
    shop.client.put_item(card, {"total": cents, "ships": False})
    with shop.db.transaction():
        shop.db.run("INSERT OR IGNORE INTO gift_cards VALUES (?)", card)
        prices.set_price(shop, card, -1)


def is_card(shop: Shop, item: str) -> bool:
    return shop.db.row("SELECT 1 FROM gift_cards WHERE item = ?", item) is not None


def read_lines(shop: Shop, orders: list[Hold]) -> list[Line]:
    """Returns the lines with which cards pay in these orders."""
    known = (line for order in orders for line in lines.recall(shop, order))
    return [line for line in known if is_card(shop, line.item)]


def finish_charges(shop: Shop, purchase: str) -> list[Hold]:
    """Makes the charges that `charge_again` has stored, and returns their orders."""
    orders = []
    for key in shop.db.column("SELECT key FROM card_charges WHERE purchase = ?", purchase):
        if order := _finish_charge(shop, key):
            lines.remember(shop, purchase, order)
            orders.append(order)
    return orders


def give_back(shop: Shop, card_lines: list[Line], cents: int) -> bool:
    """Puts up to `cents` back on one card. Returns false if no card can take any."""
    for line in card_lines:
        if line.is_erased or line.sold == 0:
            continue
        # The key names the line's state before the return. So a repeat changes nothing, and the
        # next return has another key.
        key = f"from-{line.sold}"
        result = shop.client.return_units(line.id, key=key, quantity=min(cents, line.sold))
        if not isinstance(result, Done):
            raise Postponed(f"the card {line.item} has not got its money back: {result.detail}")
        return True
    return False


def charge_again(shop: Shop, purchase: str, order: Hold, cents: int) -> bool:
    """Stores a charge of up to `cents` to one card. Returns false if every card has been tried.

    The return of a whole order refills its cards, even if the buyer keeps a parcel that they have
    paid for. `returns.take_back` refuses that, but the staff or a late shipment can cause it.
    `finish_charges` makes the charge.
    """
    for line in order.lines or []:
        refilled = line.quantity - line.sold
        if not is_card(shop, line.item) or refilled == 0:
            continue
        key = f"{line.id}/again"
        if shop.db.row("SELECT 1 FROM card_charges WHERE key = ?", key):
            continue
        terms: Purchase = {
            "buyer": order.buyer or purchase,
            "lines": [{"item": line.item, "quantity": min(cents, refilled)}],
        }
        insert = "INSERT INTO card_charges (key, purchase, terms) VALUES (?, ?, ?)"
        shop.db.run(insert, key, purchase, json.dumps(terms))
        return True
    return False


def _finish_charge(shop: Shop, key: str) -> Hold | None:
    """Returns the order of a stored charge, or `None` if the card lacked the money."""
    [stored] = shop.db.rows("SELECT * FROM card_charges WHERE key = ?", key)
    if stored["order_id"] and (order := shop.client.get_hold(stored["order_id"])):
        return order
    # The card's units are the payment, so the provider has no part in this checkout.
    result = shop.client.checkout(
        json.loads(stored["terms"]),
        key=key,
        charge=lambda _key, _order: True,
        refund=lambda _key: None,
        paid=True,
    )
    if isinstance(result, NotSold):
        return None
    if isinstance(result, Pending) or result.hold.lines is None:
        raise Postponed(f"the charge {key} of a gift card has no result yet")
    shop.db.run("UPDATE card_charges SET order_id = ? WHERE key = ?", result.hold.id, key)
    return result.hold
