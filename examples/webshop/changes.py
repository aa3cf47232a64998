"""Changes a paid order. A change sells its new lines at once, so its surcharge comes first.

| state | meaning | next |
|---|---|---|
| unpaid | The surcharge or another change is awaited. | paid, or ended if declined or overdue |
| paid | Holdfast may have made the change. | done, or ended if Holdfast refuses it |
| done | The surcharge counts towards the order's balance. | |
| ended | The change never acts, and its money goes back. | |

Added units cost today's price. A line names its change only by a number, so an order has one
change in the state `paid` at a time: the newest lines then belong to that change.

An order with a debt takes no surcharge: the debt would use it up, and the new lines would not ship.
"""

import json
import time
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Literal

from holdfast import Done, Hold, Json, Pending, Refused, Unknown

from . import accounts, baskets, lines, prices, purchases
from .shop import Postponed, Shop

PAY_WITHIN_SECONDS = 30 * 60

State = Literal["unpaid", "paid", "done", "ended"]
Result = Done | Refused | Unknown | Pending


@dataclass(frozen=True)
class Change:
    key: str
    purchase: str
    returns: list[Json]
    lines: list[Json]
    surcharge_cents: int
    pay_by: float
    state: State


def begin(
    shop: Shop, key: str, purchase: str, returns: Sequence[Json] = (), added: Sequence[Json] = ()
) -> Result:
    """Stores a change with its surcharge, and begins it. The lists are those of `Client.change`."""
    baskets.check_returns(returns)
    baskets.check_lines(added)
    order = purchases.read_order(shop, purchase)
    with shop.db.transaction():
        if shop.claim_key(key, {"purchase": purchase, "returns": returns, "added": added}):
            insert(shop, key, purchase, order, returns, added)
    return make(shop, key)


def insert(
    shop: Shop, key: str, purchase: str, order: Hold, returns: Sequence[Json], added: Sequence[Json]
) -> None:
    quoted = prices.quote(shop, added)
    cents = _added_cents(added, quoted) - _returned_cents(shop, purchase, order, returns)
    shop.db.run(
        "INSERT INTO changes VALUES (?, ?, ?, ?, ?, ?, ?, 'unpaid', NULL)",
        key,
        purchase,
        json.dumps(returns),
        json.dumps(added),
        json.dumps(quoted),
        max(cents, 0),
        time.time() + PAY_WITHIN_SECONDS,
    )


def make(shop: Shop, key: str) -> Result:
    """Takes a stored change as far as its surcharge allows. It is safe to repeat."""
    change = _load(shop, key)
    if change.state == "unpaid":
        try:
            is_paid = change.surcharge_cents == 0 or _charge(shop, change)
        except Postponed as reason:
            return Pending("other-change", str(reason))
        if is_paid is None and time.time() <= change.pay_by:
            return Pending("payment", "the surcharge has no result yet")
        _move(shop, change, "unpaid", "paid" if is_paid else "ended")
        change = _load(shop, key)
    if change.state == "unpaid":
        return Pending("other-change", "another change of the order has no result yet")
    if change.state == "ended":
        # It is not sent again: a restored cluster would have forgotten its refusal.
        shop.provider.refund(key)
        return Refused("ended", "the change was refused or not paid, or its order has a debt")
    result = _send(shop, change)
    if isinstance(result, Done):
        _book(shop, change, result.hold)
    if isinstance(result, Refused):
        _end(shop, change)
    return result


def exists(shop: Shop, key: str) -> bool:
    return shop.db.row("SELECT 1 FROM changes WHERE key = ?", key) is not None


def open_keys(shop: Shop) -> list[str]:
    """Lists the paid changes first, because the others may wait for them."""
    query = "SELECT key FROM changes WHERE state IN ('paid', 'unpaid') ORDER BY state, rowid"
    return shop.db.column(query)


def _added_cents(added: Sequence[Json], quoted: prices.Prices) -> int:
    """Returns the most that these lines can cost. The review afterwards refunds any excess."""
    cents = 0
    for line in added:
        cents += max(quoted[item] for item in baskets.items_of(line)) * baskets.units_of(line)
    return cents


def _returned_cents(shop: Shop, purchase: str, order: Hold, returns: Sequence[Json]) -> int:
    """Returns the least that these returns are worth. That is negative for a discount."""
    order_prices = prices.of_order(shop, purchase)
    cents = 0
    for returned in returns:
        unit_prices = [
            order_prices.cents(line.item, line.change)
            for line in order.lines or []
            if line.id == returned.get("hold") or line.item == returned.get("item")
            if line.billable
        ]
        # Holdfast refuses a return that fits no line.
        cents += min(unit_prices, default=0) * baskets.units_of(returned)
    return cents


def _charge(shop: Shop, change: Change) -> bool | None:
    """Returns the surcharge's result so far. It is `False` unless the order itself is paid."""
    try:
        if accounts.read(shop, change.purchase).surplus_cents < 0:
            return False
    except accounts.NeedsStaff:
        return False
    return shop.provider.charge(change.key, change.surcharge_cents)


def _send(shop: Shop, change: Change) -> Done | Refused | Unknown:
    order_id = purchases.order_id(shop, change.purchase)
    try:
        return shop.client.change(
            order_id, key=change.key, returns=change.returns, lines=change.lines
        )
    except (TypeError, ValueError) as error:
        # The client has sent nothing, and no repeat would. The surcharge must not stay with us.
        return Refused("validation", str(error))


def _book(shop: Shop, change: Change, order: Hold) -> None:
    with shop.db.transaction():
        lines.remember(shop, change.purchase, order)
        if _move(shop, change, "paid", "done") and change.lines:
            number = max((line.change or 0 for line in lines.recall(shop, order)), default=0)
            shop.db.run("UPDATE changes SET number = ? WHERE key = ?", number or None, change.key)
        purchases.request_review(shop, change.purchase)


def _end(shop: Shop, change: Change) -> None:
    _move(shop, change, "paid", "ended")
    if _load(shop, change.key).state == "done":
        shop.tell_staff(change.key, "Holdfast has lost this change, and now refuses it.")
        return
    shop.provider.refund(change.key)


def _move(shop: Shop, change: Change, old: State, new: State) -> bool:
    """Changes the state. Returns false if another call or another change has got there first."""
    with shop.db.transaction():
        if _load(shop, change.key).state != old:
            return False
        if new == "paid" and purchases.change_keys(shop, change.purchase, "paid"):
            return False
        shop.db.run("UPDATE changes SET state = ? WHERE key = ?", new, change.key)
        if new == "ended":
            # The review refunds the surcharge if the process dies before it does.
            purchases.request_review(shop, change.purchase)
        return True


def _load(shop: Shop, key: str) -> Change:
    row = shop.db.row("SELECT * FROM changes WHERE key = ?", key)
    if row is None:
        raise LookupError(f"no change has the key {key!r}")
    return Change(
        key=key,
        purchase=row["purchase"],
        returns=json.loads(row["returns"]),
        lines=json.loads(row["lines"]),
        surcharge_cents=row["surcharge_cents"],
        pay_by=row["pay_by"],
        state=row["state"],
    )
