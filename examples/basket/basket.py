"""A basket that its buyer can edit: one hold for each item, and one payment for all.

The basket is stored before each step that it could not reconstruct, and every call has a key that
follows from it. So after `Pending` or a crash, load the basket and repeat the method.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Literal

from holdfast import Client, Done, Held, HoldfastError, Json, Refused, Unknown

# The time that each line gets for the payment. Its item's `hold.max_ttl_ms` must allow it.
PAYMENT_TTL_MS = 900_000
# One batch carries all lines.
LINES_MAX = 100
TRANSIENT = ("unavailable", "too-many-requests")


class Pending(Exception):
    """A step has no result yet. Repeat the method later, and refund nothing meanwhile."""


@dataclass
class Basket:
    """The shop's record. `id` is unique, and at most 100 printable ASCII characters."""

    id: str
    buyer: str
    state: Literal["open", "paying", "confirming", "undoing", "sold", "cancelled"] = "open"
    quantities: dict[str, int] = field(default_factory=dict)
    holds: dict[str, str] = field(default_factory=dict)
    # The number of edits, which makes their keys, and the edit that has no result yet.
    edits: int = 0
    unfinished: tuple[str, int] | None = None


@dataclass
class Till:
    """Edits and sells baskets. Run one method at a time for each basket.

    `save` stores a basket durably. `charge` and `refund` must be idempotent for a basket's id;
    `charge` returns false only for a definite decline, and raises if it does not know.
    """

    client: Client
    save: Callable[[Basket], None]
    charge: Callable[[Basket], bool]
    refund: Callable[[Basket], None]

    def set_quantity(self, basket: Basket, item: str, quantity: int) -> str | None:
        """Changes one line; 0 removes it. Returns the reason of a refusal, such as `sold-out`.

        A refused line keeps the units that it has.
        """
        if basket.state != "open":
            raise ValueError(f"the basket is {basket.state}")
        if isinstance(quantity, bool) or not isinstance(quantity, int) or not 0 <= quantity < 2**53:
            raise ValueError(f"the quantity must be a whole number from 0 on, not {quantity!r}")
        if not (isinstance(item, str) and item and item.isprintable()):
            raise ValueError(f"the item must be a name, not {item!r}")
        self._finish_edit(basket, again=True)
        if quantity > 0 and item not in basket.holds and len(basket.holds) >= LINES_MAX:
            return "basket-full"
        basket.edits, basket.unfinished = basket.edits + 1, (item, quantity)
        self.save(basket)
        return self._finish_edit(basket, again=False)

    def _finish_edit(self, basket: Basket, again: bool) -> str | None:
        if basket.unfinished is None:
            return None
        item, quantity = basket.unfinished
        key, old, reason = f"{basket.id}-edit-{basket.edits}", basket.holds.get(item), None
        if quantity == 0:
            if old:
                self._give_back(old)
            _drop(basket, item)
        else:
            placed = self.client.place(
                item, quantity, key=key, buyer=basket.buyer, replaces=old, again=again
            )
            if isinstance(placed, Unknown):
                raise Pending(placed.detail)
            if isinstance(placed, Held):
                basket.holds[item], basket.quantities[item] = placed.hold.id, quantity
            elif old and (placed.reason == "not-found" or placed.problem.get("reason") == "ended"):
                # The old hold has ended or is forgotten, so the line starts afresh.
                _drop(basket, item)
                basket.edits += 1
                self.save(basket)
                return self._finish_edit(basket, again=False)
            else:
                reason = placed.reason
        basket.unfinished = None
        self.save(basket)
        return reason

    def checkout(self, basket: Basket, agreed: dict[str, int]) -> None:
        """Sells all lines or none. `agreed` has the quantities that the buyer saw.

        The basket is then `sold` or `cancelled`. It stays `open`, and nothing is charged, if it is
        empty or differs from `agreed`, for example because an expired line has lost its units.
        """
        agreed = dict(agreed)
        if basket.state == "open":
            self._finish_edit(basket, again=True)
            self._extend_all(basket)
            if not agreed or basket.quantities != agreed:
                return
            self._move(basket, "paying")
        if basket.state == "paying":
            self._move(basket, "confirming" if self.charge(basket) else "undoing")
        if basket.state == "confirming":
            # `reacquire` sells an expired line too, if its units are still free.
            reasons = self._for_all(basket, "confirm", {"reacquire": True}).values()
            is_sold = all(reason in (None, "hold-confirmed") for reason in reasons)
            self._move(basket, "sold" if is_sold else "undoing")
        if basket.state == "undoing":
            for hold in basket.holds.values():
                self._give_back(hold)
            self.refund(basket)
            self._move(basket, "cancelled")

    def _extend_all(self, basket: Basket) -> None:
        """Gives each line time for the payment. Removes the lines whose units are gone."""
        for item, reason in self._for_all(basket, "extend", {"ttl_ms": PAYMENT_TTL_MS}).items():
            # A line that may not be extended still has its units, until its deadline.
            if reason not in ("hold-expired", "hold-released", "not-found"):
                continue
            # The successor of an ended hold is an ordinary placement, with a new lifetime.
            refusal = self.set_quantity(basket, item, basket.quantities[item])
            if refusal in TRANSIENT:
                raise Pending(refusal)
            if refusal:
                self.set_quantity(basket, item, 0)

    def _for_all(self, basket: Basket, verb: str, options: Json) -> dict[str, str | None]:
        """Runs one operation on each line, in one batch. Returns the refusals by item."""
        if not basket.holds:
            return {}
        key = f"{basket.id}-{verb}-{basket.edits}"
        batch = [{"op": verb, "hold": hold, "key": key} | options for hold in basket.holds.values()]
        try:
            # A node ignores the key of the request, but it lets the client repeat the batch.
            answer = self.client.request("POST", "/v1/holds:batch", {"operations": batch}, key=key)
        except HoldfastError as error:
            raise Pending(str(error)) from error
        reasons: dict[str, str | None] = {}
        for item, result in zip(basket.holds, answer["results"], strict=True):
            if result["status"] >= 500 or result["status"] in (425, 429):
                raise Pending(f"{item}: {result['problem']['detail']}")
            problem = result.get("problem")
            reasons[item] = problem["type"].removeprefix("/problems/") if problem else None
        return reasons

    def _give_back(self, hold: str) -> None:
        """Ends a hold in any state. The release is final, so no late confirm can sell it."""
        result = self.client.release(hold, key=f"{hold}-release")
        if isinstance(result, Refused) and result.reason == "hold-confirmed":
            result = self.client.return_units(hold, key=f"{hold}-return")
        has_ended = isinstance(result, Refused) and result.reason in ("hold-released", "not-found")
        if not (isinstance(result, Done) or has_ended):
            raise Pending(result.detail)

    def _move(
        self, basket: Basket, state: Literal["paying", "confirming", "undoing", "sold", "cancelled"]
    ) -> None:
        basket.state = state
        self.save(basket)


def _drop(basket: Basket, item: str) -> None:
    basket.holds.pop(item, None)
    basket.quantities.pop(item, None)
