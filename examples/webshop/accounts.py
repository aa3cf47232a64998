"""Compares an order's balance with its worth. Surcharges, parcels and refunds follow from the two.

The balance is the money that the provider has for the order now. The shop keeps no copy of it, so
a chargeback counts even without its callback. The worth is the price of the `billable` units.
"""

from dataclasses import dataclass

from holdfast import Hold

from . import prices, purchases
from .shop import NeedsStaff, Postponed, Shop

DEBT_ADVICE = (
    "The shop cannot collect a debt. Until the provider has the money again, the order keeps its "
    "units, and none is packed. Return the unpacked ones, with `after_shipment` if they count as "
    "shipped. The buyer can then order again."
)


@dataclass(frozen=True)
class Account:
    order: Hold
    # The price of one unit of each line, by the line's id.
    unit_cents: dict[str, int]
    received_cents: int
    paid_out_cents: int

    def worth_cents(self, after_adding_cents: int = 0) -> int:
        """Returns the price of the billable units. A discount never takes it below 0."""
        lines = (line for line in self.order.lines or [] if line.billable)
        cents = sum(self.unit_cents[line.id] * (line.billable or 0) for line in lines)
        return max(cents + after_adding_cents, 0)

    @property
    def surplus_cents(self) -> int:
        """The balance minus the worth. It is negative if the buyer owes money."""
        return self.received_cents - self.paid_out_cents - self.worth_cents()


def read(shop: Shop, key: str) -> Account:
    """Reads a sold purchase's account, and notes any debt.

    Raises `Postponed` during a change, and `NeedsStaff` if the order's worth is unknown.
    """
    done = purchases.change_keys(shop, key, "done")
    order = purchases.read_order(shop, key)
    if purchases.change_keys(shop, key, "paid") or purchases.change_keys(shop, key, "done") != done:
        raise Postponed("a change of the order has no result yet")
    if order.returning:
        raise Postponed("the return has not yet reached every line")
    if order.changes < len(done):
        raise Postponed("a restore has lost a change of the order, which must be repeated first")
    unit_cents = prices.of_lines(shop, key, order)
    if reason := _why_unpriced(order, unit_cents):
        shop.tell_staff(key, f"Ship, change and refund this order by hand: {reason}.")
        raise NeedsStaff(f"only the staff can settle this order: {reason}")
    received = sum(shop.provider.received_cents(payment) for payment in [key, *done])
    account = Account(order, unit_cents, received, shop.provider.paid_out_cents(key))
    with shop.db.transaction():
        shop.db.run("DELETE FROM notes WHERE subject = ? AND kind = 'unpaid'", key)
        if (debt := -account.surplus_cents) > 0:
            shop.tell_staff(key, f"The buyer owes {debt} cents. {DEBT_ADVICE}", kind="unpaid")
    return account


def _why_unpriced(order: Hold, unit_cents: dict[str, int]) -> str | None:
    """Returns why the shop cannot tell an order's worth. Each cause is an act of the staff."""
    if not order.order:
        return "it is a single hold"
    if order.missing_lines or order.lines is None:
        return "one of its items was deleted"
    for line in order.lines:
        # A bundle has one price, and the shop never divides it among the parts.
        if line.included and line.billable:
            return f"the buyer keeps `{line.item}` without its bundle"
        if line.included and line.returned_in_bulk:
            return f"`{line.item}` was returned without its bundle"
        if line.billable is None or (line.billable and line.id not in unit_cents):
            return f"`{line.item}` was added or exchanged without the shop"
    return None
