"""Runs the program of docs/guides/checkout.md over random histories with the goods of all guides.

The test keeps its own record of shelves, parcels and money. In the end each buyer has paid for
exactly what they keep, and each parcel has had what was on the shelf. `SHOP_SEEDS=200` runs more.
"""

import os
import random
import re
from collections import Counter
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path
from unittest.mock import patch

from holdfast import Client, Done, Held, Pending, Sold
from servers import dev_node, wait_until

PAGE = (Path(__file__).parents[2] / "docs/guides/checkout.md").read_text()
PROGRAM = "".join(re.findall(r"(?ms)^```python\n(.*?)^```", PAGE))
SEEDS, STEPS = int(os.environ.get("SHOP_SEEDS", "20")), 80
WAREHOUSES = ["tea/berlin", "tea/lyon"]
PRICES = {"coat": 9000, "scarf": 700, "mug": 1200, "set": 2000, "teapot": 3100}
PRICES |= {"show": 4300, "opera": 6100, "vip": 8900} | dict.fromkeys(WAREHOUSES, 530)
PARTS = {"set": {"mug": 2, "day": 1}, "vip": {"cap": 1, "day": 1}}
NEVER_SHIP = {"day", "show", "opera", "vip"}
# A bundle follows its parts.
TOTALS = dict.fromkeys(["day", "cap", *PRICES], 200) | {"teapot": 0, "opera": 0, "tea/berlin": 3}
# Every second history spreads some of these.
MAY_SPREAD = ["coat", "scarf", "mug", "cap", "day", "show", "set", "vip"]
PRE_ORDERS, CARD_CENTS = 6, 9500


def contents(item, units):
    """Returns the entries of a parcel with these units."""
    each = {item: 1} | PARTS.get(item, {})
    return +Counter({name: n * units for name, n in each.items() if name not in NEVER_SHIP})


def is_at_rest(client: Client, items: Iterable[str]) -> bool:
    """Returns whether no unit is held, or on its way between buckets."""
    audits = (client.request("GET", f"/v1/items/{it}/audit") for it in client.stock(list(items)))
    return all(it["total"] == it["available"] + it["sold"] for it in audits)


@dataclass
class Line:
    id: str
    item: str
    unsent: int
    sent: int = 0


@dataclass
class Order:
    id: str
    cents: int
    card: str | None = None
    is_reported: bool = False
    lines: list[Line] = field(default_factory=list)

    def add(self, lines):
        new = [it for it in lines if it.item in PRICES and not it.included]
        self.lines += [Line(it.id, it.item, it.quantity) for it in new]


class Crash(Exception):
    pass


class History:
    def __init__(self, url, seed, done):
        self.dice, self.done, self.keys = random.Random(seed), done, map("k{}".format, count())
        self.shop = {"print": lambda *_: None}
        exec(PROGRAM.replace('"http://127.0.0.1:7101"', f'"{url}", tenant="t{seed}"'), self.shop)
        self.shop["print"], self.client = self.report, self.shop["client"]
        self.shop["PRICES"] |= PRICES
        self.shop["parcels"].clear()
        self.orders, self.shelf, self.deleted = {}, Counter(TOTALS), set()
        self.spread = self.dice.sample(MAY_SPREAD, seed % 2 * 4)
        for item, total in TOTALS.items():
            parts = [{"item": it, "quantity": n} for it, n in PARTS.get(item, {}).items()]
            rules = {"total": total, "ships": item not in NEVER_SHIP, "includes": parts}
            self.client.put_item(item, rules | {"buckets": 3 if item in self.spread else 1})
        self.client.put_section("opera", {"section": "stalls", "rows": [{"numbers": [1, 60]}]})
        self.client.set_allowance(self.stock("teapot"), PRE_ORDERS, key="pre-orders")

    def stock(self, item):
        return self.client.stock([item])[item]

    def report(self, kind, number, cents):
        if kind == "check" and self.deleted:
            self.orders[number].is_reported = True
        else:
            assert kind == "refund", (kind, number, cents)
            self.orders[number].cents -= cents

    def pay_back(self, order):
        with patch.dict(self.shop["PRICES"], dict.fromkeys(PRICES, 10)):  # a later sale
            self.shop["pay_back"](order.id)

    def pick(self, is_wanted):
        """Returns a random order with one of its lines. Raises `StopIteration` if none fits."""
        lines = [(order, it) for order in self.orders.values() for it in order.lines]
        self.dice.shuffle(lines)
        return next((o, it) for o, it in lines if it.item not in self.deleted and is_wanted(it))

    def basket(self, most):
        lines, cents = [], 0
        for item in self.dice.sample(list(PRICES)[:-1], self.dice.randint(1, most)):
            units = self.dice.randint(1, 3)
            choice = {"from": WAREHOUSES} if item in WAREHOUSES else {"item": item}
            lines.append(choice | {"quantity": units})
            cents += PRICES[item] * units
        return lines, cents

    def some_of(self, line, units):
        """Names units of a line for a return."""
        if line.item == "opera":
            return {"hold": line.id, "units": self.client.get_hold(line.id).units[:units]}
        return {"hold": line.id, "quantity": units}

    def buy(self, basket=None):
        key, (lines, cents), card = next(self.keys), basket or self.basket(3), None
        if self.dice.random() < 0.4:
            card = f"card/{key}"
            self.client.put_item(card, {"total": CARD_CENTS, "ships": False})
            self.shop["PRICES"][card] = -1
            lines.append({"item": card, "quantity": self.dice.randint(1, min(cents, CARD_CENTS))})
        begun = self.shop["begin"](key, {"buyer": key, "reference": key, "lines": lines})
        if isinstance(begun, Pending):
            self.shop["payments"][key]["state"] = "paid"
            sold = self.shop["check_out"](key)
            assert isinstance(sold, Sold), sold
            self.orders[key] = Order(sold.hold.id, self.shop["payments"][key]["cents"], card)
            self.orders[key].add(sold.hold.lines)

    def repeat_callback(self):
        for key in self.dice.sample(list(self.shop["payments"]), 1):
            self.shop["make_change" if key in self.shop["changes"] else "check_out"](key)

    def buy_more(self):
        (order, _), key, (lines, cents) = self.pick(bool), next(self.keys), self.basket(1)
        self.shop["changes"][key] = {"order_id": order.id, "lines": lines}
        payment = self.shop["payments"][key] = {"cents": cents, "state": "paid"}
        if isinstance(changed := self.shop["make_change"](key), Done):
            order.add(it for it in changed.hold.lines if it.change == changed.hold.changes)
        order.cents += cents if payment["state"] == "paid" else 0

    def take_back(self, order, returned):
        changed = self.client.change(order.id, key=next(self.keys), returns=[returned])
        assert isinstance(changed, Done), changed
        self.pay_back(order)

    def cancel_units(self):
        order, line = self.pick(lambda it: it.unsent)
        units = self.dice.randint(1, line.unsent)
        self.take_back(order, self.some_of(line, units))
        line.unsent -= units

    def cancel_the_rest(self):
        order, _ = self.pick(lambda it: it.unsent and it.item not in NEVER_SHIP)
        assert isinstance(self.shop["cancel"](order.id, next(self.keys)), Done)
        for line in order.lines:
            line.unsent *= line.item in NEVER_SHIP

    def return_the_rest_by_hand(self):
        order, _ = self.pick(lambda it: it.unsent and it.item not in NEVER_SHIP)
        # The buyer would keep the cap of a ticket.
        if not any(it.item == "vip" for it in order.lines):
            assert isinstance(self.client.return_units(order.id, key=next(self.keys)), Done)
            self.pay_back(order)
            for line in order.lines:
                line.unsent = 0

    def send_units_back(self):
        order, line = self.pick(lambda it: it.sent)
        units, restock = self.dice.randint(1, line.sent), self.dice.random() < 0.7
        options = {"after_shipment": True, "restock": restock}
        self.take_back(order, self.some_of(line, units) | options)
        line.sent -= units
        self.shelf.update(contents(line.item, units * restock))

    def send_all_back(self):
        order, _ = self.pick(lambda it: it.sent)
        returned = self.client.return_units(order.id, key=next(self.keys), after_shipment=True)
        assert isinstance(returned, Done), returned
        self.pay_back(order)
        for line in order.lines:
            self.shelf.update(contents(line.item, line.sent))
        order.lines.clear()

    def pass_on(self):
        order, line = self.pick(lambda it: it.unsent and it.item in NEVER_SHIP)
        key, units = next(self.keys), self.dice.randint(1, line.unsent)
        given = self.some_of(line, units)
        wish = {"item": line.item} | {name: it for name, it in given.items() if name != "hold"}
        terms = {"key": key, "buyer": key, "reference": key, "returns": given, "confirm": True}
        if isinstance(new := self.client.place_order([wish], **terms), Held):
            self.shop["book"](new.hold, key, PRICES[line.item] * units)
            self.orders[key] = Order(new.hold.id, PRICES[line.item] * units)
            self.orders[key].add(new.hold.lines)
            order.cents -= self.orders[key].cents
            line.unsent -= units
        self.pay_back(order)

    def is_stranded(self, line):
        """Only the staff can settle the deleted cap of a deleted ticket."""
        return line.item == "vip" and {"vip", "cap"} <= self.deleted

    def send(self, line):
        parcel = contents(line.item, 0 if self.is_stranded(line) else line.unsent)
        self.shelf.subtract(parcel)
        assert not -self.shelf, "a parcel has units that were not on the shelf"
        if parcel:
            line.sent, line.unsent = line.sent + line.unsent, 0
        return parcel

    def ship_a_line_by_hand(self):
        _, line = self.pick(lambda it: it.unsent and it.item in ("coat", "scarf"))
        assert isinstance(self.client.ship(line.id), Done)
        self.send(line)

    def pack(self):
        self.shop["pack"]()
        for number, parcel in self.shop["parcels"]:
            packed = sum((Counter({item: units}) for item, units in parcel), Counter())
            assert packed == sum(map(self.send, self.orders[number].lines), Counter()), number
        self.shop["parcels"].clear()

    def pack_after_a_crash(self):
        with patch.object(self.client, "get_hold", side_effect=Crash), suppress(Crash):
            self.shop["pack"]()
        self.pack()

    def count_teapots(self, delivered=None):
        if "teapot" not in self.deleted:
            self.shelf["teapot"] += self.dice.randint(0, 2) if delivered is None else delivered
            self.client.count(self.stock("teapot"), self.shelf["teapot"], key=next(self.keys))

    def close(self):
        self.client.close_item(self.pick(bool)[1].item)

    def collapse(self) -> None:
        item = next(it for it in self.spread if it not in self.deleted)
        assert self.client.request("POST", f"/v1/items/{item}/collapse")["collapsed"]
        self.spread.remove(item)

    def delete(self, among=PRICES):
        waits = self.dice.random() < 0.7
        sold = self.pick(lambda it: it.item in among and (it.unsent or not waits))[1].item
        item = self.dice.choice(
            [it for it in (sold, *PARTS.get(sold, ())) if it not in self.deleted]
        )
        named = self.client.request("DELETE", f"/v1/items/{item.replace('/', '%2F')}")
        self.deleted.add(item)
        for line in (it for order in self.orders.values() for it in order.lines if it.item == item):
            assert not line.sent + line.unsent or line.id in [it["id"] for it in named["sales"]]
            self.done["undeliverable"] += bool(line.unsent and item not in NEVER_SHIP)
            line.unsent *= item in NEVER_SHIP

    def break_a_bundle(self):
        bundle = self.dice.choice(list(PARTS))
        self.buy(([{"item": bundle}], PRICES[bundle]))
        self.delete(among=[bundle])

    def delete_card(self):
        order, _ = self.pick(bool)
        if order.card:
            order.cents += CARD_CENTS - self.stock(order.card).available
            self.client.delete_item(order.card)
            self.deleted.add(order.card)
            order.card = None

    def cancel_broken_bundles(self):
        """Does as the staff do with the orders that still wait when every shelf is full."""
        for waiting in self.client.orders_to_ship():
            order = self.orders[waiting.reference]
            for short in (it for it in waiting.lines if it.short):
                self.done["broken"] += 1
                assert isinstance(self.client.return_units(short.id, key="broken"), Done)
                for line in (it for it in order.lines if it.id == short.id):
                    assert self.deleted & set(PARTS[line.item])
                    line.unsent = 0
            self.pay_back(order)

    def run(self):
        rare = [self.close, self.delete, self.delete, self.pack_after_a_crash, self.send_all_back]
        rare += [self.delete_card, self.collapse, self.collapse]
        usual = [self.buy] * 3 + [self.buy_more, self.cancel_units, self.cancel_the_rest]
        usual += [self.send_units_back, self.pass_on, self.ship_a_line_by_hand, self.pack]
        usual += [self.count_teapots, self.repeat_callback, self.return_the_rest_by_hand]
        for step in [*self.dice.choices(rare + 4 * usual, k=STEPS), self.break_a_bundle]:
            with suppress(StopIteration):
                step()
                self.done[step.__name__] += 1
        self.count_teapots(delivered=2 * PRE_ORDERS)
        self.cancel_broken_bundles()
        # An order is short while the lines of a deleted item are being erased.
        wait_until("none waits", lambda: not any(it.short for it in self.client.orders_to_ship()))
        self.pack()

    def check(self):
        wait_until("write-offs are at home", lambda: is_at_rest(self.client, MAY_SPREAD))
        assert list(self.client.orders_to_ship()) == []
        sold = Counter()
        for number, order in self.orders.items():
            by_card = CARD_CENTS - self.stock(order.card).available if order.card else 0
            kept = sum(PRICES[it.item] * (it.sent + it.unsent) for it in order.lines)
            assert order.cents + by_card == kept, (number, order)
            for line in order.lines:
                is_reported = order.is_reported and self.is_stranded(line)
                assert is_reported or not contents(line.item, line.unsent), (number, line)
                each = {line.item: 1} | PARTS.get(line.item, {})
                sold.update({it: n * (line.sent + line.unsent) for it, n in each.items()})
        # The parts of a deleted bundle stay sold.
        unknown = self.deleted | ({"day"} if "set" in self.deleted else set())
        for item, stock in self.client.stock(TOTALS.keys() - unknown).items():
            assert stock.sold == sold[item], item
            if item in NEVER_SHIP:
                assert stock.shipped == 0, item
            else:
                assert stock.total - stock.shipped - (stock.allowance or 0) == self.shelf[item], (
                    item
                )


def test_buyers_pay_for_what_they_keep_and_parcels_come_from_the_shelf(binary):
    done = Counter()
    with dev_node(binary, "--shop") as url:
        for seed in range(SEEDS):
            print("seed", seed)
            history = History(url, seed, done)
            history.run()
            history.check()
    assert len(+done) == 20, done


def test_refunds_survive_discounts_lost_prices_and_deleted_cards(binary):
    with dev_node(binary, "--shop") as url:
        history = History(url, 0, Counter())
        shop, client = history.shop, history.client
        shop["print"] = print
        for item, cents in {"promo": -500, "card": -1}.items():
            client.put_item(item, {"total": 5000, "ships": False})
            shop["PRICES"][item] = cents

        def buy(key, **units):
            lines = [{"item": item, "quantity": count} for item, count in units.items()]
            shop["begin"](key, {"buyer": key, "reference": key, "lines": lines})
            shop["payments"][key]["state"] = "paid"
            return shop["check_out"](key).hold

        def balance(order):
            shop["pay_back"](order.id)
            return shop["money"][order.id].total()

        order = buy("discount", coat=1, promo=1)
        shop["cancel"](order.id, "cancel")
        assert balance(order) == 0

        order = buy("card", coat=1, scarf=1, card=5000)
        client.ship(order.lines[0].id)
        client.return_units(order.id, key="rest")
        assert balance(order) == 4700
        client.delete_item("card")
        client.return_units(order.id, key="parcel", after_shipment=True)
        assert balance(order) == 4700 - 9000

        order = buy("price", coat=1, scarf=1)
        client.delete_item("coat")
        del shop["PRICES"]["coat"]
        wait_until("the coat is refunded", lambda: balance(order) == 700)
