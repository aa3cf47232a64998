"""Ships the paid orders, and lists their parcels for the packers.

Nothing is packed unless the provider's present amount covers it: see `read_covered_order`.

The shop stores an order, reports its shipment, and then packs the units by which each line's
`shipped` has grown. So a parcel has no unit that was cancelled meanwhile, and a crash neither
loses nor repeats one. Nothing else may ship an order while it is in the table `packing`.
"""

import json
from dataclasses import asdict, dataclass

from holdfast import Hold

from . import accounts
from .shop import NeedsStaff, Postponed, Shop


@dataclass(frozen=True)
class ParcelLine:
    item: str
    units: int
    # The units are inside a bundle that the parcel lists too.
    is_included: bool


@dataclass(frozen=True)
class Counts:
    """A line's running totals when the shop stored its order, or made its last parcel."""

    shipped: int = 0
    came_back: int = 0


@dataclass(frozen=True)
class Parcel:
    number: int
    order_id: str
    reference: str | None
    contents: list[ParcelLine]


def read_covered_order(shop: Shop, order_id: str) -> Hold:
    """Reads an order, and raises unless the provider's present amount covers it."""
    purchase = shop.db.row("SELECT key FROM purchases WHERE order_id = ?", order_id)
    if purchase is None:
        raise Postponed("the shop knows no payment for this order: check it, and ship by hand")
    account = accounts.read(shop, purchase["key"])
    if account.surplus_cents < 0:
        raise NeedsStaff(f"the buyer owes {-account.surplus_cents} cents")
    return account.order


def ship(shop: Shop, order: Hold) -> None:
    """Reports the shipment of an order from the list to ship, unless it lacks stock or money."""
    # An order with a deleted item can stay `short` for ever, so it goes on to get its note.
    if order.short and not order.missing_lines:
        return
    # The shipment below names the listed units, so it includes none that are added after this.
    read_covered_order(shop, order.id)
    shop.db.run("INSERT OR IGNORE INTO packing VALUES (?, ?)", order.id, _counts_as_json(order))
    # The result does not matter: `pack` reads which units have shipped, and the others stay listed.
    shop.client.ship(order)


def pack(shop: Shop, order_id: str) -> None:
    """Makes a parcel of the units that have shipped since the order's last parcel."""
    order = shop.client.get_hold(order_id)
    if order is None or order.missing_lines:
        shop.tell_staff(order_id, "Holdfast has lost lines of this order. Check its last parcel.")
        shop.db.run("DELETE FROM packing WHERE order_id = ?", order_id)
        return
    if _unpacked(shop, order):
        # A crash can put a chargeback between the shipment and its parcel.
        order = read_covered_order(shop, order_id)
    with shop.db.transaction():
        if contents := _unpacked(shop, order):
            insert = "INSERT INTO parcels (order_id, reference, contents) VALUES (?, ?, ?)"
            shop.db.run(insert, order.id, order.reference, json.dumps(list(map(asdict, contents))))
        if any(line.to_ship for line in order.lines or []):
            # An unanswered shipment may still act, so the order stays stored.
            update = "UPDATE packing SET packed = ? WHERE order_id = ?"
            shop.db.run(update, _counts_as_json(order), order_id)
        else:
            shop.db.run("DELETE FROM packing WHERE order_id = ?", order_id)


def stored_order_ids(shop: Shop) -> list[str]:
    return shop.db.column("SELECT order_id FROM packing ORDER BY rowid")


def parcels(shop: Shop, after: int = 0) -> list[Parcel]:
    """Lists the parcels whose number is above `after`, oldest first."""
    found = []
    for row in shop.db.rows("SELECT * FROM parcels WHERE number > ? ORDER BY number", after):
        contents = [ParcelLine(**line) for line in row["contents"]]
        found.append(Parcel(row["number"], row["order_id"], row["reference"], contents))
    return found


def _unpacked(shop: Shop, order: Hold) -> list[ParcelLine]:
    [packed] = shop.db.column("SELECT packed FROM packing WHERE order_id = ?", order.id)
    contents = []
    for line in order.lines or []:
        before = Counts(**packed.get(line.id, {}))
        shipped = line.shipped - before.shipped
        # Units that were returned while their parcel waited for money are no longer paid for.
        returned = line.came_back - before.came_back
        if shipped and returned and before.shipped:
            advice = "If the returned units are from an earlier parcel, send as many by hand."
            shop.tell_staff(order.id, f"A return has reduced a waiting parcel. {advice}")
        # A bundle's part counts as shipped with its bundle, even if it is a ticket.
        if line.ships and shipped > returned:
            contents.append(ParcelLine(line.item, shipped - returned, line.included))
    return contents


def _counts_as_json(order: Hold) -> str:
    counts = {line.id: asdict(Counts(line.shipped, line.came_back)) for line in order.lines or []}
    return json.dumps(counts)
