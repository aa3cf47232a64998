"""Runs examples/webshop over random histories with the goods of all guides.

The shop is killed between its steps, its callbacks are lost, and its prices change. The provider
refunds and charges back. The test keeps its own record of shelves, parcels and prices. Each parcel
has had what was on the shelf, and was covered by the provider's amount at that moment. In the end
each buyer has paid for exactly what they keep, unless the staff has taken the order out of the
shop's hands and has a note of it. `SHOP_SEEDS=200` runs more.
"""

import os
import random
from collections import Counter
from collections.abc import Iterable
from contextlib import closing, suppress
from dataclasses import dataclass, field
from functools import partial
from itertools import count

import pytest
from holdfast import Client, Done, Held, Refused
from servers import dev_node, wait_until
from shop_rig import Rig, failures_in
from webshop import changes, jobs, packing, prices, purchases, returns, selling

SEEDS, STEPS = int(os.environ.get("SHOP_SEEDS", "20")), 80
WAREHOUSES = ["tea/berlin", "tea/lyon"]
PRICES = {"coat": 9000, "scarf": 700, "mug": 1200, "set": 2000, "teapot": 3100, "lamp": 4500}
PRICES |= {"show": 4300, "opera": 6100, "vip": 5000, "fan": 5000, "cap": 1500, "promo": -2000}
PRICES |= dict.fromkeys(WAREHOUSES, 530)
# The tickets `vip` and `fan` each have a part that ships. The pin has no price.
PARTS = {"set": {"mug": 2, "day": 1}, "vip": {"cap": 1, "day": 1}, "fan": {"pin": 1}}
NEVER_SHIP = {"day", "show", "opera", "vip", "fan", "promo"}
# A bundle follows its parts.
TOTALS = dict.fromkeys(["day", "cap", "pin", *PRICES], 200) | {
    "teapot": 0,
    "opera": 0,
    "tea/berlin": 3,
}
# Every second history spreads some of these.
MAY_SPREAD = ["coat", "scarf", "mug", "cap", "day", "show", "set", "vip"]
PRE_ORDERS = 6
WAITING_LIST = {"waiting": {}, "limit_per_buyer": TOTALS["lamp"], "buyer_required": True}


def contents(item, units):
    """Returns the entries of a parcel with these units."""
    return +Counter({it: n for it, n in with_parts(item, units).items() if it not in NEVER_SHIP})


def is_at_rest(client: Client, items: Iterable[str]) -> bool:
    """Returns whether no unit is held, or on its way between buckets."""
    audits = (client.request("GET", f"/v1/items/{it}/audit") for it in client.stock(list(items)))
    return all(it["total"] == it["available"] + it["sold"] for it in audits)


@dataclass
class Line:
    id: str
    item: str
    # The number of the change that has added it.
    change: int | None
    cents: int
    unsent: int
    sent: int = 0


@dataclass
class Order:
    key: str
    id: str
    passed_on_cents: int = 0
    surcharges: list[str] = field(default_factory=list)
    lines: list[Line] = field(default_factory=list)
    # The parts that the buyer keeps without their ticket, and their price if they have one.
    kept_parts: Counter[str] = field(default_factory=Counter)
    kept_parts_cents: int = 0
    # The staff has done something that the shop does not price.
    is_for_staff: bool = False

    def sum_cents(self):
        kept = sum(line.cents * (line.sent + line.unsent) for line in self.lines)
        return kept + self.passed_on_cents + self.kept_parts_cents

    def worth_cents(self):
        return max(self.sum_cents(), 0)

    def has_sent_ticket(self):
        return any(it.sent and it.item in NEVER_SHIP for it in self.lines)

    def has_sent_part_beside(self, line):
        return any(it.sent and it.item in PARTS and it.change == line.change for it in self.lines)

    def has(self, item):
        return any(item == it.item or item in PARTS.get(it.item, ()) for it in self.lines)


def with_parts(item, units):
    return Counter({name: n * units for name, n in ({item: 1} | PARTS.get(item, {})).items()})


class History:
    def __init__(self, url, folder, seed, done):
        self.dice, self.done, self.keys = random.Random(seed), done, map("k{}".format, count())
        connect = partial(Client, url, tenant=f"t{seed}")
        self.client, self.rig = connect(), Rig(connect, folder / f"t{seed}", seed, done)
        self.prices, self.last_parcel = {}, 0
        for item, cents in PRICES.items():
            self.set_price(item, cents)
        self.orders, self.shelf, self.deleted = {}, Counter(TOTALS), set()
        # The payments that are taken back now.
        self.disputes = set()
        # The orders that exchanges have made, by their ids, with their units.
        self.gifts = {}
        self.spread = self.dice.sample(MAY_SPREAD, seed % 2 * 4)
        for item, total in TOTALS.items():
            parts = [{"item": it, "quantity": n} for it, n in PARTS.get(item, {}).items()]
            rules = {"total": total, "ships": item not in NEVER_SHIP, "includes": parts}
            rules |= WAITING_LIST if item == "lamp" else {}
            self.client.put_item(item, rules | {"buckets": 3 if item in self.spread else 1})
        self.client.put_section("opera", {"section": "stalls", "rows": [{"numbers": [1, 60]}]})
        self.client.set_allowance(self.stock("teapot"), PRE_ORDERS, key="pre-orders")

    def stock(self, item):
        return self.client.stock([item])[item]

    def set_price(self, item, cents):
        self.prices[item] = cents
        prices.set_price(self.rig.shop, item, cents)

    def change_prices(self):
        for item in self.dice.sample(list(PRICES), 4):
            self.set_price(item, PRICES[item] * self.dice.randint(50, 150) // 100)

    def prices_of(self, lines):
        items = (item for line in lines for item in line.get("from") or [line["item"]])
        return {item: self.prices[item] for item in items}

    def add_lines(self, order, lines, quoted):
        for line in (it for it in lines if not it.included):
            order.lines.append(
                Line(line.id, line.item, line.change, quoted[line.item], line.quantity)
            )

    def surplus_cents(self, order):
        """Returns the money that the provider has for an order now, less the order's worth."""
        return self.rig.net_cents(order.key, *order.surcharges) - order.worth_cents()

    def maybe_settle(self):
        """The job runs only each minute, so an order can change again before its review."""
        if self.dice.random() < 0.6:
            self.rig.settle()

    def review(self, order):
        """Follows a call that the staff has made without the shop."""
        self.rig.finish(purchases.request_review, order.key)
        self.rig.settle()

    def pick(self, is_wanted):
        """Returns a random order with one of its lines. Raises `StopIteration` if none fits."""
        lines = [(order, it) for order in self.orders.values() for it in order.lines]
        self.dice.shuffle(lines)
        return next((o, it) for o, it in lines if not o.is_for_staff and is_wanted(it))

    def basket(self, most):
        lines = []
        for item in self.dice.sample(list(PRICES)[:-1], self.dice.randint(1, most)):
            units = self.dice.randint(1, 3)
            choice = {"from": WAREHOUSES} if item in WAREHOUSES else {"item": item}
            lines.append(choice | {"quantity": units})
        if most > 1 and self.dice.random() < 0.3:
            lines.append({"item": "promo", "quantity": 1})
        return lines

    def some_of(self, line, units):
        """Names units of a line for a return."""
        if line.item == "opera":
            return {"hold": line.id, "units": self.client.get_hold(line.id).units[:units]}
        return {"hold": line.id, "quantity": units}

    def buy(self, basket=None):
        key, lines = next(self.keys), basket or self.basket(3)
        quoted = self.prices_of(lines)
        # An order number is optional, and need not be unique.
        reference = self.dice.choice([key, "same", None])
        self.rig.submit(selling.begin, key, {"buyer": key, "reference": reference, "lines": lines})
        self.pay_for(key, quoted)

    def wait_for_a_lamp(self):
        key, units = next(self.keys), self.dice.randint(1, 2)
        if "lamp" in self.deleted or self.stock("lamp").state != "on-sale":
            raise StopIteration
        rival = self.client.place("lamp", self.stock("lamp").available, key=key, buyer="rival")
        terms = {"buyer": key, "item": "lamp", "quantity": units, "wait_ms": 3_600_000}
        quoted = self.prices_of([terms])
        self.rig.submit(selling.begin, key, terms)
        assert self.rig.payment(key) is None
        self.change_prices()
        self.client.release(rival.hold.id, key="gives-up")
        self.rig.settle()
        self.pay_for(key, quoted)
        assert key in self.orders

    def pay_for(self, key, quoted):
        if self.rig.payment(key) == "open":
            if self.dice.random() < 0.2:
                self.change_prices()
            self.rig.pay(key)
            assert self.rig.state("purchases", key) == "sold"
        if order_id := purchases.load(self.rig.shop, key).order_id:
            order = self.orders[key] = Order(key, order_id)
            self.add_lines(order, self.client.get_hold(order_id).lines, quoted)

    def repeat_callback(self):
        keys = self.rig.provider.db.column("SELECT key FROM payments ORDER BY rowid")
        self.rig.attempt(jobs.on_payment, next(iter(self.dice.sample(keys, len(keys)))))

    def change(self, order, lines, returned=(), returned_cents=0):
        """Asks for a change, and pays its surcharge. Returns whether the change was made."""
        key, quoted = next(self.keys), self.prices_of(lines)
        if any(self.deleted & {item, *PARTS.get(item, ())} for item in quoted):
            with pytest.raises(ValueError, match="no item"):
                changes.begin(self.rig.shop, key, order.key, returned, lines)
            return False
        cents = sum(max(self.prices_of([it]).values()) * it["quantity"] for it in lines)
        due = max(order.sum_cents() + cents - returned_cents - order.worth_cents(), 0)
        has_debt = self.surplus_cents(order) < 0
        order.surcharges.append(key)
        self.rig.submit(changes.begin, key, order.key, returned, lines)
        if self.dice.random() < 0.2:
            self.change_prices()
        self.rig.pay(key)
        # An order with a debt takes no surcharge.
        assert not has_debt or self.rig.payment(key) is None
        if self.rig.state("changes", key) != "done":
            assert self.rig.payment(key) in (None, "cancelled")
            return False
        assert self.rig.provider.received_cents(key) == due
        now = self.client.get_hold(order.id)
        self.add_lines(order, [it for it in now.lines if it.change == now.changes], quoted)
        return True

    def buy_more(self, order=None, lines=None):
        self.done["added"] += self.change(order or self.pick(bool)[0], lines or self.basket(1))

    def swap(self):
        order, line = self.pick(lambda it: it.unsent)
        if self.change(order, self.basket(2), [self.some_of(line, 1)], line.cents):
            line.unsent -= 1
            self.done["swapped"] += 1

    def keep_the_part(self, order, line):
        line.sent -= 1
        order.kept_parts += contents(line.item, 1)
        order.kept_parts_cents += sum(self.prices.get(it, 0) for it in contents(line.item, 1))

    def swap_a_ticket_without_its_part(self):
        """The shop may refuse this or price it. The laws hold either way."""
        order, line = self.pick(lambda it: it.sent and it.item in NEVER_SHIP)
        lines = self.dice.choice([[], [{"item": "coat", "quantity": 1}]])
        if self.change(order, lines, [self.some_of(line, 1)], line.cents):
            self.keep_the_part(order, line)

    def return_a_ticket_by_hand(self):
        order, line = self.pick(lambda it: it.sent and it.item in NEVER_SHIP)
        result = self.client.change(order.id, key=next(self.keys), returns=[self.some_of(line, 1)])
        assert isinstance(result, Done), result
        self.keep_the_part(order, line)
        order.is_for_staff = True
        self.review(order)

    def ask_about_an_order_of_the_staff(self):
        order, key = next(it for it in self.orders.values() if it.is_for_staff), next(self.keys)
        self.rig.submit(returns.take_back, key, order.key, True)
        assert self.rig.state("changes", key) == "ended"

    def buy_the_same_again(self):
        order, line = self.pick(lambda it: it.item in ("coat", "scarf", "mug", "set"))
        self.set_price(line.item, line.cents + self.dice.choice([-100, 5000]))
        self.buy_more(order, [{"item": line.item, "quantity": self.dice.randint(1, 3)}])

    def lose_a_payment(self):
        """The provider refunds a payment, or charges a part of it back. No job may have seen it."""
        order, _ = self.pick(bool)
        provider = self.rig.provider
        keys = [it for it in (order.key, *order.surcharges) if provider.received_cents(it)]
        key = next(iter(self.dice.sample(keys, len(keys))))
        if self.dice.random() < 0.5:
            provider.refund(key)
        else:
            provider.set_chargeback(key, self.dice.choice([1, 700, 10**6]))
        self.disputes.add(key)
        if self.dice.random() < 0.5:
            self.rig.attempt(jobs.on_payment, key)

    def regain_a_payment(self):
        key = next(iter(sorted(self.disputes)))
        self.disputes.remove(key)
        self.rig.provider.set_chargeback(key, 0)
        self.rig.provider.pay(key)

    def take_back(self, order, line, units, **options):
        returned = self.some_of(line, units) | options
        assert self.change(order, [], [returned], line.cents * units)

    def cancel_units(self):
        order, line = self.pick(lambda it: it.unsent and it.cents > 0)
        units = self.dice.randint(1, line.unsent)
        if order.has_sent_part_beside(line):
            assert not self.change(order, [], [self.some_of(line, units)], line.cents * units)
            return
        self.take_back(order, line, units)
        line.unsent -= units
        self.maybe_settle()

    def return_order(self, order, after_shipment):
        key = next(self.keys)
        self.rig.submit(returns.take_back, key, order.key, after_shipment)
        assert self.rig.payment(key) is None
        goods = (it for it in order.lines if it.unsent and it.cents > 0)
        has_sent_part = order.has_sent_ticket() or any(map(order.has_sent_part_beside, goods))
        if has_sent_part and not after_shipment:
            # The shop refuses this. The laws fail if it has moved a unit or a cent.
            return
        for line in (it for it in order.lines if it.cents > 0):
            line.unsent = 0
            if after_shipment:
                self.shelf.update(contents(line.item, line.sent))
                line.sent = 0
        # A discount belongs to the goods that the buyer still pays for.
        if not order.passed_on_cents and not any(it.sent for it in order.lines):
            for line in order.lines:
                line.unsent = 0
        self.maybe_settle()

    def cancel_the_rest(self):
        order, _ = self.pick(lambda it: it.unsent and it.cents > 0)
        self.return_order(order, after_shipment=False)

    def add_and_cancel_after_a_discount(self):
        count = len(self.orders)
        self.buy([{"item": "coat", "quantity": 1}, {"item": "promo", "quantity": 1}])
        order = next(iter(list(self.orders.values())[count:]))
        self.pack()
        self.buy_more(order, [{"item": "scarf", "quantity": 2}])
        if any(it.unsent and it.cents > 0 for it in order.lines):
            self.return_order(order, after_shipment=False)

    def return_the_rest_by_hand(self):
        order, _ = self.pick(lambda it: it.unsent and it.item not in NEVER_SHIP)
        # The buyer would keep the part of a ticket.
        if order.has_sent_ticket():
            return
        result = self.client.return_units(order.id, key=next(self.keys))
        if isinstance(result, Refused):
            assert result.reason == "choice-required"
            assert any(it.unsent and it.item in NEVER_SHIP for it in order.lines)
            return
        assert isinstance(result, Done)
        for line in order.lines:
            line.unsent = 0
        self.review(order)

    def send_units_back(self):
        order, line = self.pick(lambda it: it.sent)
        units, restock = self.dice.randint(1, line.sent), self.dice.random() < 0.7
        self.take_back(order, line, units, after_shipment=True, restock=restock)
        line.sent -= units
        self.shelf.update(contents(line.item, units * restock))
        self.maybe_settle()

    def send_all_back(self):
        self.return_order(self.pick(lambda it: it.sent)[0], after_shipment=True)

    def pass_on(self):
        order, line = self.pick(lambda it: it.unsent and it.item in NEVER_SHIP and it.cents > 0)
        key, units = next(self.keys), self.dice.randint(1, line.unsent)
        given = self.some_of(line, units)
        wish = {"item": line.item} | {name: it for name, it in given.items() if name != "hold"}
        terms = {"key": key, "buyer": key, "reference": key, "returns": given, "confirm": True}
        if isinstance(new := self.client.place_order([wish], **terms), Held):
            self.gifts[new.hold.id] = with_parts(line.item, units)
            order.passed_on_cents += line.cents * units
            line.unsent -= units
        self.review(order)

    def call_the_show_off(self):
        self.pick(lambda it: it.unsent and it.item == "show")
        self.client.cancel_item("show")
        list(self.client.return_sales("show"))
        for units in self.gifts.values():
            del units["show"]
        for order in (it for it in self.orders.values() if it.has("show")):
            for line in (it for it in order.lines if it.item == "show"):
                line.unsent = 0
            self.review(order)

    def send(self, line):
        parcel = contents(line.item, line.unsent)
        self.shelf.subtract(parcel)
        assert not -self.shelf, "a parcel has units that were not on the shelf"
        if parcel:
            line.sent, line.unsent = line.sent + line.unsent, 0
        return parcel

    def ship_a_line_by_hand(self):
        _, line = self.pick(lambda it: it.unsent and it.item in ("coat", "scarf"))
        now = self.client.get_hold(line.id)
        assert isinstance(self.client.ship(line.id, shipped=now.sold + now.came_back), Done)
        self.send(line)

    def order_with(self, order_id):
        [order] = (it for it in self.orders.values() if it.id == order_id)
        return order

    def pack(self):
        self.rig.finish(jobs.pack)
        listed = {it.id for it in self.client.orders_to_ship()}
        waiting = map(self.order_with, listed - self.gifts.keys())
        self.done["withheld"] += sum(self.surplus_cents(it) < 0 for it in waiting)
        for parcel in packing.parcels(self.rig.shop, after=self.last_parcel):
            order, self.last_parcel = self.order_with(parcel.order_id), parcel.number
            assert not order.is_for_staff, f"the worth of {order.key} is unknown"
            assert self.surplus_cents(order) >= 0, f"the parcel of {order.key} is not paid for"
            packed = sum((Counter({it.item: it.units}) for it in parcel.contents), Counter())
            assert packed == sum(map(self.send, order.lines), Counter()), order.key

    def pack_after_a_crash(self):
        self.rig.kill_at(self.dice.randint(1, 6), jobs.pack)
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
        sold = self.pick(lambda it: it.item in among)[1].item
        item = self.dice.choice([sold, *PARTS.get(sold, ())])
        self.rig.settle()
        self.client.delete_item(item, erase_sales=True)
        self.deleted.add(item)
        for order in (it for it in self.orders.values() if it.has(item)):
            wait_until("it is erased", partial(self.lacks_lines, order, item))
            order.is_for_staff = True
            self.rig.finish(purchases.request_review, order.key)

    def lacks_lines(self, order, item):
        return all(it.item != item for it in self.client.get_hold(order.id).lines)

    def break_a_bundle(self):
        bundle = self.dice.choice(list(PARTS))
        self.buy([{"item": bundle}])
        self.delete(among=[bundle])

    def take(self, step):
        """Takes a step. It pays out no money that is earned, and only a bank makes a debt."""
        paid_out = {key: self.rig.provider.paid_out_cents(key) for key in self.orders}
        for_staff = {key for key, order in self.orders.items() if order.is_for_staff}
        debts = {key: max(-self.surplus_cents(it), 0) for key, it in self.orders.items()}
        step()
        self.done[step.__name__] += 1
        for key, before in paid_out.items():
            surplus = self.surplus_cents(self.orders[key])
            if self.rig.provider.paid_out_cents(key) > before:
                assert surplus >= 0 and key not in for_staff, f"{key} is refunded too much"
            if step != self.lose_a_payment and not self.orders[key].is_for_staff:
                assert -surplus <= debts[key], f"{key} owes money after {step.__name__}"

    def run(self):
        rare = [self.close, self.delete, self.pack_after_a_crash, self.call_the_show_off]
        rare += [self.return_a_ticket_by_hand, self.ask_about_an_order_of_the_staff]
        rare += [self.collapse, self.send_all_back, self.add_and_cancel_after_a_discount] * 2
        rare += [self.wait_for_a_lamp, self.change_prices] * 2
        rare += [self.buy_the_same_again, self.regain_a_payment] * 2
        usual = [self.buy] * 3 + [self.buy_more, self.cancel_units, self.cancel_the_rest]
        usual += [self.send_units_back, self.pass_on, self.ship_a_line_by_hand, self.pack]
        usual += [self.lose_a_payment, self.swap, self.swap_a_ticket_without_its_part]
        usual += [self.count_teapots, self.repeat_callback, self.return_the_rest_by_hand]
        for step in [*self.dice.choices(rare + 4 * usual, k=STEPS), self.break_a_bundle]:
            with suppress(StopIteration):
                self.take(step)
        self.take(self.pack)
        while self.disputes:
            self.regain_a_payment()
        self.count_teapots(delivered=2 * PRE_ORDERS)
        # An order is short while the lines of a deleted item are being erased.
        wait_until("only the staff's orders are left", self.has_packed_all)
        self.rig.settle()

    def has_packed_all(self):
        self.pack()
        left = {it.id for it in self.client.orders_to_ship()} - self.gifts.keys()
        return all(self.order_with(it).is_for_staff for it in left)

    def check(self):
        wait_until("write-offs are at home", lambda: is_at_rest(self.client, MAY_SPREAD))
        assert not self.rig.has_work()
        for_staff = [it for it in self.orders.values() if it.is_for_staff]
        gifts = {it.id for it in self.client.orders_to_ship()} & self.gifts.keys()
        needed = {("check", it.key) for it in for_staff} | {("pack", it) for it in gifts}
        # The shop stops following the debt of an order that it cannot price.
        allowed = needed | {("unpaid", it.key) for it in for_staff}
        assert needed <= set(self.rig.notes()) <= allowed
        sold = sum(self.gifts.values(), Counter())
        for number, order in self.orders.items():
            assert order.is_for_staff or self.surplus_cents(order) == 0, (number, order)
            sold += order.kept_parts
            for line in order.lines:
                assert order.is_for_staff or not contents(line.item, line.unsent), (number, line)
                sold += with_parts(line.item, line.sent + line.unsent)
        for item, stock in self.client.stock(TOTALS.keys() - self.deleted).items():
            assert stock.sold == sold[item], item
            if item in NEVER_SHIP:
                assert stock.shipped == 0, item
            else:
                on_shelf = stock.total - stock.shipped - (stock.allowance or 0)
                assert on_shelf == self.shelf[item], item


def test_buyers_pay_for_what_they_keep_and_parcels_come_from_the_shelf(binary, tmp_path, caplog):
    done = Counter()
    with dev_node(binary) as url:
        for seed in range(SEEDS):
            print("seed", seed)
            history = History(url, tmp_path, seed, done)
            with history.client, closing(history.rig):
                history.run()
                history.check()
            assert not failures_in(caplog)
    assert len(+done) == 33, done


def test_refunds_survive_discounts_and_lost_prices(binary, tmp_path):
    with dev_node(binary) as url:
        history = History(url, tmp_path, 0, Counter())
        rig = history.rig

        def buy(key, **units):
            lines = [{"item": item, "quantity": count} for item, count in units.items()]
            rig.submit(selling.begin, key, {"buyer": key, "reference": key, "lines": lines})
            rig.pay(key)
            return purchases.read_order(rig.shop, key)

        def balance(order):
            rig.finish(purchases.request_review, order.reference)
            rig.settle()
            return rig.net_cents(order.reference)

        order = buy("discount", coat=1, promo=1)
        rig.submit(returns.take_back, "cancel", "discount")
        assert balance(order) == 0

        order = buy("price", coat=1, scarf=1)
        rig.shop.db.run("DELETE FROM prices WHERE item = 'coat'")
        rig.submit(changes.begin, "less", "price", returns=[{"item": "coat", "quantity": 1}])
        assert balance(order) == 700
