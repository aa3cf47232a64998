"""Compares an order's balance with its worth. Parcels and refunds both follow from the two.

The balance is the money that the provider has for the order now. The shop keeps no copy of it, so
a chargeback counts even without its callback. The worth is the price of the `billable` units.
"""

from collections import Counter
from dataclasses import dataclass

from holdfast import Hold

from . import lines, prices, purchases
from .shop import Postponed, Shop

DEBT_ADVICE = (
    "The shop cannot collect a debt. Until the provider has the money again, the order keeps its "
    "units, and none is packed. Return the unpacked ones, with `after_shipment` if they count as "
    "shipped. The buyer can then order again."
)


@dataclass(frozen=True)
class Account:
    order: Hold
    worth_cents: int
    received_cents: int
    paid_out_cents: int

    @property
    def surplus_cents(self) -> int:
        """The balance minus the worth. It is negative if the buyer owes money."""
        return self.received_cents - self.paid_out_cents - self.worth_cents


class NeedsStaff(Exception):
    """The shop cannot tell the worth of an order."""


def read(shop: Shop, key: str) -> Account:
    """Reads a sold purchase's account, and notes any debt. Raises `Postponed` during a change."""
    done = purchases.change_keys(shop, key, "done")
    order = purchases.read_order(shop, key)
    if purchases.change_keys(shop, key, "paid") or purchases.change_keys(shop, key, "done") != done:
        raise Postponed("a change of the order has no result yet")
    if order.returning:
        raise Postponed("the return has not yet reached every line")
    if order.changes < len(done):
        raise Postponed("a restore has lost a change of the order, which must be repeated first")
    received = sum(shop.provider.received_cents(payment) for payment in [key, *done])
    account = Account(
        order=order,
        worth_cents=_worth_cents(shop, key, order),
        received_cents=received + _credit_cents(shop, key),
        paid_out_cents=shop.provider.paid_out_cents(key),
    )
    _note_debt(shop, key, -account.surplus_cents)
    return account


def _note_debt(shop: Shop, key: str, cents: int) -> None:
    """Keeps one note for as long as an order has a debt."""
    with shop.db.transaction():
        shop.db.run("DELETE FROM notes WHERE subject = ? AND kind = 'unpaid'", key)
        if cents > 0:
            shop.tell_staff(key, f"The buyer owes {cents} cents. {DEBT_ADVICE}", kind="unpaid")


def _credit_cents(shop: Shop, key: str) -> int:
    """Returns the money that a giver has paid for this order, less all that the giver owes."""
    purchase = purchases.load(shop, key)
    if purchase.giver is None:
        return 0
    debt = max(-read(shop, purchase.giver).surplus_cents, 0)
    return max(purchase.credit_cents - debt, 0)


def _worth_cents(shop: Shop, key: str, order: Hold) -> int:
    """Returns the price of the units that the buyer has not given back.

    The deletion of an item erases its lines (`missing_lines`), so `lines.recall` adds the shop's
    copies of them. Their unshipped units are `undeliverable`, and cost nothing.
    """
    known = lines.recall(shop, order)
    if not order.order:
        raise NeedsStaff("it is a single hold")
    if len(known) != order.line_count or any(line.billable is None for line in known):
        raise NeedsStaff("one of its lines is unknown")
    if order.missing_lines:
        shop.tell_staff(key, "An item was deleted. Check its refund, and whether units came back.")
    undeliverable: Counter[str] = Counter()
    # An erased line still counts the units that will never ship, until the whole order comes back.
    if not order.came_back:
        for lost in order.undeliverable:
            undeliverable[lost.item] += lost.quantity
    order_prices = prices.of_order(shop, key)
    cents = 0
    # The shop ships older lines first, so the newest lines of an item have its unshipped units.
    for line in sorted(known, key=lambda line: line.change or 0, reverse=True):
        units = line.billable or 0
        if line.is_erased:
            unshipped = min(units, undeliverable[line.item])
            undeliverable[line.item] -= unshipped
            units -= unshipped
        if units:
            cents += order_prices.cents(line.item, line.change) * units
    # A discount is never paid out.
    return max(cents, 0)
