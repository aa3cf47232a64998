"""The shop's record of each purchase: its terms, its prices, its verdict and its order."""

import json
from dataclasses import dataclass
from typing import Literal
from urllib.parse import quote, urlencode

from holdfast import Hold, Purchase

from .prices import Prices
from .shop import Postponed, Shop


@dataclass(frozen=True)
class StoredPurchase:
    """A row of `purchases`. The state leaves `open` once, and then never changes."""

    key: str
    terms: Purchase
    prices: Prices
    state: Literal["open", "sold", "ended"]
    order_id: str | None
    exchange_attempt: int
    reviews_requested: int
    reviews_done: int


def insert(shop: Shop, key: str, terms: Purchase, prices: Prices) -> None:
    statement = "INSERT INTO purchases (key, terms, prices) VALUES (?, ?, ?)"
    shop.db.run(statement, key, json.dumps(terms), json.dumps(prices))


def exists(shop: Shop, key: str) -> bool:
    return shop.db.row("SELECT 1 FROM purchases WHERE key = ?", key) is not None


def load(shop: Shop, key: str) -> StoredPurchase:
    row = shop.db.row("SELECT * FROM purchases WHERE key = ?", key)
    if row is None:
        raise LookupError(f"no purchase has the key {key!r}")
    return StoredPurchase(**row)


def book_sale(shop: Shop, key: str, order: Hold) -> None:
    """Marks a purchase as sold, and stores its order's id, which a restore can change."""
    with shop.db.transaction():
        purchase = load(shop, key)
        if purchase.state == "ended":
            shop.tell_staff(key, f"The purchase was refunded, but {order.id} is sold. Return it.")
            return
        if purchase.order_id != order.id:
            update = "UPDATE purchases SET state = 'sold', order_id = ? WHERE key = ?"
            shop.db.run(update, order.id, key)
            # After a crash, the order may have lost units before the shop knew of it.
            request_review(shop, key)


def order_id(shop: Shop, key: str) -> str:
    """Returns the id of a purchase's order. Raises `ValueError` unless the purchase is sold."""
    purchase = load(shop, key)
    if purchase.order_id is None:
        raise ValueError(f"the purchase {key!r} is {purchase.state}, not sold")
    return purchase.order_id


def read_order(shop: Shop, key: str) -> Hold:
    """Reads the order of a sold purchase from Holdfast."""
    order = shop.client.get_hold(order_id(shop, key)) or _find_returned_order(shop, key)
    if order is None:
        raise Postponed(f"Holdfast lacks the order of {key!r}. After a restore, repeat `check_out`")
    return order


def _find_returned_order(shop: Shop, key: str) -> Hold | None:
    """Stores the id that a restore has given an order, if all of it was returned since.

    A repeated checkout tells the new id of any other order, but calls this one not sold.
    """
    purchase = load(shop, key)
    if "lines" not in purchase.terms:
        return None
    query = urlencode({"order": "true", "buyer": purchase.terms["buyer"]})
    receipt = shop.client.request("GET", f"/v1/receipts/{quote(key, safe='')}?{query}")
    order = shop.client.get_hold(receipt["hold"]["id"]) if "hold" in receipt else None
    if order is None or any(line.sold for line in order.lines or []):
        return None
    shop.db.run("UPDATE purchases SET order_id = ? WHERE key = ?", order.id, key)
    return order


def change_keys(shop: Shop, key: str, state: str) -> list[str]:
    query = "SELECT key FROM changes WHERE purchase = ? AND state = ? ORDER BY rowid"
    return shop.db.column(query, key, state)


def request_review(shop: Shop, key: str) -> None:
    """Lets the next run of the jobs refund whatever the buyer has paid too much.

    Call it also after a return that your staff has made outside of this program.
    """
    update = "UPDATE purchases SET reviews_requested = reviews_requested + 1 WHERE key = ?"
    shop.db.run(update, key)


def finish_review(shop: Shop, purchase: StoredPurchase) -> None:
    """Ends the requests that `purchase` had when it was loaded."""
    update = "UPDATE purchases SET reviews_done = ? WHERE key = ?"
    shop.db.run(update, purchase.reviews_requested, purchase.key)
