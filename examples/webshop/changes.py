"""Changes a paid order. A change sells its new lines at once, so its surcharge comes first.

| state | meaning | next |
|---|---|---|
| unpaid | The surcharge or another change is awaited. | paid, or ended if refused or not paid |
| paid | Holdfast may have made the change. | done, or ended if Holdfast refuses it |
| done | The surcharge counts towards the order's balance. | |
| ended | The change never acts, and its money goes back. | |

A line names its change only by a number, so an order has one change in the state `paid` at a
time: the newest lines then belong to that change.
"""

import json
import time
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Literal

from holdfast import Done, Hold, Json, Pending, Refused, Unknown

from . import baskets, prices, purchases, surcharges
from .shop import NeedsStaff, Postponed, Shop

PAY_WITHIN_SECONDS = 30 * 60

State = Literal["unpaid", "paid", "done", "ended"]
Result = Done | Refused | Unknown | Pending


@dataclass(frozen=True)
class Change:
    """A row of `changes`."""

    key: str
    purchase: str
    returns: list[Json]
    lines: list[Json]
    prices: dict[str, int]
    pay_by: float
    state: State
    refusal: str
    surcharge_cents: int | None
    number: int | None


def begin(
    shop: Shop, key: str, purchase: str, returns: Sequence[Json] = (), added: Sequence[Json] = ()
) -> Result:
    """Stores a change with today's prices, and begins it. The lists are as in `Client.change`."""
    baskets.check_returns(returns)
    baskets.check_lines(added)
    purchases.order_id(shop, purchase)  # Raises unless there is an order to change.
    if not exists(shop, key):
        baskets.check_items(shop.client, added)
    with shop.db.transaction():
        if shop.claim_key(key, {"purchase": purchase, "returns": returns, "added": added}):
            insert(shop, key, purchase, returns, added)
    return make(shop, key)


def insert(
    shop: Shop, key: str, purchase: str, returns: Sequence[Json], added: Sequence[Json]
) -> None:
    shop.db.run(
        "INSERT INTO changes VALUES (?, ?, ?, ?, ?, ?, 'unpaid', '', NULL, NULL)",
        key,
        purchase,
        json.dumps(returns),
        json.dumps(added),
        json.dumps(prices.quote(shop, added)),
        time.time() + PAY_WITHIN_SECONDS,
    )


def make(shop: Shop, key: str) -> Result:
    """Takes a stored change as far as its surcharge allows. It is safe to repeat."""
    change = _load(shop, key)
    if change.state == "unpaid":
        try:
            is_paid = _charge(shop, change)
            if is_paid is None and time.time() <= change.pay_by:
                return Pending("payment", "the surcharge has no result yet")
            if is_paid:
                _move(shop, change, "unpaid", "paid")
            else:
                _move(shop, change, "unpaid", "ended", "the surcharge was not paid")
        except Postponed as reason:
            return Pending("other-change", str(reason))
        except NeedsStaff as reason:
            _move(shop, change, "unpaid", "ended", str(reason))
        change = _load(shop, key)
    if change.state == "unpaid":
        return Pending("other-change", "another change of the order has no result yet")
    if change.state == "ended":
        # It is not sent again: a restored cluster would have forgotten its refusal.
        shop.provider.refund(key)
        return Refused("ended", change.refusal)
    result = _send(shop, change)
    if isinstance(result, Done):
        _book(shop, change, result.hold)
    if isinstance(result, Refused):
        _end(shop, change, result)
    return result


def exists(shop: Shop, key: str) -> bool:
    return shop.db.row("SELECT 1 FROM changes WHERE key = ?", key) is not None


def open_keys(shop: Shop) -> list[str]:
    """Lists the paid changes first, because the others may wait for them."""
    query = "SELECT key FROM changes WHERE state IN ('paid', 'unpaid') ORDER BY state, rowid"
    return shop.db.column(query)


def _charge(shop: Shop, change: Change) -> bool | None:
    """Begins the surcharge's payment, and returns its result so far.

    The order can ship or change while the buyer pays, so each call prices the change again.
    """
    cents = surcharges.cents_for(shop, change.purchase, change.returns, change.lines, change.prices)
    update = "UPDATE changes SET surcharge_cents = ? WHERE key = ? AND surcharge_cents IS NULL"
    shop.db.run(update, cents, change.key)
    [asked] = shop.db.column("SELECT surcharge_cents FROM changes WHERE key = ?", change.key)
    if cents > asked:
        raise NeedsStaff("the order has changed, and the surcharge no longer covers this change")
    return asked == 0 or shop.provider.charge(change.key, asked)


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
        if _move(shop, change, "paid", "done") and change.lines:
            number = max((line.change or 0 for line in order.lines or []), default=0)
            shop.db.run("UPDATE changes SET number = ? WHERE key = ?", number or None, change.key)
        purchases.request_review(shop, change.purchase)


def _end(shop: Shop, change: Change, refused: Refused) -> None:
    _move(shop, change, "paid", "ended", refused.detail)
    if _load(shop, change.key).state == "done":
        shop.tell_staff(change.key, "Holdfast has lost this change, and now refuses it.")
        return
    shop.provider.refund(change.key)


def _move(shop: Shop, change: Change, old: State, new: State, refusal: str = "") -> bool:
    """Changes the state. Returns false if another call or another change has got there first."""
    with shop.db.transaction():
        if _load(shop, change.key).state != old:
            return False
        if new == "paid" and purchases.change_keys(shop, change.purchase, "paid"):
            return False
        update = "UPDATE changes SET state = ?, refusal = ? WHERE key = ?"
        shop.db.run(update, new, refusal, change.key)
        if new == "ended":
            # The review refunds the surcharge if the process dies before it does.
            purchases.request_review(shop, change.purchase)
        return True


def _load(shop: Shop, key: str) -> Change:
    [row] = shop.db.rows("SELECT * FROM changes WHERE key = ?", key)
    return Change(**row)
