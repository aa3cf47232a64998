"""Refunds an order's balance minus its worth.

The balance is the money that the shop has booked for the order, less its refunds. The worth is the
price of the units that the buyer pays for now. A review compares the two and never asks which
return has happened, so a repeated review finds nothing more to refund.
"""

from dataclasses import dataclass

from holdfast import Hold

from . import changes, lines, prices, purchases
from .shop import Postponed, Shop


class NeedsStaff(Exception):
    """The shop cannot tell the worth of an order."""


@dataclass(frozen=True)
class Balance:
    """The money at the provider. `done_changes` and `refunds` count the entries behind it."""

    cents: int
    done_changes: int
    refunds: int


def review(shop: Shop, key: str) -> None:
    """Stores the refund that a purchase is owed. `send` pays it."""
    requests = purchases.load(shop, key).reviews_requested
    balance = _read_balance(shop, key)
    try:
        due = balance.cents - _worth_cents(shop, key, _read_settled_order(shop, key, balance))
    except NeedsStaff as reason:
        # A refund outside of the table would be paid again once the worth is known.
        shop.tell_staff(key, f"Decide the refund, and add it to the table `refunds`: {reason}.")
        due = 0
    with shop.db.transaction():
        # A callback may have booked a surcharge while the order was being read.
        if _read_balance(shop, key) != balance:
            raise Postponed("the balance has changed during the review")
        if due > 0:
            refund_key = f"{key}/refund-{balance.refunds + 1}"
            shop.db.run("INSERT INTO refunds VALUES (?, ?, ?, FALSE)", refund_key, key, due)
        if due < 0:
            shop.tell_staff(key, f"The buyer owes {-due} cents.", kind="unpaid")
        shop.db.run("UPDATE purchases SET reviews_done = ? WHERE key = ?", requests, key)


def send(shop: Shop, refund_key: str) -> None:
    """Pays a stored refund. After a crash, the provider knows the key and pays nothing twice."""
    [refund] = shop.db.rows("SELECT * FROM refunds WHERE key = ?", refund_key)
    shop.provider.pay_out(refund_key, refund["purchase"], refund["cents"])
    shop.db.run("UPDATE refunds SET is_sent = TRUE WHERE key = ?", refund_key)


def keys_to_review(shop: Shop) -> list[str]:
    query = "SELECT key FROM purchases WHERE reviews_done < reviews_requested AND state = 'sold'"
    return shop.db.column(query)


def unsent_keys(shop: Shop) -> list[str]:
    return shop.db.column("SELECT key FROM refunds WHERE NOT is_sent ORDER BY rowid")


def _read_balance(shop: Shop, key: str) -> Balance:
    with shop.db.transaction():
        paid_cents = purchases.load(shop, key).paid_cents
        all_changes = changes.of_purchase(shop, key)
        refunded = shop.db.column("SELECT cents FROM refunds WHERE purchase = ?", key)
    if any(change.state == "paid" for change in all_changes):
        raise Postponed("a change of the order has no result yet")
    surcharges = [change.surcharge_cents for change in all_changes if change.state == "done"]
    return Balance(
        cents=paid_cents + sum(surcharges) - sum(refunded),
        done_changes=len(surcharges),
        refunds=len(refunded),
    )


def _read_settled_order(shop: Shop, key: str, balance: Balance) -> Hold:
    """Reads an order once it shows every return and change that the balance counts."""
    order = purchases.read_order(shop, key)
    if not order.order:
        raise NeedsStaff("it is a single hold")
    if order.returning:
        raise Postponed("the return has not yet reached every line")
    if order.changes < balance.done_changes:
        raise Postponed("a restore has lost a change of the order, which must be repeated first")
    return order


def _worth_cents(shop: Shop, key: str, order: Hold) -> int:
    """Returns the price of the billable units.

    A line's `billable` units are those that the buyer has not given back. The deletion of an item
    erases its lines (`missing_lines`), so `lines.recall` adds the shop's copies of them. Their
    unshipped units are `undeliverable`, and cost nothing.
    """
    known = lines.recall(shop, order)
    if len(known) != order.line_count or any(line.billable is None for line in known):
        raise NeedsStaff("one of its lines is unknown")
    if order.missing_lines:
        shop.tell_staff(key, "An item was deleted. Check whether any of its units came back.")
    quote = prices.quote(shop, key)
    cents = 0
    for line in known:
        if line.billable:
            cents += quote.cents(line.item) * line.billable
    # An erased line still counts the units that will never ship, until the whole order comes back.
    if not order.came_back:
        for lost in order.undeliverable:
            cents -= quote.cents(lost.item) * lost.quantity
    # A discount is never paid out.
    return max(cents, 0)
