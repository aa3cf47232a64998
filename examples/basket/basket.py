"""A basket that its buyer can edit. It is one order, and each edit replaces that order.

The basket is stored before each call, whose key follows from it. So after the result `pending`
or a crash, load the basket and repeat the method.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Literal

from holdfast import Client, Held, Hold, Json, Pending, Purchase, Sold, Unknown

PAY_WITHIN_MS = 30 * 60_000


@dataclass(frozen=True)
class Version:
    """One list of the basket. Its key names the order and its payment."""

    key: str
    quantities: dict[str, int]
    replaces: str | None

    def lines(self) -> list[Json]:
        return [{"item": item, "quantity": units} for item, units in self.quantities.items()]


@dataclass
class Basket:
    """The shop's record. `id` is unique, and at most 100 printable ASCII characters."""

    id: str
    buyer: str
    state: Literal["open", "paying", "sold", "cancelled"] = "open"
    order: str | None = None
    current: Version = field(default_factory=lambda: Version("", {}, None))
    edits: int = 0
    unfinished: Version | None = None


@dataclass
class Till:
    """Edits and sells baskets. Run one method at a time for each basket.

    `save` stores a basket durably. `charge` and `refund` are those of `Client.checkout`.
    """

    client: Client
    save: Callable[[Basket], None]
    charge: Callable[[str, Hold], bool | None]
    refund: Callable[[str], None]

    def edit(self, basket: Basket, quantities: dict[str, int]) -> str:
        """Sets the whole list. Returns `held`, `pending`, or why the old list stands."""
        if basket.state != "open":
            raise ValueError(f"the basket is {basket.state}")
        # A stored edit that cannot be sent would block the basket.
        for item, units in quantities.items():
            if not (isinstance(item, str) and type(units) is int and 0 < units < 2**53):
                raise ValueError(f"a line needs an item and a number above 0: {item!r}, {units!r}")
        if basket.unfinished and self._send(basket, basket.unfinished, again=True) == "pending":
            return "pending"
        old = self.client.get_hold(basket.order) if basket.order else None
        replaces = old.id if old and old.state != "released" else None
        basket.edits += 1
        basket.unfinished = Version(f"{basket.id}-{basket.edits}", dict(quantities), replaces)
        self.save(basket)
        return self._send(basket, basket.unfinished, again=False)

    def _send(self, basket: Basket, version: Version, again: bool) -> str:
        placed = self.client.place_order(
            version.lines(),
            key=version.key,
            buyer=basket.buyer,
            reference=basket.id,
            replaces=version.replaces,
            again=again,
        )
        if isinstance(placed, Unknown):
            return "pending"
        if isinstance(placed, Held):
            basket.order, basket.current = placed.hold.id, version
        basket.unfinished = None
        self.save(basket)
        return "held" if isinstance(placed, Held) else placed.reason

    def checkout(self, basket: Basket, agreed: dict[str, int], paid: bool = False) -> str:
        """Sells the list that the buyer saw. Returns `sold`, `cancelled` or `pending`.

        If the list cannot be held, the basket stays open, and the result is the reason.
        Before a repeat, ask the provider whether `basket.current.key` is `paid`.
        """
        if basket.state == "open":
            if paid:
                raise ValueError("the basket's payment has not begun")
            # This also takes the units of an expired basket again, before any payment.
            if (answer := self.edit(basket, agreed)) != "held":
                return answer
            basket.state = "paying"
            self.save(basket)
        if basket.state == "paying":
            version = basket.current
            purchase: Purchase = {"buyer": basket.buyer, "reference": basket.id}
            purchase |= {"lines": version.lines(), "replaces": version.replaces}
            result = self.client.checkout(
                purchase,
                key=version.key,
                charge=self.charge,
                refund=self.refund,
                pay_within_ms=PAY_WITHIN_MS,
                paid=paid,
            )
            if isinstance(result, Pending):
                return "pending"
            if isinstance(result, Sold):
                # An order that expired during its payment has a new id.
                basket.state, basket.order = "sold", result.hold.id
            else:
                basket.state = "cancelled"
            self.save(basket)
        return basket.state
