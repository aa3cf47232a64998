"""Changes a paid order. A change sells its new lines at once, so its surcharge comes first.

| state | meaning | next |
|---|---|---|
| unpaid | The surcharge is awaited. | paid, or ended if it is declined or overdue |
| paid | Holdfast may have made the change. | done, or ended if Holdfast refuses it |
| done | The surcharge counts towards the order's balance. | |
| ended | The change never acts, and its money goes back. | |
"""

import json
import time
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Literal

from holdfast import Done, Hold, Json, Pending, Refused, Unknown

from . import baskets, lines, prices, purchases
from .shop import Shop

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
    baskets.check_lines(returns, baskets.RETURN_MEMBERS)
    baskets.check_lines(added, baskets.LINE_MEMBERS)
    order = purchases.read_order(shop, purchase)
    with shop.db.transaction():
        if shop.claim_key(key, {"purchase": purchase, "returns": returns, "added": added}):
            shop.db.run(
                "INSERT INTO changes VALUES (?, ?, ?, ?, ?, ?, 'unpaid')",
                key,
                purchase,
                json.dumps(returns),
                json.dumps(added),
                _surcharge_cents(shop, purchase, order, returns, added),
                time.time() + PAY_WITHIN_SECONDS,
            )
    return make(shop, key)


def make(shop: Shop, key: str) -> Result:
    """Takes a stored change as far as its surcharge allows. It is safe to repeat."""
    change = _load(shop, key)
    if change.state == "unpaid":
        _collect_surcharge(shop, change)
        change = _load(shop, key)
    if change.state == "unpaid":
        return Pending("payment", "the surcharge has no result yet")
    if change.state == "ended":
        # It is not sent again: a restored cluster would have forgotten its refusal.
        shop.provider.refund(key)
        return Refused("ended", "the change was refused, or its surcharge was not paid")
    result = _send(shop, change)
    if isinstance(result, Done):
        _book(shop, change, result.hold)
    if isinstance(result, Refused):
        _end(shop, change)
    return result


def exists(shop: Shop, key: str) -> bool:
    return shop.db.row("SELECT 1 FROM changes WHERE key = ?", key) is not None


def of_purchase(shop: Shop, purchase: str) -> list[Change]:
    keys = shop.db.column("SELECT key FROM changes WHERE purchase = ?", purchase)
    return [_load(shop, key) for key in keys]


def open_keys(shop: Shop) -> list[str]:
    query = "SELECT key FROM changes WHERE state IN ('unpaid', 'paid') ORDER BY rowid"
    return shop.db.column(query)


def ended_keys(shop: Shop) -> list[str]:
    return shop.db.column("SELECT key FROM changes WHERE state = 'ended' AND surcharge_cents > 0")


def _surcharge_cents(
    shop: Shop, purchase: str, order: Hold, returns: Sequence[Json], added: Sequence[Json]
) -> int:
    """Returns the most that the change can cost. The review afterwards refunds any excess.

    A return costs money too, if it takes a discount out of the order.
    """
    cents = 0
    for line in added:
        cents += prices.quote_unit(shop, purchase, line) * baskets.units_of(line)
    quote = prices.quote(shop, purchase)
    item_by_line = {line.id: line.item for line in order.lines or []}
    for returned in returns:
        item = returned.get("item") or item_by_line.get(returned["hold"])
        if item is None:
            raise ValueError(f"the order {order.id} has no line {returned['hold']!r}")
        cents -= quote.cents_by_item.get(item, 0) * baskets.units_of(returned)
    return max(cents, 0)


def _collect_surcharge(shop: Shop, change: Change) -> None:
    is_paid: bool | None = True
    if change.surcharge_cents > 0:
        is_paid = shop.provider.charge(change.key, change.surcharge_cents)
    if is_paid:
        _move(shop, change, "unpaid", "paid")
    elif is_paid is False or time.time() > change.pay_by:
        _move(shop, change, "unpaid", "ended")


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
        _move(shop, change, "paid", "done")
        lines.remember(shop, change.purchase, order)
        purchases.request_review(shop, change.purchase)


def _end(shop: Shop, change: Change) -> None:
    _move(shop, change, "paid", "ended")
    if _load(shop, change.key).state == "done":
        shop.tell_staff(change.key, "Holdfast has lost this change, and now refuses it.")
        return
    shop.provider.refund(change.key)


def _move(shop: Shop, change: Change, old: State, new: State) -> None:
    """Changes the state, unless the callback or the job has got there first."""
    with shop.db.transaction():
        if _load(shop, change.key).state != old:
            return
        shop.db.run("UPDATE changes SET state = ? WHERE key = ?", new, change.key)
        if new == "ended":
            _drop_unused_quotes(shop, change)


def _drop_unused_quotes(shop: Shop, ended: Change) -> None:
    """A buyer must not keep today's price for later by a change that they never pay for."""
    purchase = purchases.load(shop, ended.purchase)
    wanted = baskets.lines_of(purchase.terms)
    for change in of_purchase(shop, purchase.key):
        if change.state != "ended":
            wanted += change.lines
    in_use = {item for line in wanted for item in baskets.items_of(line)}
    in_use.update(shop.db.column("SELECT item FROM lines WHERE order_id = ?", purchase.order_id))
    quoted = {item for line in ended.lines for item in baskets.items_of(line)}
    prices.drop_quotes(shop, purchase.key, quoted - in_use)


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
